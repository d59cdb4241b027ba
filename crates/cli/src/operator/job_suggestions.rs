//! What to do after a replay or a redrive.

use storybus_protocol::admin::Job;

use super::api::Api;
use super::dead_letters;
use crate::exit::Failure;
use crate::output;

/// A command with its purpose.
type Suggestion = (String, &'static str);

/// Prints the steps after a job that has moved messages.
pub(super) fn print(api: &Api, job: &Job) -> Result<(), Failure> {
    let consumer = &job.consumer;
    let carried = &api.carried;
    output::note(
        "The moved messages are in the queue again. Any that the consumer still cannot process become dead letters again.",
    );
    let mut steps = for_skipped_letters(api, job);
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

/// The step for the outdated snapshots that a redrive has left as dead letters.
pub(super) fn for_skipped_letters(api: &Api, job: &Job) -> Vec<Suggestion> {
    let messages = job.message_ids.as_deref().unwrap_or_default();
    let has_skipped = job.skip_outdated && job.scanned > job.moved;
    Vec::from_iter(has_skipped.then(|| dead_letters::suggest_deletion(api, job.consumer.as_str(), messages)))
}

/// Names the jobs that were still delivering into the same queue when another one began.
pub(super) fn warn_of_overlap(unfinished: &[Job]) {
    let ids = Vec::from_iter(unfinished.iter().map(|it| it.job_id.as_str()));
    let subject = match ids[..] {
        [] => return,
        [only] => format!("the job {only} for this consumer has"),
        _ => format!("the jobs {} for this consumer have", ids.join(", ")),
    };
    output::note(&format!(
        "warning: {subject} not finished, and jobs keep no order between their events\n  \
         to do: if two jobs have events of one story, have its producer send the last one again with a new id"
    ));
}
