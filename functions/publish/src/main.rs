//! Publishes messages, and answers every path that no other function has.

use std::process::ExitCode;

// A publish allocates much, mostly in the AWS SDK, and glibc's allocator is slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    storybus_lambda::run("publish", storybus_lambda::functions::publish)
}
