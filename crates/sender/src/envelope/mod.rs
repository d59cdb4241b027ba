//! SOM envelopes: built, and read as far as the outbox needs it.
//!
//! A message is built once, and its bytes are what is kept and sent, every time. Building it again for a retry would give it another
//! `timestamp`, and so other content under the same id, which the bus refuses.

mod build;
mod read;

pub(crate) use build::SIZE_ADVICE;
pub use build::{Built, Cause, Draft, InvalidEnvelope};
pub use read::{MAX_BUS_MESSAGE, for_bus};
