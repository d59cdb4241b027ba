//! EDI partners for the outbox of `storybus-sender`, and the idempotent receiver.
//!
//! - [`Partner`]: the configuration of one trading partner.
//! - [`next_number`] and [`enqueue`]: what an application calls in its own transaction.
//! - [`EdiTransport`]: sends over AS2 or AS4 for a relay. It stores each request first, and every
//!   retry repeats it.
//! - [`Receipts`]: applies MDNs and acknowledgments that arrive later.
//! - [`Store`]: the tables next to the outbox, with references and evidence.
//! - [`receiver`]: verifies and deduplicates incoming messages.
//! - [`interchange`]: reads EDIFACT and X12.
//!
//! ```no_run
//! use sqlx::{Connection, SqliteConnection};
//! use storybus_edi::{Checks, enqueue, next_number};
//! use storybus_sender::Target;
//!
//! # fn build_invoice(_: u32) -> Vec<u8> { Vec::new() }
//! # async fn run(database: &mut SqliteConnection) -> Result<(), Box<dyn std::error::Error>> {
//! let (acme, checks) = (Target::new("acme")?, Checks::default());
//! let mut transaction = database.begin_with("BEGIN IMMEDIATE").await?;
//! let number = next_number(&mut *transaction, &acme, 1).await?;
//! let message = checks.message(acme, None, build_invoice(number))?;
//! enqueue(&mut *transaction, &checks, &message).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```

mod acknowledge;
mod agreement;
mod as2;
mod as4;
mod checks;
mod config;
mod connection;
mod connection_settings;
mod crypto;
mod decision;
mod document_name;
mod error;
mod format;
mod http_entity;
pub mod interchange;
mod names;
mod part;
mod partner;
mod protocol;
mod receipts;
pub mod receiver;
pub mod rule;
mod store;
mod transport;
mod wire_id;

pub use as2::MAX_MDN;
pub use checks::Checks;
pub use config::{ConnectionConfig, PartnerConfig};
pub use crypto::certificate::Certificate;
pub use crypto::identity::SelfSigned;
pub use document_name::file_name_in;
pub use error::{ConfigError, Error};
pub use names::file_name;
pub use partner::Partner;
pub use receipts::{Applied, Receipts};
pub use store::documents::{ArrivalReport, SentDocument};
pub use store::history::{Evidence, History, Overdue, Wait};
pub use store::intake::enqueue;
pub use store::numbers::next_number;
pub use store::rejections::Rejection;
pub use store::release::{ReleaseScope, ReleasedNumbers};
pub use store::unmatched::UnmatchedRejection;
pub use store::{SCHEMA, Store};
pub use transport::EdiTransport;
pub use transport::test::{Repetition, Test};
pub use wire_id::{NewIdReason, ResendId};

use std::time::Duration;

use storybus_protocol::time::Millis;
use storybus_sender::ports::Clock;

/// The time of a clock, as certificates and signatures need it.
#[must_use]
pub fn now(clock: &dyn Clock) -> Millis {
    Millis(millis(clock.since_epoch()))
}

fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}
