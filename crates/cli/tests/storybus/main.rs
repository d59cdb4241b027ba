//! The binary from outside: started, used, abused, stopped and killed as its users would.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test that meets the unexpected ends there"
)]

mod abuse;
mod away;
mod bus;
mod chaos;
mod client;
mod data;
mod disk;
mod example;
mod files;
mod held;
mod https;
mod jobs;
mod library;
mod log;
mod login;
mod operator;
mod sender;
mod sources;
mod start;
mod stop;
mod tired_operator;
mod validate;
mod variables;
mod verbs;
mod worker;
