//! A client of the storybus, the message bus for newsrooms.
//!
//! - [`Producer`] publishes messages. It retries for you: a message is never lost and never published
//!   twice.
//! - [`Consumer`] receives messages and acknowledges them. Its [`OwnQueue`] replays and redrives.
//! - [`Worker`] is a consumer's loop around your handler.
//! - [`Operator`] administrates workspaces, clients and queues. It has a method for each operation.
//!
//! ```no_run
//! use storybus_client::{BusConfig, Producer};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // STORYBUS_URL, STORYBUS_CLIENT_ID and STORYBUS_CLIENT_SECRET
//!     let producer = Producer::new(BusConfig::from_env()?)?;
//!     let envelope = std::fs::read("story.json")?;
//!     let published = producer.publish(&envelope).await?;
//!     println!("{} is published", published.message_id);
//!     Ok(())
//! }
//! ```
//!
//! [`protocol`] has the types of the documents, and the ids of the rules that a message can break. All of
//! the clients need a Tokio runtime. To send messages from a database transaction, or to keep them while
//! your program restarts, use the outbox of `storybus-sender`.
//!
//! The other modules are for programs with transports or retries of their own: [`retry`] has the retry
//! rule, [`verdict`] reads the answer to a publish, and [`http`] sends single requests. Without the
//! feature `http`, which is on by default, the crate has only the types that the outbox needs.

pub mod answer;
pub mod ports;
pub mod retry;
mod secret;
pub mod text;
pub mod verdict;

#[cfg(feature = "http")]
mod attempt;
#[cfg(feature = "http")]
pub mod batch;
#[cfg(feature = "http")]
mod config;
#[cfg(feature = "http")]
mod connection;
#[cfg(feature = "http")]
mod consumer;
#[cfg(feature = "http")]
mod error;
mod held_epochs;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "http")]
pub mod oauth2;
#[cfg(feature = "http")]
mod operator;
#[cfg(feature = "http")]
mod producer;
#[cfg(feature = "http")]
mod raw_json;
pub mod resend;
#[cfg(feature = "http")]
mod retry_after;
#[cfg(feature = "http")]
mod signer;
#[cfg(feature = "http")]
mod story_order;
#[cfg(feature = "http")]
mod token;
#[cfg(feature = "http")]
mod worker;

pub use secret::{NoSecret, Secret, SecretSource};
pub use storybus_protocol as protocol;

#[cfg(feature = "http")]
pub use self::{
    config::{BusConfig, BusConfigError},
    connection::Retrying,
    consumer::{Consumer, Message},
    error::{Error, Rejection},
    operator::{ClientRef, Document, List, Lookup, Named, Operator, OwnMessages, OwnQueue, Pager},
    producer::{Producer, Published, message_id_of},
    raw_json::RawJson,
    signer::Signer,
    worker::{ConsumerHealth, ConsumerState, Worker},
};
pub use held_epochs::held_story_epoch;
pub use storybus_protocol::pull::{ReceivedMessage, Unsettled};
#[cfg(feature = "http")]
pub use verdict::Reason;
