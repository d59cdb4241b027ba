//! The archive as this engine keeps it: in rows, in blocks, and on the way from the one to the other.

mod damage;
mod erasing;
mod full;
mod keeping;
mod killed;
mod migration;
mod model;
mod old_story;
pub(crate) mod place;
mod setting;
mod snapshots;
