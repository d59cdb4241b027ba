//! What a client shares with the bus: ids, rule ids, times, answers.
//!
//! Names, statuses and rule ids are fixed: clients branch on them. Only the `message` texts of violations are free.

pub mod admin;
pub mod answer;
pub mod batch;
pub mod breaker;
pub mod client_setup;
pub mod demo;
pub mod endpoint;
mod failing;
pub mod finding;
pub mod given_path;
pub mod health;
pub mod id;
mod newer;
mod next_step;
pub mod pem;
mod problem;
pub mod pull;
pub mod push;
pub mod restore;
pub mod rights;
pub mod rule;
#[cfg(feature = "schema")]
mod schema;
pub mod skills;
mod story_type;
pub mod time;
pub mod trace_context;
pub mod type_pattern;
mod violation;
pub mod words;

pub use story_type::StoryType;
pub use violation::{Source, Violation};
