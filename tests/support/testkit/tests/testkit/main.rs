//! The core over the engine in memory, and the test kit itself.

mod conformance;
mod explore;
mod explore_jobs;
mod explore_last_phase;
mod explore_present;
mod explore_takedowns;
mod fakes;
mod faults;
mod overlapping;
