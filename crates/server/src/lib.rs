//! The processes that run until they are stopped. They take plain options and return errors; the command line turns flags
//! into options, and errors into advice and exit codes.
//!
//! - [`bus`]: the bus on one machine. The routes of `/v1` on a data directory, behind a [`listener`].
//! - [`relay`]: sends what is in an outbox.
//! - [`receive`]: receives AS2 and AS4 messages into a directory.
//! - [`listener`]: serves any axum router over HTTP/1.1, with limits on each connection.
//! - [`data`]: the files of a data directory: backup, restore, check.
//! - [`credentials`]: the file that a first start hands its clients' secrets over in.
//! - [`definitions`]: workspaces and clients as a file.
//! - [`signals`], [`systemd`], [`logging`], [`process`], [`private_file`], [`text_file`]: what both processes need from the system.

pub mod bus;
pub mod credentials;
pub mod data;
pub mod definitions;
pub mod listener;
pub mod logging;
mod partner_endpoint;
pub mod private_file;
pub mod process;
pub mod receive;
mod refusals;
pub mod relay;
pub mod signals;
pub mod systemd;
pub mod text_file;
