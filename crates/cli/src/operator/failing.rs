//! The next steps for a message that holds back its story. The bus has decided whether it is at fault.

use storybus_protocol::health::{FailingMessage, FailurePattern};

/// The purpose of every `message dead-letter` that is printed as a next step.
pub(super) const GIVE_UP: &str = "if only this message fails: give it up, so that its story goes on";
/// The step for a message that the bus has not judged.
pub(super) const READ_THE_LOG: &str = "Read the log of its client, and give up no message during an outage";
/// On a quiet night, one bad message looks like an outage.
pub(super) const IF_BLAMED_BY_LOG: &str =
    "If the log shows that only this message fails, see docs/troubleshooting.md#free-a-story";

/// The command that gives the message up, if the bus blames it.
pub(super) fn give_up_command(message: &FailingMessage, carried: &str) -> Option<String> {
    let FailingMessage {
        client_id,
        message_id,
        ..
    } = message;
    let is_blamed = message.pattern == FailurePattern::AmongSuccesses;
    is_blamed.then(|| format!("storybus message dead-letter {client_id} {message_id}{carried}"))
}

/// Steps with their commands, which may be empty.
pub(super) fn steps(message: &FailingMessage, carried: &str) -> Vec<(String, &'static str)> {
    match give_up_command(message, carried) {
        Some(command) => vec![(command, GIVE_UP)],
        None => vec![
            (String::new(), message.pattern.advice()),
            (String::new(), IF_BLAMED_BY_LOG),
        ],
    }
}
