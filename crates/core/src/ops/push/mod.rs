//! PUSH: the bus receives from a consumer's queue, and posts each message to its endpoint.
//!
//! The queue keeps the order: it hands out nothing of a story while one of its messages is hidden.
//!
//! - `endpoint` decides, with its `throttle`, when a message is tried.
//! - `pusher` carries its decisions out for one message, and `memos` stores what it knows.
//! - `process` is the loop on one machine, within the `budget` of the whole bus. `function` is the
//!   same for a function that is handed batches.
//! - `attempts` and `steer` are what operators see and do.
//! - `backlog` is for a consumer that goes back to pulling.

mod attempts;
mod backlog;
mod budget;
mod endpoint;
mod erased_attempts;
mod function;
mod mapping;
mod memos;
mod process;
mod pusher;
mod steer;
mod target;
mod throttle;
mod url_key;

pub use attempts::ATTEMPTS_KEPT_FOR;
pub use budget::Budget;
pub use endpoint::{EndpointState, Failures, FinishedAttempt, Limits, QueueWait, Step};
pub use mapping::PushMapping;
pub(super) use memos::PlacedOrder;
pub use memos::{Order, WaitingMessage};
pub use process::AT_ONCE;
pub use pusher::Pusher;
pub(crate) use steer::check_self_service;
pub use throttle::Jitter;
