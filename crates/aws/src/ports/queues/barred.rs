//! Recognises a message that SNS has delivered by a consumer's former filter, which it may apply for
//! 15 minutes after a change.
//!
//! To drop a wanted message is worse than to pass an unwanted one. So a message passes whenever
//! something about it is uncertain.

use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::record::RecordKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Ledger as _, StoreError};

use super::SqsQueues;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;
use crate::settling::SKEW;

impl SqsQueues {
    /// Whether the message failed the consumer's filter when it was published. This reads nothing
    /// for a message that passes the filter of `cached`.
    pub(super) async fn is_barred(
        &self,
        queue: &QueueKey,
        cached: &Connection,
        delivery: &Delivery,
    ) -> Result<bool, StoreError> {
        // A job has applied the filter itself, and a kill notice must follow its story.
        if delivery.redelivery.is_some() || is_kill_notice(&delivery.attributes) {
            return Ok(false);
        }
        // Allow for clocks that differ, but never for longer than the cache lets a message pass.
        let margin = SKEW.min(self.aws.cache_time);
        let fails = |connection: &Connection, since: Millis| {
            let (from, to) = (since.minus(margin), delivery.enqueued_at.plus(margin));
            matches!(&connection.role, Role::Consumer(it) if !it.may_have_taken(&delivery.attributes, from, to))
        };
        if !fails(cached, delivery.enqueued_at) {
            return Ok(false);
        }
        // The filter may have been widened since it was cached. And the archiver's copy of a message
        // enters the queue later than it was published, which only its record shows.
        let key = RecordKey {
            workspace: queue.workspace.clone(),
            message_id: delivery.message_id,
        };
        let ledger = self.aws.ledger();
        let (item, reading) = futures::try_join!(
            self.aws.item(keys::connection(queue.consumer.as_str())),
            ledger.read(&key, None, self.clock.now())
        )?;
        let (Some(item), Some(record)) = (item, reading.record) else {
            return Ok(false);
        };
        // A later record belongs to a resend after a restore, which may have lost the filter too.
        let accepted_at = record.first_attempt_at();
        Ok(accepted_at <= delivery.enqueued_at.plus(SKEW) && fails(&item.need_json("doc")?, accepted_at))
    }
}
