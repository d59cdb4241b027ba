//! `storybus push`: the attempts at a consumer's endpoint, and the messages that wait for it.

use clap::Subcommand;
use storybus_protocol::id::MessageId;
use storybus_protocol::push::{PushAttempt, PushResult};
use storybus_protocol::rule;

use super::api::Api;
use super::flags::{Noun, Paging};
use super::queue_access::QueueAccess;
use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::{self, Cell, Table, Tone};

/// How many characters of an answer fit into a row.
const ANSWER_IN_ROW: usize = 60;

#[derive(Debug, Subcommand)]
pub enum PushVerb {
    /// List the latest requests to a consumer's endpoint with their answers, newest first
    #[command(
        after_help = "The bus keeps the latest 50 failures, the latest 50 deliveries (not on AWS) and up to 10 attempts at each message that has failed, for
3 days. With a message id, each answer's first kilobyte is printed whole.

Examples:
  storybus push attempts web
  storybus push attempts web 0199b3d0-1111-7000-8000-00000000abcd"
    )]
    Attempts {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
        /// Only the attempts at this message
        message_id: Option<String>,
    },
    /// Send a waiting message again now, whatever its back-off is
    #[command(after_help = "Example:\n  storybus push retry web 0199b3d0-1111-7000-8000-00000000abcd")]
    #[command(allow_missing_positional = true)]
    Retry {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
        /// Message ID
        message_id: String,
    },
    /// Send a signed test request to a consumer's endpoint, and print the answer
    #[command(
        after_help = "The request is an envelope of the type storybus.test with an empty payload.
Exit codes: 0 the endpoint answered with a 2xx; 1 it did not.

Example:
  storybus push test web"
    )]
    Test {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
    },
}

pub(super) fn run(noun: &Noun<PushVerb>) -> Result<u8, Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    let (PushVerb::Attempts { consumer, .. }
    | PushVerb::Retry { consumer, .. }
    | PushVerb::Test { consumer }) = &noun.verb;
    // No consumer has a UUID as its id.
    let only_message = consumer
        .as_deref()
        .filter(|one| api.consumer.is_some() && one.parse::<MessageId>().is_ok());
    let queue = api.queue_of(consumer.as_deref().filter(|_| only_message.is_none()))?;
    match &noun.verb {
        PushVerb::Attempts { message_id, .. } => {
            attempts(&api, &queue, message_id.as_deref().or(only_message), json)?
        }
        PushVerb::Retry { message_id, .. } => {
            api.call(queue.retry_push(message_id))?;
            ordered(&queue, "is sent again", json)?;
        }
        PushVerb::Test { .. } => {
            let attempt = api.call(queue.test_push())?;
            match json {
                true => output::answer(attempt.json())?,
                false => whole(&attempt)?,
            }
            if attempt.result != PushResult::Delivered {
                return Ok(exit::FAILED);
            }
        }
    }
    Ok(exit::DONE)
}

fn ordered(queue: &QueueAccess, what: &str, json: bool) -> Result<(), Failure> {
    let when = match queue.settings.as_ref().is_some_and(|it| it.paused || it.disabled) {
        true => "when the consumer is resumed",
        false => "within seconds, on AWS within a minute",
    };
    match json {
        true => output::answer("{}"),
        false => output::text(&format!("the message {what} {when}\n")),
    }
}

fn result(attempt: &PushAttempt) -> Cell {
    let (note, tone) = match attempt.result {
        PushResult::Delivered => ("", Tone::Good),
        _ if attempt.waiting => (", waits", Tone::Bad),
        _ => ("", Tone::Warn),
    };
    let test = if attempt.test { " (test)" } else { "" };
    Cell::new(format!("{}{note}{test}", attempt.result.as_str())).toned(tone)
}

/// One attempt with all of its answer.
fn whole(attempt: &PushAttempt) -> Result<(), Failure> {
    output::fields(&[
        ("time", Cell::time(attempt.at)),
        ("result", result(attempt)),
        ("status", Cell::new(plain(&attempt.status_or_error()))),
        ("took", Cell::new(format!("{} ms", attempt.duration_ms))),
    ])?;
    let lines = attempt.answer.iter().flat_map(|answer| answer.lines());
    output::text(
        &lines
            .map(|line| format!("  | {}\n", plain(line)))
            .collect::<String>(),
    )
}

fn attempts(api: &Api, consumer: &QueueAccess, message_id: Option<&str>, json: bool) -> Result<(), Failure> {
    let all = api.list(consumer.push_attempts(message_id), &Paging::ALL)?;
    if json {
        return output::answer(&all.json());
    }
    if message_id.is_some() && !all.entries.is_empty() {
        for attempt in &all.entries {
            whole(attempt)?;
            output::text("\n")?;
        }
    } else {
        let mut table = Table::new(&["TIME", "MESSAGE", "RESULT", "MS", "ANSWER"]);
        for attempt in &all.entries {
            let start = attempt.answer_in_short(ANSWER_IN_ROW);
            table.row(vec![
                Cell::time(attempt.at),
                Cell::value(&attempt.message_id),
                result(attempt),
                Cell::value(&attempt.duration_ms),
                Cell::new(plain(format!("{} {start}", attempt.status_or_error()).trim_end())),
            ]);
        }
        table.print(&format!(
            "the bus has kept no such attempt for {}",
            consumer.label()
        ))?;
    }
    let waiting = Vec::from_iter(all.entries.iter().filter(|it| it.waiting).map(|it| it.message_id));
    let Some(newest) = waiting.first() else {
        return Ok(());
    };
    let health = api.optional(consumer.health(), &[rule::CONSUMER_NOT_FOUND])?;
    // The bus judges the oldest message that fails.
    let judged =
        (health.and_then(|it| it.into_inner().failing)).filter(|it| waiting.contains(&it.message_id));
    let message = judged.as_ref().map_or(*newest, |it| it.message_id);
    let command = |verb| format!("storybus {verb} {} {message}{}", consumer.id(), api.carried);
    let mut steps = vec![
        (command("push attempts"), "show the whole answers to this message"),
        (command("push retry"), "send it again now"),
    ];
    match (judged, &consumer.settings) {
        (Some(judged), _) => steps.extend(consumer.commands(api).steps_for(&judged)),
        (None, Some(_)) => steps.push((
            format!("storybus message show {message}{}", api.carried),
            "show whether this message is at fault",
        )),
        (None, None) => {}
    }
    output::next(&steps[usize::from(message_id.is_some())..])
}
