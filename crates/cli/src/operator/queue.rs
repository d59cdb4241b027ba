//! `storybus queue`: shows or purges a consumer's queue.

use std::time::Duration;

use clap::{Args, Subcommand};
use storybus_client::Named as _;
use storybus_protocol::admin::{Consumer, Queue};
use storybus_protocol::health::{Health, Problem};
use storybus_protocol::push::PushStatus;
use storybus_protocol::rule;

use super::api::Api;
use super::flags::Common;
use super::lost_kills;
use super::names::Resource as _;
use super::queue_access::QueueAccess;
use super::resources::state;
use crate::exit::Failure;
use crate::output::{self, Cell, Tone, Yes};

pub(super) const HELP: &str = "Examples:
  storybus queue rundown
  storybus queue purge rundown";

/// From this age on, in seconds, the oldest message is highlighted.
const OLD: u64 = 60;
/// Added to the age of the oldest message, because the clocks of the bus and of this machine may differ.
const AGE_MARGIN: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(
    override_usage = "storybus queue [OPTIONS] CONSUMER\n       storybus queue purge [OPTIONS] CONSUMER"
)]
pub struct QueueArgs {
    /// Consumer ID or name; a consumer that runs the command leaves it out
    consumer: Option<String>,
    #[command(subcommand)]
    verb: Option<QueueVerb>,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, Subcommand)]
pub(super) enum QueueVerb {
    /// Show a consumer's queue and what to do about it; the same as storybus queue CONSUMER
    #[command(after_help = "Example:\n  storybus queue show rundown")]
    Show {
        /// Consumer ID or name
        consumer: String,
    },
    /// Delete all messages in a consumer's queue, but not its dead letters
    #[command(
        after_help = "The messages stay in the archive: `storybus replay` delivers them again, even outdated snapshots.\nOn AWS, the purge may also delete what arrives in the next minute: wait a minute, and then replay that.\n\nExample:\n  storybus queue purge rundown --yes"
    )]
    Purge {
        /// Consumer ID or name
        consumer: String,
        #[command(flatten)]
        yes: Yes,
    },
}

/// Why a consumer needs attention, and the command to run next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hint {
    /// The kind of hint, for programs.
    pub(super) code: &'static str,
    pub(super) why: String,
    pub(super) command: Option<String>,
    pub(super) purpose: &'static str,
}

/// The problems that the bus sees in a consumer, the most urgent first.
pub(super) fn hints(
    api: &Api,
    access: &QueueAccess<'_>,
    queue: &Queue,
    carried: &str,
) -> Result<Vec<Hint>, Failure> {
    let unknown = |why: String, purpose| Hint {
        code: "unknown",
        why,
        command: None,
        purpose,
    };
    let Some(health) = api.optional(
        access.health(),
        &[rule::CONSUMER_NOT_FOUND, rule::ROUTE_NOT_FOUND],
    )?
    else {
        // A bus of release 0.6 gives a consumer no diagnosis of its own.
        if matches!(access, QueueAccess::Own(..)) {
            return Ok(Vec::new());
        }
        let why = "no diagnosis: the consumer was just deleted, or the bus is older than this program";
        return Ok(vec![unknown(why.to_owned(), "Upgrade the bus")]);
    };
    let known = (health.problems.iter()).map(|problem| hint(*problem, queue, &health, access, carried));
    let newer = health.unknown_problems().into_iter().map(|name| {
        let why = format!("{name}: the bus is newer than this program, which does not know this problem");
        unknown(why, "Upgrade this program, or open the console")
    });
    let mut hints: Vec<_> = known.chain(newer).collect();
    if let Some(count) = queue.expired_dead_letters {
        hints.push(Hint {
            code: "dead_letters_expired",
            why: format!("{} expired", output::count(count, "dead letter", "dead letters")),
            command: None,
            purpose: "Replay the messages while the archive has them, and then the latest snapshots",
        });
    }
    if queue.holds_archive {
        hints.push(Hint {
            code: "holds_archive",
            why: "its messages keep the archive above --archive-bytes".to_owned(),
            command: None,
            purpose: "Start its client, or purge its queue and its dead letters",
        });
    }
    Ok(hints)
}

fn hint(problem: Problem, queue: &Queue, health: &Health, access: &QueueAccess<'_>, carried: &str) -> Hint {
    let id = access.id();
    let is_own = matches!(access, QueueAccess::Own(..));
    let oldest = (queue.oldest_age_seconds)
        .map(|age| format!("oldest {}: ", output::span(age)))
        .unwrap_or_default();
    let now = output::times::now();
    let (push, diagnosis) = (
        health.push.as_ref(),
        health.diagnosis(problem, now).to_lowercase(),
    );
    let limit = push.and_then(|push| push.concurrency_limit);
    let (code, why, command, purpose) = match problem {
        Problem::Disabled => (
            "disabled",
            "disabled".to_owned(),
            Some(format!("consumers update {id} --enable")),
            "restore its access",
        ),
        Problem::Paused => (
            "paused",
            "paused".to_owned(),
            Some(format!("consumers update {id} --unpause")),
            "deliver messages again",
        ),
        Problem::NoSecret => (
            "no_secret",
            "no valid secret: it cannot log in".to_owned(),
            Some(format!("secrets create {id}")),
            "create a secret, and configure its client with it",
        ),
        Problem::NotReading if health.behind || health.is_running(now) => (
            "not_reading",
            format!("{diagnosis}, {oldest}slow, or has just stopped"),
            None,
            "Check that its client still runs, and keeps up",
        ),
        Problem::NotReading => (
            "not_reading",
            format!("{diagnosis}, {oldest}not reading"),
            None,
            "Check that its client is running: it has to poll the bus",
        ),
        Problem::NotAcknowledging => {
            let (command, purpose) = match health.oldest.filter(|oldest| oldest.receive_count > 1) {
                Some(oldest) if is_own => (
                    format!("message dead-letter {}", oldest.message_id),
                    "give up the message that keeps failing, so that its story goes on",
                ),
                Some(oldest) => (
                    format!("message show {}", oldest.message_id),
                    "show the message that keeps failing, and how to free its story",
                ),
                None => (
                    format!("consumers show {id}"),
                    "show its visibility timeout and its limit of receives",
                ),
            };
            let why = format!("{diagnosis}, {oldest}receives and does not acknowledge");
            ("not_acknowledging", why, Some(command), purpose)
        }
        Problem::PushGone => (
            "push_gone",
            "its endpoint answered 410 Gone".to_owned(),
            Some(format!("consumers update {id} --unpause")),
            "push again, once the endpoint is back",
        ),
        Problem::PushStalled => (
            "push_stalled",
            format!(
                "{diagnosis}, {oldest}{}{}",
                push.map_or("its endpoint is slow", PushStatus::why_stalled),
                limit.map_or_else(String::new, |limit| format!(" (push_concurrency is {limit})"))
            ),
            (!push.is_some_and(|push| push.switched_off)).then(|| format!("push attempts {id}")),
            match push.is_some_and(|push| push.switched_off) {
                true => "If this is the live bus, start it with pushes",
                false => "show what the endpoint has answered",
            },
        ),
        Problem::DeadLetters => (
            "dead_letters",
            queue.dead_letter_bound().to_owned()
                + &output::count(queue.dead_lettered, "dead letter", "dead letters"),
            Some(format!("dead-letters list {id}")),
            "list them with their causes",
        ),
    };
    // A consumer cannot run the commands that read or change its settings.
    let is_for_operators =
        |command: &String| command.starts_with("consumers ") || command.starts_with("secrets ");
    if is_own && command.as_ref().is_some_and(is_for_operators) {
        return Hint {
            code,
            why,
            command: None,
            purpose: match problem {
                Problem::NotAcknowledging => "Read the log of its client",
                _ => "Ask an operator of the bus",
            },
        };
    }
    Hint {
        code,
        why,
        command: command.map(|c| format!("storybus {c}{carried}")),
        purpose,
    }
}

pub(super) fn oldest_age(queue: &Queue) -> Cell {
    match queue.oldest_age_seconds {
        Some(age) if age >= OLD => Cell::new(output::span(age)).toned(Tone::Warn),
        Some(age) => Cell::new(output::span(age)),
        None => Cell::new("-"),
    }
}

pub(super) fn dead_letters(queue: &Queue) -> Cell {
    let tone = if queue.dead_lettered > 0 {
        Tone::Bad
    } else {
        Tone::Plain
    };
    Cell::new(format!("{}{}", queue.dead_letter_bound(), queue.dead_lettered)).toned(tone)
}

pub(super) fn run(args: &QueueArgs) -> Result<(), Failure> {
    let (api, json) = (Api::new(&args.common)?, args.common.json);
    match (&args.verb, &args.consumer) {
        (Some(_), Some(consumer)) => Err(Failure::unusable(format!(
            "{consumer:?} is in the wrong place: storybus queue show CONSUMER, or storybus queue purge CONSUMER"
        ))),
        (Some(QueueVerb::Purge { consumer, yes }), None) => purge(&api, consumer, yes.yes, json),
        (Some(QueueVerb::Show { consumer }), None) | (None, Some(consumer)) => {
            show(&api, Some(consumer), json)
        }
        (None, None) => show(&api, None, json),
    }
}

fn show(api: &Api, consumer: Option<&str>, json: bool) -> Result<(), Failure> {
    let access = api.queue_of(consumer)?;
    let (queue, found) = match &access {
        QueueAccess::Operator(operator, it) => {
            (api.call(operator.queue(it.tenant.as_str(), it.id()))?, Some(it))
        }
        QueueAccess::Own(own, _) => (api.call(own.counts())?, None),
    };
    if json {
        return output::answer(queue.json());
    }
    let mut fields = vec![
        ("consumer", Cell::new(access.label())),
        ("waiting", Cell::value(&queue.visible)),
        ("in flight", Cell::value(&queue.in_flight)),
        ("dead letters", dead_letters(&queue)),
        ("oldest", oldest_age(&queue)),
    ];
    fields.extend(queue.queue_url.as_ref().map(|url| ("queue", Cell::value(url))));
    if let Some(found) = found {
        fields.insert(1, ("state", state(found.disabled, found.paused)));
    }
    let hints = hints(api, &access, &queue, &api.carried)?;
    for hint in &hints {
        fields.push(("hint", Cell::new(&hint.why).toned(Tone::Warn)));
    }
    output::fields(&fields)?;
    let steps: Vec<(String, &str)> = hints
        .into_iter()
        .map(|h| (h.command.unwrap_or_default(), h.purpose))
        .collect();
    output::next(&steps)
}

fn purge(api: &Api, consumer: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let found = api.named::<Consumer>(consumer)?;
    let (workspace, id) = (found.tenant.as_str(), found.id());
    // With --yes, a queue whose counts cannot be read is purged all the same.
    let queue = api.call(api.operator.queue(workspace, id));
    let is_sqs = queue.as_ref().is_ok_and(|queue| queue.queue_url.is_some());
    // On AWS the age is late, and leaves out a message that keeps failing.
    let age = queue.as_ref().ok().and_then(|queue| queue.oldest_age_seconds);
    let oldest_at = age
        .filter(|_| !is_sqs)
        .map(|age| output::times::now().minus(Duration::from_secs(age) + AGE_MARGIN));
    if is_sqs {
        output::note(
            "on AWS, a purge may also delete what arrives in the next minute, even by a replay or a redrive: wait a minute, and then replay what was published meanwhile",
        );
    }
    if !yes {
        let queue = queue?;
        let messages = output::count(queue.visible + queue.in_flight, "message", "messages");
        output::confirm(
            &format!("Delete {messages} from the queue of {}", found.label()),
            false,
        )?;
    }
    let check = format!("storybus queue {id}{}", api.carried);
    let began = output::times::now().to_rfc3339();
    let answer = api.call_once(api.operator.purge(workspace, id), &check)?;
    if is_sqs {
        output::note(&format!(
            "in a minute, run: storybus replay {id} --from {began} --wait{}",
            api.carried
        ));
    }
    if is_sqs || answer.purged > 0 {
        lost_kills::advise(api, id, oldest_at);
    }
    if json {
        return output::answer(answer.json());
    }
    output::text(&format!(
        "deleted {} from the queue of {}\n",
        output::count(answer.purged, "message", "messages"),
        found.label()
    ))
}
