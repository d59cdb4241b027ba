//! The server against clients that behave and clients that do not, with limits short enough to be met in a test. A
//! backend of the test's own stands behind it.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test that meets the unexpected ends there"
)]

mod backend;
mod client;
mod guarantees;
mod hostile;
mod limits;
mod oauth2;
mod push;
mod sizes;
mod stop;
mod tls;
mod well_behaved;
