//! What to do after a replay or a redrive.
//!
//! New messages wait behind everything that a job delivers. So a suggestion selects no more than the job did.

use storybus_core::domain::filter::TypePattern;
use storybus_core::ops::jobs::MAX_SELECTED;
use storybus_protocol::admin::{Job, JobKind, JobState, ReplayMembers};
use storybus_protocol::time::Millis;

use super::api::Api;
use super::dead_letters;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::{self, quoted};

/// A command with its purpose.
type Suggestion = (String, &'static str);

/// Prints the steps after a job that has moved messages.
pub(super) fn print(api: &Api, job: &Job) -> Result<(), Failure> {
    let consumer = &job.consumer;
    let carried = &api.carried;
    output::note(
        "The moved messages are in the queue again. Any that the consumer still cannot process become dead letters again.",
    );
    let mut steps = repairs(api, job);
    if let Some([message]) = job.message_ids.as_deref() {
        steps.push((
            format!("storybus message show {message}{carried}"),
            "check whether it was acknowledged",
        ));
    }
    steps.push((
        format!("storybus queue {consumer}{carried}"),
        "show the remaining messages",
    ));
    steps.push((
        format!("storybus dead-letters list {consumer}{carried}"),
        "check whether any came back",
    ));
    output::next(&steps)
}

/// The steps for the outdated snapshots that a job has delivered, or has left as dead letters.
pub(super) fn repairs(api: &Api, job: &Job) -> Vec<Suggestion> {
    match job.kind {
        JobKind::Replay if job.moved > 0 && may_deliver_outdated(job) => newest_snapshots(api, job),
        JobKind::Redrive if job.skip_outdated && job.scanned > job.moved => {
            let messages = job.message_ids.as_deref().unwrap_or_default();
            vec![dead_letters::suggest_deletion(
                api,
                job.consumer.as_str(),
                messages,
            )]
        }
        JobKind::Replay | JobKind::Redrive => Vec::new(),
    }
}

/// Names the jobs that were still delivering into the same queue when `job` began.
pub(super) fn warn_of_overlap(api: &Api, job: &Job, unfinished: &[Job]) {
    let ids = Vec::from_iter(unfinished.iter().map(|it| it.job_id.as_str()));
    let subject = match ids[..] {
        [] => return,
        [only] => format!("the job {only} for this consumer has"),
        _ => format!("the jobs {} for this consumer have", ids.join(", ")),
    };
    let mut text = format!("warning: {subject} not finished, and jobs keep no order between their messages");
    if unfinished.iter().chain([job]).any(may_deliver_outdated) {
        text += "\n  to do: an outdated snapshot can come last, and bring a killed story back. Unless the consumer has an inbox, run:";
        for id in ids.into_iter().chain([job.job_id.as_str()]) {
            text += &format!("\n    storybus jobs wait {id}{}", api.carried);
        }
        text += &format!(
            "\n    storybus replay {} --latest --wait{}",
            job.consumer, api.carried
        );
    } else {
        text += "\n  to do: nothing for snapshots. If two jobs have events of one story, have its producer send the last one again with a new id";
    }
    output::note(&text);
}

fn may_deliver_outdated(job: &Job) -> bool {
    let types = job.message_types.as_deref().unwrap_or_default();
    let is_for_snapshots = |text: &String| {
        text.parse()
            .is_ok_and(|it: TypePattern| it.matches("story.context"))
    };
    let takes_snapshots = types.is_empty() || types.iter().any(is_for_snapshots);
    !job.latest && !job.skip_outdated && takes_snapshots
}

fn newest_snapshots(api: &Api, job: &Job) -> Vec<Suggestion> {
    const PURPOSE: &str = "end with the newest snapshots, or an outdated one can bring a killed story back";
    let replay = |flags: &str| {
        format!(
            "storybus replay {} --latest{flags} --wait{}",
            job.consumer, api.carried
        )
    };
    let stories = outdated_stories(api, job).or_else(|| texts(job.story_ids.as_deref()));
    // A printed command cannot name an id with control characters, and `--story` trims its value.
    let stories = stories.filter(|ids| ids.iter().all(|id| plain(id).trim() == id));
    match (stories, texts(job.correlation_ids.as_deref())) {
        (Some(stories), _) => {
            let flags = stories.chunks(MAX_SELECTED).map(story_flags);
            flags.map(|flags| (replay(&flags), PURPOSE)).collect()
        }
        (None, Some(ids)) => vec![(replay(&format!(" --correlation {}", ids.join(","))), PURPOSE)],
        (None, None) => vec![(
            replay(""),
            "end with the newest snapshots; new messages wait behind all stories, unless you add --story",
        )],
    }
}

fn story_flags(ids: &[String]) -> String {
    let flag = |id: &String| match id.starts_with('-') {
        true => format!(" --story={}", quoted(id)),
        false => format!(" --story {}", quoted(id)),
    };
    ids.iter().map(flag).collect()
}

/// The stories for which a replay has ended with an outdated snapshot. `None` if the bus cannot tell.
fn outdated_stories(api: &Api, job: &Job) -> Option<Vec<String>> {
    // Such a job may have stopped between two snapshots of any story.
    if job.state != JobState::Done {
        return None;
    }
    let selection = ReplayMembers {
        from: job.from.map(Millis::to_rfc3339),
        to: job.to.map(Millis::to_rfc3339),
        message_ids: texts(job.message_ids.as_deref()),
        message_types: texts(job.message_types.as_deref()),
        story_ids: texts(job.story_ids.as_deref()),
        correlation_ids: texts(job.correlation_ids.as_deref()),
        ..ReplayMembers::default()
    };
    // The job is done, so a failure here must not change the exit code.
    let queue = api.queue_of(Some(job.consumer.as_str())).ok()?;
    let preview = api.call(queue.preview_replay(&selection)).ok()?.into_inner();
    // It misses delivered messages if the consumer's filter has changed since, for example.
    let has_all = preview.count >= job.moved;
    preview.outdated_story_ids.filter(|_| has_all)
}

/// `None` for an empty list.
fn texts<T: ToString>(list: Option<&[T]>) -> Option<Vec<String>> {
    let list = list.filter(|list| !list.is_empty())?;
    Some(list.iter().map(T::to_string).collect())
}
