//! Tests the AWS adapters against one AWS emulator, which this test program starts.
#![expect(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod archive;
mod caches;
mod conformance;
mod counts;
mod engine;
mod filter_changes;
mod last_phase;
mod late_letters;
mod lossy;
mod registry;
mod rejection;
mod retention;
mod snapshot_upkeep;
mod takedowns;
mod time_to_live;
mod wire;
