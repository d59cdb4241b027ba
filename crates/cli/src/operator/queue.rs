//! `storybus queue`: how full it is, and the end of everything in it.

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Deserialize as _;
use serde_json::{Value, json};
use storybus_protocol::health::Problem;
use storybus_protocol::rule;

use super::api::Api;
use super::connections::state;
use super::flags::Common;
use super::names::{Found, Kind};
use crate::exit::Failure;
use crate::output::Yes;
use crate::output::json::Document;
use crate::output::{self, Cell, Tone};

pub(super) const HELP: &str = "Examples:
  storybus queue rundown
  storybus queue purge rundown";

/// From this age on, in seconds, the oldest message is highlighted.
const OLD: u64 = 60;

#[derive(Debug, Args)]
#[command(
    arg_required_else_help = true,
    override_usage = "storybus queue [OPTIONS] CONSUMER\n       storybus queue purge [OPTIONS] CONSUMER"
)]
pub struct QueueArgs {
    /// Consumer ID or name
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
        after_help = "The messages stay in the archive: `storybus replay` delivers them again.\n\nExample:\n  storybus queue purge rundown --yes"
    )]
    Purge {
        /// Consumer ID or name
        consumer: String,
        #[command(flatten)]
        yes: Yes,
    },
}

/// How full a queue is.
#[derive(Debug, Clone)]
pub(super) struct Level {
    pub(super) visible: u64,
    pub(super) in_flight: u64,
    pub(super) dead_lettered: u64,
    pub(super) oldest: Option<u64>,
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

impl Level {
    pub(super) fn of(queue: &Value) -> Self {
        let number = |name: &str| queue.get(name).and_then(Value::as_u64);
        Self {
            visible: number("visible").unwrap_or(0),
            in_flight: number("in_flight").unwrap_or(0),
            dead_lettered: number("dead_lettered").unwrap_or(0),
            oldest: number("oldest_age_seconds"),
        }
    }

    /// What needs attention, the most important first. The bus decides; `path` is the consumer's.
    pub(super) fn hints(
        &self,
        api: &mut Api,
        path: &str,
        id: &str,
        carried: &str,
    ) -> Result<Vec<Hint>, Failure> {
        let absent = [rule::CONSUMER_NOT_FOUND, rule::ROUTE_NOT_FOUND];
        let Some(health) = api.find_unless(&format!("{path}/health"), &absent)? else {
            let why = "no diagnosis: the consumer was just deleted, or the bus is older than this program"
                .to_owned();
            return Ok(vec![Hint {
                code: "unknown",
                why,
                command: None,
                purpose: "Upgrade the bus",
            }]);
        };
        let problems = Vec::<Problem>::deserialize(&health.value()?["problems"]);
        let problems =
            problems.context("the bus names a problem that this program does not know; upgrade it")?;
        Ok(problems
            .into_iter()
            .map(|problem| self.hint(problem, id, carried))
            .collect())
    }

    fn hint(&self, problem: Problem, id: &str, carried: &str) -> Hint {
        let oldest = self
            .oldest
            .map(|age| format!("oldest {}: ", output::span(age)))
            .unwrap_or_default();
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
            Problem::NotReading => (
                "not_reading",
                format!("{oldest}not reading?"),
                None,
                "Check that its client is running: it has to poll the bus",
            ),
            Problem::NotAcknowledging => (
                "not_acknowledging",
                format!("{oldest}receives and does not acknowledge?"),
                Some(format!("consumers show {id}")),
                "show its visibility timeout and its limit of receives",
            ),
            Problem::PushGone => (
                "push_gone",
                "its endpoint answered 410 Gone".to_owned(),
                Some(format!("consumers update {id} --unpause")),
                "push again, once the endpoint is back",
            ),
            Problem::PushStalled => (
                "push_stalled",
                format!("{oldest}its endpoint fails or is slow"),
                Some(format!("consumers show {id}")),
                "show the last answer and the next attempt",
            ),
            Problem::DeadLetters => (
                "dead_letters",
                output::count(self.dead_lettered, "dead letter", "dead letters"),
                Some(format!("dead-letters list {id}")),
                "list them with their causes",
            ),
        };
        Hint {
            code,
            why,
            command: command.map(|c| format!("storybus {c}{carried}")),
            purpose,
        }
    }

    /// The age of the oldest message.
    pub(super) fn age(&self) -> Cell {
        match self.oldest {
            Some(age) if age >= OLD => Cell::new(output::span(age)).toned(Tone::Warn),
            Some(age) => Cell::new(output::span(age)),
            None => Cell::new("-"),
        }
    }

    /// The number of dead letters.
    pub(super) fn dead(&self) -> Cell {
        let cell = Cell::new(self.dead_lettered.to_string());
        if self.dead_lettered > 0 {
            cell.toned(Tone::Bad)
        } else {
            cell
        }
    }
}

/// Runs it.
pub(super) fn run(args: &QueueArgs) -> Result<(), Failure> {
    let (mut api, json) = (Api::new(&args.common)?, args.common.json);
    match (&args.verb, &args.consumer) {
        (Some(_), Some(consumer)) => Err(Failure::unusable(format!(
            "{consumer:?} is in the wrong place: storybus queue show CONSUMER, or storybus queue purge CONSUMER"
        ))),
        (Some(QueueVerb::Purge { consumer, yes }), None) => purge(&mut api, consumer, yes.yes, json),
        (Some(QueueVerb::Show { consumer }), None) | (None, Some(consumer)) => show(&mut api, consumer, json),
        (None, None) => Err(Failure::unusable("no consumer given: storybus queue CONSUMER")),
    }
}

/// How full the queue of a consumer is.
pub(super) fn of(api: &mut Api, found: &Found) -> Result<Document, Failure> {
    api.get(&format!("{}/queue", found.path))
}

fn show(api: &mut Api, consumer: &str, json: bool) -> Result<(), Failure> {
    let found = api.named(Kind::Consumer, consumer)?;
    let queue = of(api, &found)?;
    if json {
        return output::document(&queue);
    }
    let (consumer, queue) = (found.value()?, queue.value()?);
    let level = Level::of(&queue);
    let mut fields = vec![
        ("consumer", Cell::new(found.label())),
        ("state", state(&consumer)),
        ("waiting", Cell::new(level.visible.to_string())),
        ("in flight", Cell::new(level.in_flight.to_string())),
        ("dead letters", level.dead()),
        ("oldest", level.age()),
    ];
    if queue.get("queue_url").is_some() {
        fields.push(("queue", Cell::of(&queue, "queue_url")));
    }
    let carried = api.carried.clone();
    let hints = level.hints(api, &found.path, &found.id, &carried)?;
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

fn purge(api: &mut Api, consumer: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let found = api.named(Kind::Consumer, consumer)?;
    if !yes {
        let level = Level::of(&of(api, &found)?.value()?);
        let messages = output::count(level.visible + level.in_flight, "message", "messages");
        output::confirm(
            &format!("Delete {messages} from the queue of {}", found.label()),
            false,
        )?;
    }
    let look = format!("storybus queue {}{}", found.id, api.carried);
    let purged = api.post_long(&format!("{}/purge", found.path), &json!({}), &look)?;
    if json {
        return output::document(&purged);
    }
    let number = purged.value()?.get("purged").and_then(Value::as_u64).unwrap_or(0);
    output::text(&format!(
        "deleted {} from the queue of {}\n",
        output::count(number, "message", "messages"),
        found.label()
    ))
}
