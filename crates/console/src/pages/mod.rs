//! One file for each page, or for a list with its details. `diagnosis`, `excerpt`, `names` and `settings` are parts of pages.

pub(crate) mod account;
pub(crate) mod activity;
pub(crate) mod audit;
pub(crate) mod client_forms;
pub(crate) mod clients;
pub(crate) mod consumer;
pub(crate) mod dead_letters;
mod diagnosis;
mod excerpt;
pub(crate) mod jobs;
pub(crate) mod message;
mod names;
pub(crate) mod overview;
pub(crate) mod push_secrets;
pub(crate) mod pushes;
pub(crate) mod replay;
pub(crate) mod search;
pub(crate) mod secrets;
mod settings;
pub(crate) mod stories;
pub(crate) mod story_actions;
pub(crate) mod try_message;
pub(crate) mod workspaces;
