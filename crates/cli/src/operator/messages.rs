//! `storybus message`: the trace of one message, and freeing its story.

use std::cmp::Reverse;

use clap::Subcommand;
use storybus_client::OwnMessages;
use storybus_protocol::admin::{Delivery, DeliveryState, MessageTrace, Producer};
use storybus_protocol::answer::MessageState;
use storybus_protocol::id::MessageId;
use storybus_protocol::rule;

use super::api::Api;
use super::findings::Commands;
use super::flags::Noun;
use super::{activity, message_list};
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::refusals::refused;
use crate::output::{self, Cell, Table, Tone, quoted};

#[derive(Debug, Subcommand)]
pub enum MessageVerb {
    /// Show the state of a message on the bus and at each consumer
    #[command(
        after_help = "At a consumer a message is waiting, in flight, acknowledged or a dead letter. For a refused message the refusals are shown.
It says which part of a filter left the message out, and which message it waits behind; on AWS once that one has failed.
A producer that runs the command sees the state of its own messages of the last 7 days, without the consumers.

Example:
  storybus message show 0199b3d0-1111-7000-8000-00000000abcd"
    )]
    Show {
        /// Message ID
        message_id: String,
    },
    /// Print the archived messages of a time range as JSON Lines, for grep and jq
    #[command(after_help = message_list::HELP)]
    List(message_list::ListArgs),
    /// Move a message that keeps failing to a consumer's dead letters, so that its story goes on
    #[command(
        after_help = "Use it if only this message fails. During an outage every message fails, and arrives by itself afterwards.

The consumer must have received the message, and not settled it. On one machine the story goes on at the next receive. On AWS it
does when the message's delay or visibility timeout has ended. It also works for a message that a webhook keeps failing. It is refused for
a consumer that reads SQS itself. A redrive returns the message behind the later ones of its story.

Example:
  storybus message dead-letter rundown 0199b3d0-1111-7000-8000-00000000abcd"
    )]
    #[command(allow_missing_positional = true)]
    DeadLetter {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
        /// Message ID
        message_id: String,
    },
}

pub(super) fn run(noun: &Noun<MessageVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        MessageVerb::Show { message_id } => show(&api, message_id, json),
        MessageVerb::List(args) => message_list::run(&api, args),
        MessageVerb::DeadLetter { consumer, message_id } => {
            dead_letter(&api, consumer.as_deref(), message_id, json)
        }
    }
}

fn dead_letter(api: &Api, consumer: Option<&str>, message_id: &str, json: bool) -> Result<(), Failure> {
    check_id(message_id)?;
    let queue = api.queue_of(consumer)?;
    let order = api.call(queue.dead_letter_message(message_id))?;
    if let Some(takedown) = order.takedown {
        output::note(&takedown.warning());
    }
    if json {
        return output::answer(order.json());
    }
    output::text(match order.done {
        true if order.takedown.is_some() => "the message is a dead letter\n",
        true => "the message is a dead letter, and its story goes on\n",
        false => {
            "the message becomes a dead letter when the queue next hands it out, unless it is acknowledged first\n"
        }
    })?;
    output::note("if a handler hangs on this message, restart the consumer's program now");
    output::next(&[(
        format!(
            "storybus redrive {} --message {message_id} --skip-outdated --wait{}",
            queue.id(),
            api.carried
        ),
        "deliver it again once the consumer is fixed, unless a newer snapshot has replaced it",
    )])
}

fn check_id(message_id: &str) -> Result<(), Failure> {
    if message_id.parse::<MessageId>().is_err() {
        return Err(Failure::unusable(format!(
            "{:?} is not a message ID, which is a UUID of 36 characters; storybus activity and storybus stories show list them",
            plain(message_id)
        )));
    }
    Ok(())
}

fn show(api: &Api, message_id: &str, json: bool) -> Result<(), Failure> {
    check_id(message_id)?;
    if let Some(own) = &api.producer {
        return show_own(api, &own.own_messages(), message_id, json);
    }
    let request = api.operator.message_trace(api.workspace_id()?, message_id);
    let Some(trace) = api.optional(request, &[rule::MESSAGE_NOT_FOUND])? else {
        return Err(unknown(api, message_id)?);
    };
    if json {
        return output::answer(trace.json());
    }
    let MessageTrace {
        message_id: id,
        state: _,
        recorded_at,
        published_at,
        archived,
        message_type,
        correlation_id,
        story_id,
        producer_id,
        consumers,
        interrupted,
        failing: _,
        takedown,
    } = &*trace;
    output::fields(&[
        ("message", Cell::value(id)),
        ("state", Cell::value(&trace.text_at("/state"))),
        ("type", Cell::value(message_type)),
        ("story", Cell::value(story_id)),
        ("correlation", Cell::value(correlation_id)),
        ("producer", api.names::<Producer>().field(producer_id.as_str())),
        ("recorded", Cell::time(*recorded_at)),
        ("published", Cell::time(*published_at)),
        ("archived", Cell::value(archived)),
    ])?;
    output::text("\n")?;
    let mut table = Table::new(&["CONSUMER", "NAME", "STATE", "RECEIVED", "AT", "CAME BY", "REASON"]);
    let (mut dead, mut handed_over) = (None, false);
    let answered: serde_json::Value = serde_json::from_str(trace.json()).unwrap_or_default();
    for (place, consumer) in consumers.iter().enumerate() {
        for (index, delivery) in consumer.deliveries.iter().enumerate() {
            let word = &answered["consumers"][place]["deliveries"][index]["state"];
            let is_known = *word == serde_json::json!(delivery.state);
            if delivery.state == DeliveryState::DeadLettered {
                dead = Some(&consumer.client_id);
            }
            handed_over |= is_known && delivery.state == DeliveryState::Delivered;
            table.row(vec![
                Cell::value(&consumer.client_id),
                Cell::value(&consumer.name),
                if is_known {
                    delivery_state(delivery.state)
                } else {
                    Cell::value(word)
                },
                Cell::value(&delivery.receive_count),
                Cell::time(delivery.at),
                Cell::value(&delivery.redelivery),
                Cell::value(&reason(delivery)),
            ]);
        }
    }
    if *interrupted {
        table.print(INTERRUPTED)?;
    } else {
        table.print(why_no_consumer(&trace))?;
    }
    if handed_over {
        output::note(HANDED_OVER);
    }
    let dead = dead.map(|dead| {
        (
            format!(
                "storybus dead-letters show {dead} {}{}",
                quoted(message_id),
                api.carried
            ),
            "show the dead letter with its envelope",
        )
    });
    let failing = failing_steps(&trace, &api.carried);
    if let Some(takedown) = takedown.filter(|_| !failing.is_empty()) {
        output::note(&takedown.warning());
    }
    let mut steps = Vec::from_iter(dead.into_iter().chain(ahead_step(&trace, &api.carried)));
    steps.extend(
        failing
            .iter()
            .map(|(command, purpose)| (command.clone(), purpose.as_str())),
    );
    output::next(&steps)
}

fn reason(delivery: &Delivery) -> Option<String> {
    let left_out = delivery.excluded_by.map(|it| it.explanation().to_owned());
    let behind = delivery.waits_behind.map(|first| format!("waits behind {first}"));
    let parts = Vec::from_iter([left_out, behind, delivery.reason.clone()].into_iter().flatten());
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// The next step where the message is held back.
fn ahead_step(trace: &MessageTrace, carried: &str) -> Option<(String, &'static str)> {
    let mut deliveries = trace.consumers.iter().flat_map(|consumer| &consumer.deliveries);
    let first = deliveries.find_map(|delivery| delivery.waits_behind)?;
    let command = format!("storybus message show {first}{carried}");
    Some((command, "show the message that is ahead"))
}

/// The next steps at the consumer that blames the message, or else at the one that has tried it most often.
fn failing_steps(trace: &MessageTrace, carried: &str) -> Vec<(String, String)> {
    let worst = trace
        .failing
        .iter()
        .min_by_key(|it| (it.pattern, Reverse(it.attempts)));
    let Some(worst) = worst else {
        return Vec::new();
    };
    let consumer = trace.consumers.iter().find(|it| it.client_id == worst.client_id);
    let name = plain(consumer.map_or(worst.client_id.as_str(), |it| &it.name));
    let steps = Commands {
        id: worst.client_id.as_str(),
        carried,
        is_own: false,
    }
    .steps_for(worst)
    .into_iter()
    .enumerate();
    let worded = steps.map(|(index, (command, purpose))| match index {
        0 if command.is_empty() => (command, format!("{name} has not settled it. {purpose}")),
        0 => (command, format!("it keeps failing at {name}; {purpose}")),
        _ => (command, purpose.to_owned()),
    });
    worded.collect()
}

fn show_own(api: &Api, own: &OwnMessages, message_id: &str, json: bool) -> Result<(), Failure> {
    let Some(status) = api.optional(own.status(message_id), &[rule::MESSAGE_NOT_FOUND])? else {
        return Err(unknown(api, message_id)?);
    };
    if json {
        return output::answer(status.json());
    }
    output::fields(&[
        ("message", Cell::value(&status.message_id)),
        ("state", Cell::value(&status.state)),
        ("recorded", Cell::time(status.recorded_at)),
        ("published", Cell::time(status.published_at)),
    ])?;
    if status.interrupted {
        output::note(INTERRUPTED);
    }
    Ok(())
}

const INTERRUPTED: &str = "the publish was interrupted, so consumers may lack this message. The producer must send it again, unless a newer snapshot has replaced it";

/// What `delivered` says on AWS.
const HANDED_OVER: &str = "handed over: the topic has passed it to the queue, and it is not a dead letter. SQS does not report whether it was received, or lost with a deleted queue";

fn why_no_consumer(trace: &MessageTrace) -> &'static str {
    match (trace.archived, trace.state) {
        (false, MessageState::Superseded) => {
            "a newer snapshot superseded it, and the archive shows no delivery of it"
        }
        (false, _) => {
            "the archive does not have it: a new message is there within a minute, one of an erased story never"
        }
        (true, _) => "delivered to no consumer",
    }
}

/// The failure for a message that the bus does not have, with its rejections if there are any.
fn unknown(api: &Api, message_id: &str) -> Result<Failure, Failure> {
    const FOLDED: &str =
        "It may have been refused: many refusals can share one entry, which names only the newest message";
    let refusals = activity::of_message(api, message_id)?.entries;
    let mut text = format!(
        "{}: {message_id} is unknown in this workspace",
        rule::MESSAGE_NOT_FOUND
    );
    for refusal in refusals.iter().take(5) {
        let named = plain(refusal.rule.as_deref().unwrap_or("-"));
        text.push_str(&format!(
            "\n  refused: {} of producer {} with {}: {named}",
            refusal.time.to_rfc3339(),
            refusal.producer_id,
            refusal.status
        ));
        if let Some(about) = rule::about(&named) {
            text.push_str(&format!("; fault: {}; retry: {}", about.fault, about.retry));
        }
    }
    text.push_str(&match refusals.first().and_then(|r| r.rule.as_deref()) {
        Some(named) => format!("\n  to do:   storybus explain {}", quoted(named)),
        None if api.producer.is_some() => {
            format!("\n  means:   the bus has not accepted it from this producer in the last 7 days. {FOLDED}\n  to do:   storybus activity{}", api.carried)
        }
        None => format!(
            "\n  means:   it was not accepted here, or is too old, and is not among the newest 10,000 entries of storybus activity{}. {FOLDED}\n  to do:   try another workspace with -w: storybus workspaces list",
            api.carried
        ),
    });
    Ok(refused(rule::MESSAGE_NOT_FOUND, text))
}

fn delivery_state(state: DeliveryState) -> Cell {
    let tone = match state {
        // The word on the wire promises more than the bus knows.
        DeliveryState::Delivered => return Cell::new("handed over"),
        DeliveryState::Acknowledged => Tone::Good,
        DeliveryState::DeadLettered => Tone::Bad,
        DeliveryState::InFlight => Tone::Warn,
        DeliveryState::Gone | DeliveryState::NotRouted => Tone::Faint,
        DeliveryState::Waiting => Tone::Plain,
    };
    Cell::value(&state).toned(tone)
}
