//! The console without a browser, on the engine in memory and a fake clock. `tests/console` at the
//! top of the repository has the tests in Chromium.

#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod access;
mod comparisons;
mod editors;
mod edits;
mod erasure;
mod find;
mod flow;
mod forms;
mod hold_endings;
mod holds;
mod interrupted;
mod log;
mod login_log;
mod memos;
mod moved_stories;
mod on_sqs;
mod one_message;
mod pages;
mod provider;
mod pushes;
mod refusals;
mod restore;
mod rights;
mod sessions;
mod sso;
mod stories;
mod story_status;
mod world;
