//! The store, in one program so that its tests wait for the disk side by side.
#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test stops at the first surprise"
)]

mod archive;
mod attempts;
mod backup;
mod clock_gap;
mod conformance;
mod damage;
#[cfg(target_os = "linux")]
mod deadline;
mod disk_errors;
mod durability;
mod engine;
mod explore;
mod flow;
mod full_disk;
mod health;
mod kill;
mod kill_jobs;
mod left;
mod locking;
mod migrating;
mod model;
mod opening;
mod other_programs;
mod reads;
mod refusals;
mod repair;
mod scale;
mod space;
mod sweeping;

/// The time of the tests' backups, restores and repairs.
const COPIED_AT: storybus_core::domain::time::Millis = storybus_core::domain::time::Millis(1_790_000_000_000);
