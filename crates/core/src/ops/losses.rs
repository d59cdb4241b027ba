//! LOSSES: the kills among messages that an operator is about to delete.

use std::time::Duration;

use storybus_protocol::admin::{PurgePreview, Takedowns};
use storybus_protocol::rights::ViewQueue;

use super::refused_by_store;
use super::scan::Scan;
use crate::bus::Bus;
use crate::domain::delivery::QueueKey;
use crate::domain::envelope::read_takedown;
use crate::domain::message::{About, Attributes};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::rights::{Principal, QueueHandle};

/// A preview reads so many messages, for so long.
pub(super) const PREVIEW_MESSAGES: usize = 10_000;
pub(super) const PREVIEW_TIME: Duration = Duration::from_secs(3);
const NAMED_STORIES: usize = 5;
/// How many messages of a queue are read at a time, each with its body.
const PEEKED_AT_ONCE: usize = 100;
/// A form has whole seconds, and a message enters a queue a moment after it was published.
const REPLAY_MARGIN: Duration = Duration::from_secs(60);

/// Counts a message if it kills or spikes its story. `at` is about when it was published, if that is known.
pub(super) fn count_takedown(
    found: &mut Takedowns,
    attributes: &Attributes,
    body: &[u8],
    at: Option<Millis>,
) {
    if read_takedown(attributes, body).is_none() {
        return;
    }
    let after = at.map(|at| at.minus(REPLAY_MARGIN));
    found.published_after = match found.count {
        0 => after,
        _ => found.published_after.min(after),
    };
    found.count += 1;
    let story = About::of_message(body, attributes).story_id;
    let is_new = |id: &String| found.story_ids.len() < NAMED_STORIES && !found.story_ids.contains(id);
    found.story_ids.extend(story.filter(is_new));
}

impl Bus {
    /// A purge is also the way to remove a damaged message, so a failed read only makes the count incomplete.
    async fn queued_takedowns(&self, queue: &QueueKey) -> Takedowns {
        let mut scan = Scan::within(&*self.ports.clock, PREVIEW_MESSAGES, PREVIEW_TIME);
        let (mut found, mut after) = (Takedowns::default(), None);
        loop {
            let peeked = self.ports.queue_control.peek(queue, after, PEEKED_AT_ONCE).await;
            let peeked =
                peeked.inspect_err(|error| tracing::warn!(%error, "cannot look for kills in a queue"));
            let Ok(Some(messages)) = peeked else {
                return found;
            };
            for message in &messages {
                count_takedown(
                    &mut found,
                    &message.attributes,
                    &message.body,
                    Some(message.published_at),
                );
                after = Some(message.place);
            }
            found.complete = messages.len() < PEEKED_AT_ONCE;
            if found.complete || !scan.continues_after(messages.len()) {
                return found;
            }
        }
    }
}

impl QueueHandle<ViewQueue> {
    /// What a purge would delete. Writes nothing.
    pub async fn purge_preview(&self) -> Result<PurgePreview, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let queue = &self.key;
        let counts = bus.ports.queues.live_counts(queue).await;
        let counts = counts.map_err(|e| refused_by_store("purge_preview", &e))?;
        let takedowns = bus.queued_takedowns(queue).await;
        let oldest = counts.oldest_at.map(|at| at.minus(REPLAY_MARGIN));
        let jobs = self.consumer_jobs_running().await?;
        Ok(PurgePreview {
            messages: counts.visible + counts.in_flight,
            replay_from: oldest.into_iter().chain(takedowns.published_after).min(),
            takedowns,
            unfinished_jobs: jobs.into_iter().map(|job| job.id).collect(),
        })
    }
}
