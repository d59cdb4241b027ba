//! What to do after a purge or a deletion of dead letters, which also delete kills.

use storybus_protocol::time::Millis;

use super::api::Api;
use crate::output;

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
        "the deleted messages may include kills, and --latest alone leaves out a kill if its story was archived since. \
         If the consumer is still in use, run both commands, {explanation}:\n  \
         storybus replay {consumer} --from {from} --type story.context --wait{carried}\n  \
         storybus replay {consumer} --latest --wait{carried}",
        carried = api.carried
    ));
}
