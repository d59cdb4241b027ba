//! What a purge or a deletion of dead letters says about the kills that it deletes.

use storybus_protocol::admin::{RedrivePreview, Takedowns};
use storybus_protocol::time::Millis;

use super::api::Api;
use crate::output;
use crate::output::json::plain;

/// Names the kills before the question, while the operator can still deliver them instead.
pub(super) fn warn(takedowns: &Takedowns) {
    if let Some(warning) = takedowns.warning() {
        output::note(&plain(&warning));
    }
}

/// Names the kills that were found, where no question is asked.
pub(super) fn name(takedowns: Option<&Takedowns>) {
    if let Some(found) = takedowns.filter(|it| it.count > 0) {
        warn(found);
    }
}

/// Advises a replay only if a kill or a spike was deleted, or may have been. It would bring back a deleted
/// message that the consumer cannot handle.
pub(super) fn advise_after_deletion(
    api: &Api,
    consumer: &str,
    preview: Option<&RedrivePreview>,
    deleted: u64,
) {
    let whole = preview.filter(|preview| preview.complete && deleted <= preview.count);
    match whole.and_then(|preview| preview.takedowns.as_ref()) {
        _ if deleted == 0 => {}
        None => advise(api, consumer, None),
        Some(takedowns) if takedowns.count > 0 => advise(api, consumer, takedowns.published_after),
        Some(_) => {}
    }
}

/// Says how to deliver the kills among deleted messages. `from` is a time before the oldest, if it is known.
pub(super) fn advise(api: &Api, consumer: &str, from: Option<Millis>) {
    let (from, explanation) = match from {
        Some(from) => (
            from.to_rfc3339(),
            "with an earlier time if a job had delivered some of them",
        ),
        None => (
            "TIME".to_owned(),
            "with a TIME before the oldest of them was published",
        ),
    };
    output::note(&format!(
        "the deleted messages may include kills. If the consumer is still in use, first fix what made it fail, \
         because other snapshots come again too. Then run this, {explanation}:\n  \
         storybus replay {consumer} --from {from} --type story.context --wait{carried}",
        carried = api.carried
    ));
}
