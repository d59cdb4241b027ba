//! Posts the messages of push consumers to their endpoints.

use std::process::ExitCode;

fn main() -> ExitCode {
    storybus_lambda::run("push", storybus_lambda::functions::push)
}
