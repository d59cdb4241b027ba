//! Backup, check, repair, and the removal of expired rows.

pub(crate) mod backup;
pub(crate) mod check;
pub(crate) mod clock_gap;
mod read_only;
pub(crate) mod repair;
pub(crate) mod restore_time;
pub(crate) mod summary;
pub(crate) mod sweep;
