//! Records which stories were erased recently. SQS cannot delete a message without receiving it, so
//! the bus checks each received message against this list, and drops it if its story was erased.

use std::time::Duration;

use storybus_core::domain::delivery::Delivery;
use storybus_core::domain::message::{About, Attributes};
use storybus_core::domain::record::{RECORD_LIFETIME, RecordKey, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::eraser::ErasureScope;
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::id::{MessageId, WorkspaceId};

use crate::Aws;
use crate::arrived::Arrived;
use crate::dynamodb::item::{Attributes as _, Item, b, expiry, json, key, n};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::ports::dead_letters::Letter;

/// Extra time that an erasure is remembered, because a message may wait in the dead-letter queue
/// after its time in the consumer's queue.
const MARGIN: Duration = Duration::from_secs(2 * 86_400);

/// The erasures of a workspace whose messages may still be in a queue, each with its time.
#[derive(Default)]
pub(crate) struct RecentErasures(Vec<(ErasureScope, Millis)>);

/// The parts of a received message that are needed to decide whether it was erased.
pub(crate) struct QueuedMessage<'a> {
    message_id: MessageId,
    body: &'a [u8],
    attributes: &'a Attributes,
    enqueued_at: Millis,
    /// Whether a job or an operator may have sent the message. If so, it was published earlier than
    /// `enqueued_at`.
    is_moved: bool,
}

impl<'a> From<&'a Delivery> for QueuedMessage<'a> {
    fn from(delivery: &'a Delivery) -> Self {
        Self {
            message_id: delivery.message_id,
            body: &delivery.body,
            attributes: &delivery.attributes,
            enqueued_at: delivery.enqueued_at,
            is_moved: delivery.redelivery.is_some(),
        }
    }
}

impl Arrived {
    /// Describes a message from the archive's queue.
    pub(crate) fn queued<'a>(
        &'a self,
        message_id: MessageId,
        attributes: &'a Attributes,
    ) -> QueuedMessage<'a> {
        QueuedMessage {
            message_id,
            body: self.body.as_bytes(),
            attributes,
            enqueued_at: self.sent_at,
            is_moved: !self.is_from_topic(),
        }
    }
}

impl<'a> From<&'a Letter> for QueuedMessage<'a> {
    fn from(letter: &'a Letter) -> Self {
        Self {
            message_id: letter.message_id,
            body: &letter.body,
            attributes: &letter.attributes,
            enqueued_at: letter.enqueued_at,
            is_moved: true,
        }
    }
}

impl Aws {
    /// Records that the story was erased at `now`, so that its earlier messages are dropped when
    /// they are received from a queue.
    pub(crate) async fn record_erasure(&self, scope: &ErasureScope, now: Millis) -> Result<(), StoreError> {
        let StoryKey { workspace, digest } = &scope.story;
        let mut item = key(
            keys::erasures(workspace),
            format!("{}#{}", keys::ordered(now), keys::hex(digest)),
        );
        item.insert("story".to_owned(), b(*digest));
        item.insert("correlations".to_owned(), json(&scope.correlations)?);
        item.insert("erased_at".to_owned(), n(now.0));
        item.insert("expires_at".to_owned(), expiry(now.plus(RETENTION + MARGIN)));
        self.write_one(&self.config.table, Action::put(item))
            .await
            .map(drop)
    }

    pub(crate) async fn recent_erasures(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<RecentErasures, StoreError> {
        let read = |item: &Item| {
            let story = StoryKey {
                workspace: workspace.clone(),
                digest: item.need_array("story")?,
            };
            let correlations = item.need_json("correlations")?;
            Ok((
                ErasureScope { story, correlations },
                Millis(item.need_number("erased_at")?),
            ))
        };
        let items = self.range(Range::of(keys::erasures(workspace))).await?;
        items
            .iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(RecentErasures)
    }
}

impl RecentErasures {
    /// Whether the message must be dropped, because it was published before an erasure of its
    /// story.
    pub(crate) async fn cover(
        &self,
        aws: &Aws,
        message: QueuedMessage<'_>,
        now: Millis,
    ) -> Result<bool, StoreError> {
        // Look only at erasures that may be later than the message, newest first. Usually there is
        // none, and the body need not be parsed.
        let candidates = self
            .0
            .iter()
            .rev()
            .take_while(|(_, at)| message.is_moved || message.enqueued_at <= *at);
        let candidates: Vec<_> = candidates.collect();
        if candidates.is_empty() {
            return Ok(false);
        }
        let about = About::of_message(message.body, message.attributes);
        let found = candidates
            .into_iter()
            .find(|(scope, _)| scope.covers(message.attributes, &about));
        let Some((scope, erased_at)) = found else {
            return Ok(false);
        };
        if message.enqueued_at <= *erased_at {
            return Ok(true);
        }
        let record = RecordKey {
            workspace: scope.story.workspace.clone(),
            message_id: message.message_id,
        };
        let recorded_by = match aws.item(keys::record(&record)).await? {
            Some(record) => Millis(record.need_number("recorded_at")?),
            None => now.minus(RECORD_LIFETIME),
        };
        Ok(recorded_by <= *erased_at)
    }
}
