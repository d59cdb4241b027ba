//! The processes on a producer's or trading partner's side. They take plain options and return
//! errors; the command line turns flags into options, and errors into advice and exit codes.
//!
//! - [`relay`]: sends what is in an outbox.
//! - [`receive`]: receives AS2 and AS4 messages into a directory.

mod partner_endpoint;
pub mod receive;
pub mod relay;
mod root_folder;
