//! What the bus, the relay and the receiver need from the machine that they run on.
//!
//! - [`listener`]: serves any axum router over HTTP/1.1, with limits on each connection.
//! - [`logging`]: a log that never blocks the program.
//! - [`signals`], [`systemd`], [`process`]: stopping, readiness, resource limits and process metrics.
//! - [`private_file`], [`text_file`], [`toml_error`]: files with secrets, and text as people save and type it.
//! - [`credentials`]: the file that hands over clients' secrets.

pub mod credentials;
pub mod listener;
pub mod logging;
pub mod loopback;
pub mod private_file;
pub mod process;
pub mod signals;
pub mod systemd;
pub mod text_file;
pub mod toml_error;
