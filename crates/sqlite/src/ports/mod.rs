//! One module for each port of the core.

pub(crate) mod activity;
pub(crate) mod archive;
pub(crate) mod audit;
pub(crate) mod connections;
pub(crate) mod dead_letters;
pub(crate) mod eraser;
pub(crate) mod jobs;
pub(crate) mod ledger;
mod memo_kinds;
pub(crate) mod memos;
pub(crate) mod queue_control;
pub(crate) mod queues;
pub(crate) mod snapshots;
pub(crate) mod stories;
pub(crate) mod takedowns;
pub(crate) mod topic;
pub(crate) mod workspaces;
