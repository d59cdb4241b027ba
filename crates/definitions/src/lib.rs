//! Workspaces and clients as a file: `serve --definitions`, `apply` and `export`.
//!
//! [`Definitions`] is the checked file. [`plan()`] compares it with a [`Registry`] and writes nothing.
//! [`Plan::apply`] then makes the changes. The registry is the bus of this process, or one that the
//! command line reaches over the operator API.
//!
//! The settings are those of the operator API's requests, so a new one needs no change here, unless it has a secret.

mod client_files;
mod conflicts;
mod export;
mod file;
mod format;
mod hidden_settings;
mod matching;
mod names;
mod plan;
mod push_headers;
mod record;
mod registry;
mod shown;
mod start;

pub use client_files::write_client_file;
pub use export::{Export, Format, export};
pub use file::{Definitions, Faults};
pub use names::{DEMO_CONSUMER, DEMO_PRODUCER, DEMO_WORKSPACE, FIRST_OPERATOR, looks_alike};
pub use plan::{Action, Change, Difference, Failed, Plan, plan};
pub use record::{Applied, AppliedEntry, Done, Noted};
pub use registry::{Created, Entry, Existing, Kind, Registry, Settings, inventory, request};
pub use shown::shown_text;
pub use start::{Changed, changed};

/// The route below the base URL that applies definitions with fixed ids and secrets. It exists only
/// on a bus that allows them.
pub const FIXED_ROUTE: &str = "testing/definitions";

/// The route below the base URL that takes a list of [`Done`] for the record of a bus on one machine. It answers
/// with [`Noted`].
pub const RECORD_ROUTE: &str = "definitions/applied";

#[cfg(test)]
mod tests;
