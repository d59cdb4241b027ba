//! The idempotent sender: the producer's half of the promise.
//!
//! A program writes a message into an **outbox**, a table of its own database, in the transaction of its own business write.
//! A **relay** sends it, always with the same bytes and the same key, until the partner accepts or rejects it. If a process ends
//! in between, the message is sent again, and the partner recognises it by its key. Messages of one order group arrive in order.
//!
//! ```no_run
//! use storybus_sender::{Message, Outbox, Target, enqueue, envelope};
//! use sqlx::{Connection, SqliteConnection};
//!
//! # async fn run(story: Vec<u8>) -> Result<(), Box<dyn std::error::Error>> {
//! // Once, when the program starts: creates the table.
//! Outbox::open("newsroom.db")?.migrate().await?;
//!
//! let mut database = SqliteConnection::connect("sqlite:newsroom.db").await?;
//! let mut transaction = database.begin_with("BEGIN IMMEDIATE").await?;
//! // Write your own rows here.
//! let message: Message = envelope::for_bus(Target::new("bus")?, story)?;
//! enqueue(&mut *transaction, &message).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```
//!
//! `storybus relay --outbox newsroom.db` sends it, or a [`Relay`] in the program itself:
//!
//! ```no_run
//! use std::sync::Arc;
//! use storybus_sender::ports::{SystemClock, SystemRandom};
//! use storybus_sender::{BusConfig, BusTransport, Outbox, Relay, Target};
//!
//! # async fn run(config: BusConfig) -> Result<(), Box<dyn std::error::Error>> {
//! let clock = Arc::new(SystemClock);
//! let bus = BusTransport::new(config, clock.clone())?;
//! let relay = Relay::new(Outbox::open("newsroom.db")?, clock, Arc::new(SystemRandom))
//!     .transport(Target::new("bus")?, Arc::new(bus));
//! relay.run(async { drop(tokio::signal::ctrl_c().await) }).await?;
//! # Ok(())
//! # }
//! ```
//!
//! - [`message`], [`envelope`], [`keys`]: messages, SOM envelopes, and message ids that are derived from your own keys.
//! - [`outbox`]: the table, on SQLite and PostgreSQL: enqueue, list, show, and each message's status.
//!   The crate `storybus-outbox-admin` resends, confirms and drops messages.
//! - [`stories`]: from a story's present state to its next snapshot in the outbox.
//! - [`relay`]: sends what is in an outbox. [`transport`]: one attempt, to a bus or to a REST partner.
//! - [`inbox`]: the consumer's side, which gives each message one effect.
//! - [`answer`]: the result of an attempt. [`ports`]: time and randomness.
//!
//! To publish without an outbox, use `storybus-client`.
//!
//! Features, all on by default: `sqlite` and `postgres` for outboxes on these databases, and `relay` for
//! [`relay`] and [`transport`]. A program that only enqueues compiles faster with its own database alone.
//! The feature `validate` is off by default. It lets a [`StoryOutbox`] check each message as a bus does.

#![cfg_attr(
    not(all(
        feature = "sqlite",
        feature = "postgres",
        feature = "relay",
        feature = "validate"
    )),
    allow(unused, reason = "what a missing feature would use")
)]

#[cfg(not(any(feature = "sqlite", feature = "postgres")))]
compile_error!("storybus-sender needs a database: turn on the feature `sqlite` or `postgres`");

pub mod envelope;
pub mod inbox;
pub mod keys;
pub mod message;
pub mod outbox;
#[cfg(feature = "relay")]
pub mod relay;
pub mod stories;
#[cfg(feature = "relay")]
pub mod transport;

pub use inbox::Inbox;
pub use message::{Group, Key, Message, Target};
pub use outbox::{Outbox, enqueue};
#[cfg(feature = "relay")]
pub use relay::Relay;
pub use stories::StoryOutbox;
pub use storybus_client::{answer, ports};
pub use storybus_protocol::trace_context::TraceContext;
#[cfg(feature = "relay")]
pub use transport::{BusConfig, BusTransport, RestConfig, RestTransport, Secret};
