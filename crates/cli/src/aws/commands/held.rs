//! Tells the operator about the hold after a restore, and about the readers that it does not stop.

use std::time::Duration;

use anyhow::Context;
use storybus_aws::FRESH_FOR;

use super::say;
use super::stack::Stack;
use crate::exit::Failure;
use crate::output::json::plain;

pub(super) const ADVICE: &str = "the bus is held after a restore, and serves only operators\n  \
    to do: take the steps that storybus restores show lists. One of them is: storybus restores resume";

/// The functions of an earlier release would ignore the hold, and serve their clients at once.
pub(super) fn refuse_if_stack_cannot_hold(stack: &Stack) -> Result<(), Failure> {
    if stack.can_hold() {
        return Ok(());
    }
    Err(Failure::unusable(
        "the stack runs an earlier release, which cannot hold the bus after a restore, so nothing was changed\n  \
         to do: restore it with the program and the manual of its own release, or give --resume to do without the hold",
    ))
}

/// Waits until no function has a workspace in its cache that was read before the restore was noted.
pub(super) async fn outlast_caches(stack: &Stack) {
    let seconds = stack.parameter("GrantsSeconds").and_then(|it| it.parse().ok());
    let time = seconds.map_or(FRESH_FOR, Duration::from_secs);
    if !time.is_zero() {
        drop(say("waiting until the functions' caches have expired"));
        stack.account.caller().clock.sleep(time).await;
    }
}

/// Asks the table and not the flags, because an interrupted run may have had other flags.
pub(super) async fn is_held(stack: &Stack) -> anyhow::Result<bool> {
    let is_held = stack.aws.is_held().await;
    is_held.context("cannot find out whether the bus is held, which storybus status shows too")
}

pub(super) async fn warn_of_direct_readers(stack: &Stack) -> Result<(), Failure> {
    let readers = stack.aws.direct_readers().await;
    for consumer in readers.context("cannot list the roles that read a queue directly")? {
        say(&format!(
            "warning: a role reads the queue of {} ({}) directly, so the hold does not stop it. \
             If it must not get the waiting messages, disable that consumer now",
            plain(&consumer.name),
            consumer.id
        ))?;
    }
    Ok(())
}

/// For a run that has not finished a restore itself.
pub(super) async fn print_if_held(stack: &Stack) -> Result<(), Failure> {
    match is_held(stack).await {
        Ok(false) => Ok(()),
        Ok(true) => {
            say(ADVICE)?;
            warn_of_direct_readers(stack).await
        }
        // The command has done all that it was asked for.
        Err(error) => say(&format!("warning: {error:#}")),
    }
}
