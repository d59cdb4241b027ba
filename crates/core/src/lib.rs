//! The bus itself.
//!
//! [`domain`] holds what the bus speaks of, [`ports`] what it needs from an engine, [`ops`] what it does: one
//! operation a route of docs/http-api.md. Nothing in them knows an engine, a runtime, the environment, the clock or a source
//! of randomness: each comes in through a port, so that the same code runs on SQLite, on AWS and in a test that stops
//! it at every step. [`crypto`] is the security code behind some of these ports, for the hosts.

mod bus;
pub mod crypto;
pub mod domain;
pub mod examples;
mod memory_rates;
pub mod ops;
pub mod ports;

pub use bus::{Bus, HostHealth, LogInLimits, Ports, Settings};
pub use memory_rates::MemoryRates;
