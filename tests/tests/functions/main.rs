//! The functions as processes, their build, and the command line with AWS.

mod broken;
mod build;
mod jobs;
mod late_retry;
mod profiles;
mod publish;
mod race;
mod reads;
mod workers;
