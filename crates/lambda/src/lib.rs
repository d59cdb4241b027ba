//! What the functions on AWS share: settings, logs, metrics, events in and answers out.
//!
//! - [`settings`]: what a function is told by its environment; a variable that is missing or wrong ends it at its start.
//! - [`http`]: the HTTP API, on `lambda_http`.
//! - [`aws_http`]: the HTTP client with which `publish` and `pull` call AWS.
//! - [`queue`], [`jobs`]: batches of an SQS queue, and replays and redrives.
//! - [`logs`], [`metrics`]: one JSON object a line, on standard output.
//! - [`panics`]: a panic is an answer and a line, and the next request works.
//! - [`ports`]: time, randomness, hashes of secrets.
//! - [`wiring`]: the ports of each function, and what it may do on AWS.

pub mod aws_http;
pub mod functions;
pub mod http;
mod invocation;
pub mod jobs;
pub mod logs;
pub mod metrics;
pub mod panics;
pub mod ports;
mod push;
pub mod queue;
mod runtime;
pub mod settings;
mod setup;
mod sso;
pub mod wiring;

pub use functions::{QueueHandler, Worker, refusals};
pub use invocation::Invocation;
pub use push::Push;
pub use runtime::{Deployment, Handler, own_name, run, unknown_function};
pub use settings::{Settings, SettingsError};
pub use setup::Setup;
