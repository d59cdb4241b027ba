//! The bus on one machine. It takes plain options and returns errors; the command line turns flags
//! into options, and errors into advice and exit codes.
//!
//! - [`bus`]: the routes of `/v1` on a data directory, behind a listener.
//! - [`data`]: the files of a data directory: backup, restore, check.

mod backup_times;
pub mod bus;
mod console;
mod consumers;
mod counted;
pub mod data;
mod definitions_at_start;
mod definitions_record;
mod definitions_route;
#[cfg(feature = "faults")]
mod faults;
mod first_start;
mod interrupted_publish;
mod jobs;
pub mod layers;
pub mod limits;
mod log;
pub mod metrics;
mod monitoring;
mod notices;
mod owner;
mod planned_faults;
pub mod ports;
mod push;
mod refusals;
mod sqs;
mod sso;
mod store_metrics;
mod takedowns;
