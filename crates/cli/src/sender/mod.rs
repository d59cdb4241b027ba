//! The idempotent sender's verbs: `storybus send`, `storybus outbox`, `storybus relay`.
//!
//! - `settings`: which outbox, which bus, how often an attempt is repeated. `partners`: REST and EDI partners.
//! - `receive`: the EDI receiver. `edi`: what the commands share for AS2 and AS4.
//! - `send`: enqueue files, send them, end. `relay`: send for as long as it runs.
//! - `outbox`: the operator's verbs on an outbox.
//! - `rules`: what `storybus explain` says of the sender's own rules.
//!
//! All of them are a shell over [`storybus_sender`] and [`storybus_relay::relay`]: what is promised is kept there.

mod database;
mod edi;
mod outbox;
mod partners;
mod receive;
mod relay;
pub(crate) mod rules;
mod send;
mod settings;
mod table;

pub use outbox::{OutboxNoun, run as outbox};
pub use partners::{PartnersNoun, run as partners};
pub use receive::{ReceiveArgs, run as receive};
pub use relay::{RelayArgs, run as relay};
pub use send::{SendArgs, run as send};

use anyhow::Context;
use storybus_host::signals::Stop;
use storybus_relay::relay::events;

use crate::exit::{self, Failure};

/// Listens for signals. The second one ends the process at once: nothing is lost, since the outbox has every message and
/// every attempt that was begun.
fn stop() -> Result<Stop, Failure> {
    let stop = Stop::listen().context("cannot listen for signals")?;
    let again = stop.clone();
    tokio::spawn(async move {
        again.requested_again().await;
        std::process::exit(i32::from(exit::FAILED));
    });
    Ok(stop)
}
