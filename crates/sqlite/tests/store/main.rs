//! The store, in one program so that its tests wait for the disk side by side.
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test stops at the first surprise"
)]

mod archive;
mod attempts;
mod backup;
mod conformance;
mod damage;
mod durability;
mod engine;
mod explore;
mod full_disk;
mod kill;
mod kill_jobs;
mod left;
mod locking;
mod migrating;
mod model;
mod opening;
mod scale;
mod sweeping;
