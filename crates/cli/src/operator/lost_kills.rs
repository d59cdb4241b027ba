//! What to do after a purge or a deletion of dead letters, which also delete kills.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::value::RawValue;
use storybus_core::domain::envelope::{is_takedown, read_story_type};
use storybus_protocol::admin::{Consumer, DeadLetter, RedriveMembers};
use storybus_protocol::time::Millis;

use super::api::Api;
use super::queue_access::QueueAccess;
use crate::output;

/// The most dead letters that are read before a deletion, and the most that are asked for one by one.
const MOST_READ: usize = 2000;
const MOST_ASKED_FOR: usize = 20;
/// A list has the whole envelopes, so large ones would delay the deletion.
const MOST_BYTES_READ: usize = 8 * 1024 * 1024;
/// On AWS a message enters a queue a moment after it was published.
const DELIVERY_MARGIN: Duration = Duration::from_secs(60);

/// The kills and spikes among the dead letters that will be deleted. The default has read no letter.
#[derive(Default)]
pub(super) struct LetterSurvey {
    count: usize,
    /// For each kill and spike, a time before it was published. A job's copy does not tell.
    takedowns: Vec<Option<Millis>>,
}

impl LetterSurvey {
    /// It knows nothing if the list is too long, or cannot be read.
    pub(super) fn take(api: &Api, consumer: &Consumer, selection: &RedriveMembers) -> Self {
        let queue = QueueAccess::Operator(&api.operator, Box::new(consumer.clone()));
        let pagers = match &selection.message_ids {
            Some(ids) if ids.len() <= MOST_ASKED_FOR => {
                ids.iter().map(|id| queue.dead_letters().message(id)).collect()
            }
            _ => vec![queue.dead_letters()],
        };
        let (mut survey, mut seen) = (Self::default(), HashSet::new());
        let (mut read, mut bytes) = (0, 0);
        for mut pager in pagers {
            loop {
                let page = match api.call(pager.next_page()) {
                    Ok(Some(page)) => page,
                    Ok(None) => break,
                    Err(_) => return Self::default(),
                };
                read += page.entries.len();
                bytes += page.entries.iter().map(|it| it.json().len()).sum::<usize>();
                if page.next.is_some() && (read >= MOST_READ || bytes >= MOST_BYTES_READ) {
                    return Self::default();
                }
                for letter in page
                    .entries
                    .iter()
                    .filter(|letter| is_selected(letter, selection))
                {
                    seen.insert((letter.message_id, letter.redelivery.clone()));
                    if may_be_takedown(letter) {
                        let from = letter.enqueued_at.minus(DELIVERY_MARGIN);
                        survey.takedowns.push(letter.redelivery.is_none().then_some(from));
                    }
                }
            }
        }
        survey.count = seen.len();
        survey
    }

    /// Advises a replay only if a kill or a spike was deleted, or may have been. It would bring back a
    /// deleted message that the consumer cannot handle.
    pub(super) fn advise(&self, api: &Api, consumer: &str, deleted: u64) {
        if deleted > self.count as u64 {
            advise(api, consumer, None);
        } else if let Some(from) = self.takedowns.iter().min().filter(|_| deleted > 0) {
            advise(api, consumer, *from);
        }
    }
}

fn is_selected(letter: &DeadLetter<Box<RawValue>>, selection: &RedriveMembers) -> bool {
    let is_named = |ids: &Vec<String>| ids.iter().any(|id| id.parse() == Ok(letter.message_id));
    selection.message_ids.as_ref().is_none_or(is_named)
        && selection.reason.as_ref().is_none_or(|it| *it == letter.reason)
}

/// A snapshot without a type is damaged.
fn may_be_takedown(letter: &DeadLetter<Box<RawValue>>) -> bool {
    let body = letter.envelope.get().as_bytes();
    letter.message_type == "story.context" && (is_takedown(body) || read_story_type(body).is_none())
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
