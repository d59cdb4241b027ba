//! The short form of `main.rs`: the program starts, publishes, delivers, and survives a kill.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test that meets the unexpected ends there"
)]
#![expect(dead_code, reason = "the helpers also serve the long form")]

mod bus;
mod client;
#[cfg(feature = "faults")]
mod faults;
mod start;
mod stop;
mod verbs;
