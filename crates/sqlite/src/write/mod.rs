//! How a change is decided, made durable in the commit log, and applied to the database.

pub(crate) mod applier;
pub(crate) mod apply;
pub(crate) mod batch;
pub(crate) mod log;
pub(crate) mod log_wipe;
pub(crate) mod tx;
pub(crate) mod writer;
