//! `storybus queue`: shows or purges a consumer's queue.

use clap::{Args, Subcommand};
use storybus_client::Named as _;
use storybus_protocol::admin::{Consumer, Queue};
use storybus_protocol::finding::{FindingCause, Severity};

use super::api::{Api, bus_is_older};
use super::flags::Common;
use super::lost_kills;
use super::names::Resource as _;
use super::resources::state;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::{self, Cell, Tone, Yes};

pub(super) const HELP: &str = "Examples:
  storybus queue rundown
  storybus queue purge rundown";

/// From this age on, in seconds, the oldest message is highlighted.
const OLD: u64 = 60;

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
        after_help = "The messages stay in the archive: `storybus replay` delivers them again.\nOn AWS a purge takes a minute. The bus then replays what was published meanwhile, and other jobs wait as long.\n\nExample:\n  storybus queue purge rundown --yes"
    )]
    Purge {
        /// Consumer ID or name
        consumer: String,
        #[command(flatten)]
        yes: Yes,
    },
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
    let (queue, found) = (api.call(access.counts())?, access.settings.as_ref());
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
    let health = api.call(access.health())?;
    if health.findings.is_empty() && !health.problems.is_empty() {
        return Err(bus_is_older());
    }
    for finding in &health.findings {
        let tone = if finding.severity == Severity::Notice {
            Tone::Plain
        } else {
            Tone::Warn
        };
        fields.push(("hint", Cell::new(plain(&finding.summary)).toned(tone)));
        if let FindingCause::MessageFails { failing } = &finding.cause {
            fields.push(("oldest message", Cell::value(&failing.message_id)));
        }
    }
    output::fields(&fields)?;
    let next = health.findings.iter().flat_map(|finding| &finding.next);
    let mut steps = Vec::from_iter(next.filter_map(|step| access.commands(api).step(*step)));
    steps.dedup();
    output::next(&steps)
}

fn purge(api: &Api, consumer: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let found = api.named::<Consumer>(consumer)?;
    let (workspace, id) = (found.tenant.as_str(), found.id());
    // With --yes, a queue that cannot be read is purged all the same.
    let preview = api.call_newer(api.operator.preview_purge(workspace, id));
    let replay_from = preview.as_ref().ok().and_then(|preview| preview.replay_from);
    let queue = api.call(api.operator.queue(workspace, id));
    let is_sqs = queue.is_ok_and(|queue| queue.queue_url.is_some());
    if yes {
        lost_kills::name(preview.as_ref().ok().map(|preview| &preview.takedowns));
    } else {
        let preview = preview?;
        lost_kills::warn(&preview.takedowns);
        for job in &preview.unfinished_jobs {
            output::note(&format!(
                "the job {job} has not finished, and will fill the queue again"
            ));
        }
        let messages = output::count(preview.messages, "message", "messages");
        output::confirm(
            &format!("Delete {messages} from the queue of {}", found.label()),
            false,
        )?;
    }
    let check = format!("storybus queue {id}{}", api.carried);
    let answer = api.call_once(api.operator.purge(workspace, id), &check)?;
    if is_sqs {
        output::note(
            "SQS goes on deleting for a minute. The bus then delivers again what was published meanwhile",
        );
    }
    if is_sqs || answer.purged > 0 {
        lost_kills::advise(api, id, replay_from);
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
