//! Removes the push attempts of an erased story. An endpoint's answer may quote the message.

use storybus_protocol::id::{ConnectionId, ConnectionKind};
use storybus_protocol::push::{PushAttempt, PushResult};

use super::attempts::{LogMemo, bucket_memos, erasure_mark, ring_memos};
use crate::Bus;
use crate::domain::kill_notice::is_kill_notice_id;
use crate::ports::eraser::ErasureScope;
use crate::ports::{Memo, StoreError};

/// Each may have a thousand memos.
const CONSUMERS_PER_STEP: usize = 5;

impl Bus {
    /// Cleans the logs of the consumers after `after`, and returns the last one if there may be
    /// more. First it marks the story, so that pushers do not log attempts that are still running.
    pub(crate) async fn erase_push_attempts(
        &self,
        scope: &ErasureScope,
        after: Option<&ConnectionId>,
    ) -> Result<Option<ConnectionId>, StoreError> {
        let workspace = &scope.story.workspace;
        let of_story = Memo::erasure_mark(workspace, &scope.story.digest);
        let expires_at = of_story.expires_at(self.ports.clock.now());
        let ids = scope.correlations.iter();
        let marks = ids.map(|id| Memo::erasure_mark(workspace, id.as_bytes()));
        let marks = Memo::keys(&Vec::from_iter(marks.chain([of_story])));
        if after.is_none() {
            self.ports.memos.put(&marks, "true", expires_at).await?;
        }
        let consumers = self
            .ports
            .connections
            .list(
                Some(workspace),
                ConnectionKind::Consumer,
                after,
                CONSUMERS_PER_STEP,
            )
            .await?;
        for consumer in &consumers {
            // Each attempt is written to a ring, so a consumer without rings has no buckets.
            if self
                .erase_from_logs(scope, &marks, ring_memos(&consumer.id).collect())
                .await?
            {
                self.erase_from_logs(scope, &marks, bucket_memos(&consumer.id))
                    .await?;
            }
        }
        Ok(consumers.get(CONSUMERS_PER_STEP - 1).map(|last| last.id.clone()))
    }

    /// Returns whether any of these memos exists.
    async fn erase_from_logs(
        &self,
        scope: &ErasureScope,
        marks: &[String],
        logs: Vec<LogMemo>,
    ) -> Result<bool, StoreError> {
        let (memos, workspace) = (&self.ports.memos, &scope.story.workspace);
        let texts = memos.get(&Memo::keys(&logs)).await?;
        for (log, text) in logs.iter().zip(&texts) {
            let attempts: Vec<PushAttempt> = log.decode(text.as_deref()).unwrap_or_default();
            let mut kept = Vec::new();
            for attempt in &attempts {
                let is_erased = match erasure_mark(workspace, attempt) {
                    Some(mark) => marks.iter().any(|key| key == mark.key()),
                    None if attempt.test || is_kill_notice_id(attempt.message_id) => false,
                    None if attempt.answer.is_none() && attempt.result == PushResult::Delivered => false,
                    // Release 0.3 stored no story with an attempt.
                    None => {
                        let heads = self.ports.archive.find(workspace, attempt.message_id).await?;
                        heads
                            .iter()
                            .all(|head| scope.covers(&head.attributes, &head.about))
                    }
                };
                kept.extend((!is_erased).then(|| attempt.clone()));
            }
            if kept.len() < attempts.len() {
                log.put(&**memos, &kept, self.ports.clock.now()).await?;
            }
        }
        Ok(texts.iter().any(Option::is_some))
    }

    /// Overwrites the log of a deleted consumer, because no erasure would find it.
    pub(crate) async fn clear_push_attempts(&self, consumer: &ConnectionId) -> Result<(), StoreError> {
        for logs in [ring_memos(consumer).collect(), bucket_memos(consumer)] {
            let keys = Memo::keys(&logs);
            let texts = self.ports.memos.get(&keys).await?;
            let used: Vec<_> = keys
                .into_iter()
                .zip(texts)
                .filter_map(|(key, text)| text.map(|_| key))
                .collect();
            if used.is_empty() {
                break;
            }
            self.ports.memos.put(&used, "", self.ports.clock.now()).await?;
        }
        Ok(())
    }
}
