//! `storybus redrive` and `storybus replay`: messages that come again.

use clap::{ArgGroup, Args};
use storybus_client::{Document, Error};
use storybus_protocol::admin::{INBOX_NOTE, Job, RedriveMembers, RedrivePreview};

use super::api::Api;
use super::flags::Common;
use super::queue_access::QueueAccess;
use super::resources::{self, entries};
use super::selection::SelectionArgs;
use super::{job_suggestions, jobs};
use crate::exit::{self, Failure};
use crate::output::{self, Cell, Fields};

/// A `to` in the future means now, by the bus's own clock.
const NOW: &str = "9999-12-31T23:59:59Z";

pub(super) const REDRIVE_HELP: &str = "Fix the consumer first: a message that it still cannot process becomes a dead letter again. Dead letters go to the end of the queue,
oldest first, with a new receive count. --all leaves out snapshots that newer ones have replaced. If a redrive does deliver an
outdated snapshot, it ends with that story's newest one.

Exit codes: 0 accepted, or with --wait done; 8 done, but no message was moved; 6 the job failed or was cancelled; 7 unknown whether the
job was created: check storybus jobs list.

Examples:
  storybus redrive rundown --message 0199b3d0-1111-7000-8000-00000000abcd --wait
  storybus redrive rundown --all --wait";

pub(super) const REPLAY_HELP: &str = "Messages from the archive go to the end of the queue, oldest first, including those that the consumer already processed. The consumer's
filter applies. A replay ends with the newest snapshot of each story that it has left outdated, also if you cancel it.

With --latest the consumer gets the last snapshot of each story, and ends with the newest one whatever is published meanwhile.

Times are UTC unless they have an offset: 2026-09-11T10:30:00+02:00, \"2026-09-11 10:30\", 2026-09-11 (midnight), 10:30 (today) or
\"1h30m ago\". The command prints the interpreted times. --from is inclusive, --to is exclusive.

Exit codes: 0 accepted, or with --wait done; 8 done, but no message was moved; 6 the job failed or was cancelled; 7 unknown whether the
job was created: check storybus jobs list.

Examples:
  storybus replay rundown --last 1h --wait
  storybus replay rundown --message 0199b3d0-1111-7000-8000-00000000abcd --wait
  storybus replay rundown --from 10:30 --to 11:00 --type 'story.*' --wait
  storybus replay rundown --from \"2d ago\" --story 2026-0911-harbour --with-events --wait
  storybus replay rundown --latest --wait";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").required(true).args(["message_ids", "all"])))]
pub struct RedriveArgs {
    /// Consumer ID or name; a consumer that runs the command leaves it out
    consumer: Option<String>,
    /// Message ID of a dead letter; repeatable, or a,b
    #[arg(long = "message", value_name = "ID", value_delimiter = ',')]
    message_ids: Vec<String>,
    /// All current dead letters
    #[arg(long)]
    all: bool,
    /// Leave out snapshots that newer ones have replaced, as --all does; they stay dead letters
    #[arg(long)]
    skip_outdated: bool,
    /// With --all: also deliver those, and then each story's newest snapshot again
    #[arg(long, conflicts_with = "skip_outdated")]
    keep_outdated: bool,
    /// Only count the dead letters, and list the outdated snapshots among them
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    /// Wait until the job has finished
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("begin").required(true).args(["message_ids", "from", "last", "latest"]).multiple(true)))]
pub struct ReplayArgs {
    /// Consumer ID or name; a consumer that runs the command leaves it out
    consumer: Option<String>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// The last snapshot of each story, instead of a time range
    #[arg(long, conflicts_with_all = ["from", "to", "last", "message_types", "with_events", "message_ids"])]
    latest: bool,
    /// With --latest: leave out killed, spiked and archived stories
    #[arg(long, conflicts_with_all = ["from", "last", "message_ids"])]
    skip_ended: bool,
    /// Wait until the job has finished
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn redrive(args: &RedriveArgs) -> Result<u8, Failure> {
    let messages = entries(&args.message_ids);
    if messages.is_empty() && !args.all {
        return Err(Failure::unusable(
            "no messages selected: give --message ID, or --all",
        ));
    }
    let skips_outdated = args.skip_outdated || (args.all && !args.keep_outdated);
    let selection = RedriveMembers {
        message_ids: (!args.all).then_some(messages),
        until: None,
        cause: None,
        reason: None,
        skip_outdated: skips_outdated.then_some(true),
        only_outdated: None,
    };
    let (api, json) = (Api::new(&args.common)?, args.common.json);
    let queue = api.queue_of(args.consumer.as_deref())?;
    if args.dry_run {
        let preview = api.call(queue.preview_redrive(&selection))?;
        if skips_outdated && preview.outdated > 0 {
            output::note(
                "The redrive skips the outdated ones, unless the consumer needs them: it delivers a kill whose story \
                 was only archived since, and the newest snapshot that the consumer's filter passes.",
            );
        }
        return resources::show(&preview, json, preview_fields).map(|()| exit::DONE);
    }
    start(&api, &queue, queue.redrive(&selection), &[], args.wait, json)
}

fn preview_fields(preview: &RedrivePreview) -> Fields {
    let at_least = if preview.complete { "" } else { "at least " };
    let mut fields = vec![
        ("dead letters", Cell::new(format!("{at_least}{}", preview.count))),
        ("outdated", Cell::new(format!("{at_least}{}", preview.outdated))),
    ];
    fields.extend(
        preview
            .outdated_message_ids
            .iter()
            .map(|id| ("", Cell::value(id))),
    );
    let total = preview.total.map(|it| format!("{}{}", it.bound(), it.messages));
    fields.extend(total.map(|total| ("to deliver", Cell::new(total))));
    fields
}

pub(super) fn replay(args: &ReplayArgs) -> Result<u8, Failure> {
    let mut selection = args.selection.members()?;
    selection.latest = args.latest.then_some(true);
    selection.skip_ended = args.skip_ended.then_some(true);
    let mut notes = Vec::new();
    if let Some(from) = &selection.from {
        let to = selection.to.as_deref().unwrap_or("now");
        notes.push(format!("replaying messages published from {from} to {to}"));
        selection.to.get_or_insert_with(|| NOW.to_owned());
    }
    if !args.latest {
        notes.push("Messages that the consumer already processed are delivered again.".to_owned());
        notes.push(INBOX_NOTE.to_owned());
        notes.extend(args.selection.warnings());
    }
    let api = Api::new(&args.common)?;
    let queue = api.queue_of(args.consumer.as_deref())?;
    start(
        &api,
        &queue,
        queue.replay(&selection),
        &notes,
        args.wait,
        args.common.json,
    )
}

/// Starts a job. The notes are printed only if the bus accepts it.
fn start(
    api: &Api,
    queue: &QueueAccess,
    request: impl Future<Output = Result<Document<Job>, Error>>,
    notes: &[String],
    wait: bool,
    json: bool,
) -> Result<u8, Failure> {
    let check = match api.consumer {
        Some(_) => "run the command again; if the job is not over, the bus names it".to_owned(),
        None => format!("storybus jobs list{}", api.carried),
    };
    // Before the start: a job that ends just after it can still have delivered last.
    let unfinished = api.unfinished_jobs(queue);
    let job = api.call_once(request, &check)?;
    for note in notes {
        output::note(note);
    }
    job_suggestions::warn_of_overlap(&unfinished);
    jobs::started(api, job, wait, json)
}
