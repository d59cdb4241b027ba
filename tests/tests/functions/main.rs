//! The functions as processes, their build, and the command line with AWS.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test stops at the first surprise"
)]

mod broken;
mod build;
mod jobs;
mod late_retry;
mod profiles;
mod publish;
mod race;
mod reads;
mod workers;
