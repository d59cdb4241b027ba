//! Publishes messages, and answers every path that no other function has.
//!
//! In `crates/core/src/ops/publish`, `decide.rs` chooses each step, and `commit.rs` takes it. The
//! conditional write to DynamoDB is in `crates/aws/src/ports/ledger/record.rs`.

use std::process::ExitCode;

// A publish allocates much, mostly in the AWS SDK, and glibc's allocator is slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    storybus_lambda::run("publish", storybus_lambda::functions::publish)
}
