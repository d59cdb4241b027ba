//! The plain values that the bus works with. No input, no output.

pub mod activity;
pub mod archived;
pub(crate) mod aws_session;
pub mod bare_snapshot;
pub mod blank_takedown;
pub mod connection;
pub mod dead_letter;
pub mod delivery;
pub mod envelope;
pub mod filter;
pub mod flow;
pub mod grants;
pub mod job;
pub mod kill_notice;
pub mod message;
pub mod networks;
pub mod notice_address;
pub mod open_takedown;
pub mod ownership;
pub mod push_header;
pub mod push_oauth2;
pub mod record;
pub mod refusal;
pub mod refusal_fold;
pub mod restore;
pub mod token_bucket;
pub mod trace;
pub mod webhook;
mod workspace_restores;

pub use storybus_protocol::time;
