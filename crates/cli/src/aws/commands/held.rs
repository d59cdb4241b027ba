//! Tells the operator which clients a restore still holds back, and how to let them go on.

use anyhow::Context;

use super::say;
use super::stack::Stack;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::quoted;

pub(super) fn producers_advice(stack: &Stack) -> String {
    format!(
        "the producers are held: {} has a reserved concurrency of 0, as after a restore with --hold-producers\n  \
         to do: when you have repeated the changes of clients, run: storybus restore-stack {} --admit-producers",
        stack.function("publish"),
        stack.arguments
    )
}

/// The function `publish` answers all paths without a route, and so redirects the console's usual address.
pub(super) fn print_console_address(stack: &Stack) -> Result<(), Failure> {
    match stack.description.outputs.get("ConsoleUrl") {
        Some(console) => say(&format!(
            "While the producers are held, open the console at {console}overview"
        )),
        None => Ok(()),
    }
}

/// Prints a command for each consumer that the restore has paused. Returns whether there is one.
pub(super) async fn print_paused_consumers(stack: &Stack) -> Result<bool, Failure> {
    let paused = stack.aws.consumers_paused_by_restore().await;
    let paused = paused.context("cannot list the paused consumers, which storybus status shows too")?;
    if paused.is_empty() {
        return Ok(false);
    }
    // The names stand apart, because zsh would take a comment after a pasted command for arguments.
    say("The restore has paused these consumers:")?;
    for consumer in &paused {
        say(&format!("   {}  {}", consumer.id, quoted(&plain(&consumer.name))))?;
    }
    say(
        "Resume them when you have repeated the changes of clients and the erasures.\n\
         Leave out those that you had paused or deleted since the backup:",
    )?;
    for consumer in &paused {
        if let Some(workspace) = &consumer.workspace {
            say(&format!(
                "   storybus consumers update {} --workspace {workspace} --unpause",
                consumer.id
            ))?;
        }
    }
    for consumer in paused.iter().filter(|consumer| consumer.has_direct_reader()) {
        say(&format!(
            "warning: a role reads the queue of {} ({}) directly, and a pause does not hold it: stop that reader, or disable the consumer",
            plain(&consumer.name),
            consumer.id
        ))?;
    }
    Ok(true)
}
