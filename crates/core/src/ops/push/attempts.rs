//! The log of a consumer's attempts, in a fixed number of memos.
//!
//! Two rings have the latest deliveries and the latest failures. The attempts at a message that has
//! failed are also in one of [`BUCKETS`] lists, so that they outlast those of other messages.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};
use storybus_protocol::push::{PushAttempt, PushResult};
use storybus_protocol::rights::{Action, ReadQueue, ViewQueue};

use super::endpoint::FinishedAttempt;
use super::memos::WaitingMessage;
use super::url_key::hide_url_key;
use crate::bus::Bus;
use crate::domain::archived::Archived;
use crate::domain::delivery::QueueKey;
use crate::domain::kill_notice::is_kill_notice_id;
use crate::domain::record::story_digest;
use crate::domain::refusal::Refusal;
use crate::domain::webhook::Reply;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::{Memo, StoreError};

/// How long an attempt is kept at most.
pub const ATTEMPTS_KEPT_FOR: Duration = Duration::from_secs(3 * 24 * 3600);
/// The length of each ring.
const RING: u64 = 50;
const BUCKETS: u16 = 1024;
const IN_BUCKET: usize = 10;

/// Where the rings of a consumer are written next.
#[derive(Default)]
pub(super) struct RingPlaces([AtomicU64; 2]);

/// One place of the log.
pub(super) type LogMemo = Memo<Vec<PushAttempt>>;

fn ring_memo(consumer: &ConnectionId, is_failure: bool, place: u64) -> LogMemo {
    let ring = if is_failure { "failed" } else { "delivered" };
    Memo::push_log(consumer, ring, place % RING)
}

fn bucket_memo(consumer: &ConnectionId, message: MessageId) -> LogMemo {
    let hash = (message.as_bytes().iter()).fold(0_u16, |hash, byte| {
        hash.wrapping_mul(31).wrapping_add((*byte).into())
    });
    Memo::push_log(consumer, "message", (hash % BUCKETS).into())
}

pub(super) fn ring_memos(consumer: &ConnectionId) -> impl Iterator<Item = LogMemo> {
    (0..RING).flat_map(|place| [true, false].map(|ring| ring_memo(consumer, ring, place)))
}

pub(super) fn bucket_memos(consumer: &ConnectionId) -> Vec<LogMemo> {
    (0..BUCKETS)
        .map(|bucket| Memo::push_log(consumer, "message", bucket.into()))
        .collect()
}

/// The mark that would erase this attempt. Attempts at a kill notice stay.
pub(super) fn erasure_mark(workspace: &WorkspaceId, attempt: &PushAttempt) -> Option<Memo<bool>> {
    let correlation = attempt
        .correlation_id
        .filter(|_| !is_kill_notice_id(attempt.message_id))?;
    let id = attempt
        .story_id
        .as_deref()
        .map_or(*correlation.as_bytes(), story_digest);
    Some(Memo::erasure_mark(workspace, &id))
}

pub(super) fn logged(attempt: &FinishedAttempt, url: &str) -> PushAttempt {
    let took = u64::try_from(attempt.began.until(attempt.ended).as_millis()).unwrap_or(u64::MAX);
    let mut entry = PushAttempt::new(
        attempt.began,
        took,
        attempt.message_id,
        attempt.reply.outcome().into(),
    );
    match &attempt.reply {
        Reply::Answered { status, body, .. } => {
            entry.status = Some(*status);
            // The answer to a kill notice may quote the erased story.
            let is_kept = !body.is_empty() && !is_kill_notice_id(attempt.message_id);
            entry.answer = is_kept.then(|| hide_url_key(body, url));
        }
        Reply::Silent(why) => entry.error = Some(why.clone()),
    }
    entry
}

impl RingPlaces {
    /// Pushers that do not know of each other begin at different places.
    pub(super) fn new(bus: &Bus) -> Self {
        let mut first = [0];
        bus.ports.random.fill(&mut first);
        Self([0; 2].map(|_| AtomicU64::new(first[0].into())))
    }

    /// Adds an attempt to the log. `has_failed` says whether its message may ever have failed.
    pub(super) async fn log(&self, bus: &Bus, queue: &QueueKey, entry: &PushAttempt, has_failed: bool) {
        let QueueKey { workspace, consumer } = queue;
        let is_failure = entry.result != PushResult::Delivered;
        let place = self.0[usize::from(is_failure)].fetch_add(1, Ordering::Relaxed);
        let ring = bus.put_attempts(
            workspace,
            ring_memo(consumer, is_failure, place),
            vec![entry.clone()],
        );
        futures::join!(ring, async {
            if has_failed {
                let memo = bucket_memo(consumer, entry.message_id);
                let earlier = memo.get(&*bus.ports.memos).await.ok().flatten();
                let mut entries: Vec<PushAttempt> = earlier.unwrap_or_default();
                entries.insert(0, entry.clone());
                entries.truncate(IN_BUCKET);
                bus.put_attempts(workspace, memo, entries).await;
            }
        });
    }
}

impl Bus {
    /// Writes a log without the answers of erased stories. It checks again after the write, because an
    /// erasure may have marked the story and read this log in between.
    async fn put_attempts(&self, workspace: &WorkspaceId, memo: LogMemo, mut attempts: Vec<PushAttempt>) {
        self.drop_erased_answers(workspace, &mut attempts).await;
        self.put_push_memo_unless_slow(&memo, &attempts).await;
        if self.drop_erased_answers(workspace, &mut attempts).await {
            self.put_push_memo(&memo, &attempts).await;
        }
    }

    /// Returns whether it dropped any. If the marks cannot be read, it drops all answers.
    async fn drop_erased_answers(&self, workspace: &WorkspaceId, attempts: &mut [PushAttempt]) -> bool {
        let (mut marks, mut has_dropped) = (HashMap::new(), false);
        for attempt in attempts.iter_mut().filter(|attempt| attempt.answer.is_some()) {
            let Some(mark) = erasure_mark(workspace, attempt) else {
                continue;
            };
            let is_erased = match marks.get(mark.key()) {
                Some(known) => *known,
                None => !matches!(mark.get(&*self.ports.memos).await, Ok(None)),
            };
            marks.insert(mark.key().to_owned(), is_erased);
            if is_erased {
                (attempt.answer, has_dropped) = (None, true);
            }
        }
        has_dropped
    }

    async fn read_attempts(
        &self,
        queue: &QueueKey,
        message: Option<MessageId>,
        has_endpoint: bool,
    ) -> Result<Vec<PushAttempt>, StoreError> {
        let consumer = &queue.consumer;
        // The oldest message is the one that an operator looks for, however many have failed since.
        let named = match message {
            Some(message) => Some(message),
            None => (self.ports.queue_control.oldest(queue).await?).map(|oldest| oldest.message_id),
        };
        let memos: Vec<_> = ring_memos(consumer)
            .chain(named.map(|message| bucket_memo(consumer, message)))
            .collect();
        let logs = Memo::get_all(&memos, &*self.ports.memos).await?;
        let since = self.ports.clock.now().minus(ATTEMPTS_KEPT_FOR);
        let mut attempts: Vec<PushAttempt> = Vec::new();
        for (index, log) in (0..).zip(logs) {
            let only = if index < 2 * RING { message } else { named };
            let entries = log.into_iter().flatten();
            attempts.extend(
                entries.filter(|entry| entry.at > since && only.is_none_or(|id| entry.message_id == id)),
            );
        }
        attempts.sort_by_key(|entry| std::cmp::Reverse((entry.at, entry.message_id)));
        attempts.dedup();

        let mut seen = HashSet::new();
        let newest = attempts.iter_mut().filter(|entry| seen.insert(entry.message_id));
        let failed: Vec<_> = newest
            .filter(|entry| has_endpoint && entry.result != PushResult::Delivered)
            .collect();
        let ids: Vec<_> = failed.iter().map(|entry| entry.message_id).collect();
        for (entry, waiting) in failed.into_iter().zip(self.waiting_messages(queue, &ids).await?) {
            entry.waiting = waiting.is_some();
        }
        Ok(attempts)
    }

    /// The first of these messages whose push has failed, and which is still in the queue.
    pub async fn first_failed_push(
        &self,
        queue: &QueueKey,
        messages: &[MessageId],
    ) -> Result<Option<MessageId>, StoreError> {
        let waiting = self.waiting_messages(queue, messages).await?;
        let mut failed = messages.iter().zip(waiting);
        // The copy of a job has gone to the end of the queue.
        let first = failed.find(|(_, waiting)| waiting.as_ref().is_some_and(|it| it.redelivery.is_none()));
        Ok(first.map(|(id, _)| *id))
    }

    /// For each of these messages, its failures if it is still in the queue.
    pub async fn waiting_messages(
        &self,
        queue: &QueueKey,
        messages: &[MessageId],
    ) -> Result<Vec<Option<WaitingMessage>>, StoreError> {
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let memos: Vec<_> = messages
            .iter()
            .map(|id| Memo::failed_push(&queue.consumer, *id))
            .collect();
        let stored = Memo::get_all(&memos, &*self.ports.memos).await?;
        if stored.iter().all(Option::is_none) {
            return Ok(stored);
        }
        let counts = self.ports.queues.live_counts(queue).await?;
        // A purge leaves the memos behind.
        let may_be_there = |one: &WaitingMessage| {
            counts.visible + counts.in_flight > 0 && counts.oldest_at <= one.enqueued_at
        };
        Ok(stored.into_iter().map(|one| one.filter(may_be_there)).collect())
    }
}

impl<R> QueueHandle<R> {
    async fn stored_attempts(&self, message: Option<MessageId>) -> Result<Vec<PushAttempt>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let url = self.consumer.push().map(|push| push.url.clone());
        let queue = &self.key;
        let attempts = bus.read_attempts(queue, message, url.is_some()).await;
        let mut attempts = attempts.map_err(|e| refused_by_store("push_attempt_list", &e))?;
        // Release 0.3 stored answers with the key, and without a correlation id.
        for attempt in attempts
            .iter_mut()
            .filter(|attempt| attempt.correlation_id.is_none())
        {
            if let (Some(answer), Some(url)) = (&mut attempt.answer, &url) {
                *answer = hide_url_key(answer, url);
            }
        }
        Ok(attempts)
    }
}

impl QueueHandle<ViewQueue> {
    /// The latest attempts to push to the consumer, or those at one message. The newest is first. An answer can
    /// quote a message, so a viewer gets none.
    pub async fn push_attempt_list(&self, message: Option<MessageId>) -> Result<Vec<PushAttempt>, Refusal> {
        let mut attempts = self.stored_attempts(message).await?;
        if !self.caller.may(Action::ReadQueue, self.key.workspace.as_str()) {
            attempts.iter_mut().for_each(|attempt| attempt.answer = None);
        }
        Ok(attempts)
    }
}

impl QueueHandle<ReadQueue> {
    /// Reads a message that the bus has tried to push to this consumer, if it still has it.
    pub async fn pushed_message(&self, message: MessageId) -> Result<Option<Archived>, Refusal> {
        let (bus, attempts) = (&self.caller.bus, self.stored_attempts(Some(message)).await?);
        if attempts.is_empty() {
            return Ok(None);
        }
        let archived = bus.message_find(&self.workspace.id, message).await?;
        // A story's last snapshot may outlive the archive.
        let (None, Some(story)) = (&archived, attempts.iter().find_map(|it| it.story_id.as_ref())) else {
            return Ok(archived);
        };
        let last = bus.snapshot(&self.workspace, story).await.ok();
        Ok(last.filter(|last| last.head.message_id == message))
    }
}
