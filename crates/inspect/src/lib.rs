//! What operators see of a bus: which clients need attention and why, and what has happened to messages and
//! stories.
//!
//! Each question has one answer here. The API, the console and the command line only print it. Nothing in this
//! crate is on a message's path, and it writes only memos. It also posts the notices about its findings.

pub mod health;
pub mod history;
mod inspector;
mod memo_kinds;
mod reader;

pub use inspector::{Inspector, findings, health_of};
