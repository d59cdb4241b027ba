//! AWS for tests.
//!
//! - [`Emulator`]: AWS on loopback.
//! - [`tables`]: the tables of the template.
//! - [`Proxy`]: stands in front of the emulator, and does a [`Fault`] to chosen calls.
#![expect(clippy::disallowed_methods, reason = "a delay on the wire is real time")]

mod emulator;
mod fault;
mod proxy;
pub mod tables;
pub mod wire;

pub use emulator::Emulator;
pub use fault::{Fault, Freeze, Plan, Where};
pub use proxy::{Journal, Passed, Proxy, locked, now};
