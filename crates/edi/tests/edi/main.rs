//! The library through its public interface. `tests/interop` tests the program against other systems.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod acknowledgments;
mod as4;
mod batches;
mod corrections;
mod database_faults;
mod exchange;
mod fixture;
mod interchange;
mod limits;
mod references;
mod repetitions;
mod rules;
mod second_outbox;
mod several_tables;
mod simulation;
mod support;
mod tls;
