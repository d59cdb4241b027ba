//! Stores the consumers' dead letters in DynamoDB, and implements [`DeadLetters`].
//!
//! An SQS FIFO queue cannot be browsed, so [`Mover`] moves each message from SQS's dead-letter
//! queue into the table. A rejection writes its dead letter directly. In both cases, the same
//! transaction writes a second item (`DIED#<consumer>`), keyed by the SQS message id. The
//! transaction fails if that item exists, so one SQS message becomes at most one dead letter.
//!
//! A letter's *position* is its sort key. It consists of the time at which the message left the
//! consumer's queue (13 digits, in milliseconds), SQS's sequence number, and a short hash of the
//! SQS message id. So letters are listed in the order in which they left the queue, and by sequence
//! number within a millisecond. For a message that SQS moved, the time is decoded from the sequence
//! number. If that gives no plausible time, the position has the time at which the letter was
//! stored.
//!
//! `dead_at` is the time at which the letter was stored. For a message that SQS moved, it is later
//! than the time in the position. A redrive of all letters up to a given time compares `dead_at`,
//! so it never takes a letter that the operator could not see yet. Since letters are not sorted by
//! `dead_at`, a reader must not stop at the first letter that is too new.
//!
//! While a redrive job holds a letter, the letter has no `expires_at`, so that it cannot expire
//! before the job has delivered it.

mod deferred;
mod item;
mod mover;
mod take;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_dynamodb::types::Select;
use storybus_core::domain::archived::Position;
use storybus_core::domain::dead_letter::{Cause, DeadLetter};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::Turn;
use storybus_core::domain::message::About;
use storybus_core::domain::open_takedown::TakedownDelivery;
use storybus_core::domain::record::{Token, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ops::takedowns::note_dead_takedown;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::dead_letters::{DeadLetterLimits, DeadLetterPage, Wanted};
use storybus_core::ports::eraser::ErasureScope;
use storybus_core::ports::{Clock, DeadLetters, StoreError};
use storybus_protocol::id::{ConnectionId, JobId, MessageId, WorkspaceId};

use crate::Aws;
use crate::call::Failed;
use crate::dynamodb::item::{Attributes as _, Item, key, n, s};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::{Action, client_token};
pub(crate) use item::Letter;
pub use mover::{Moved, Mover};

/// The attribute for the receive count at which a message was rejected. It is in the item
/// `DIED#<consumer>`, which records that an SQS message has become a dead letter.
const REJECTED_AT_RECEIVE: &str = "rejected_at_receive";
/// The value of [`REJECTED_AT_RECEIVE`] for a message that reached its maximum receive count. A
/// rejection with an expired receipt handle succeeds, as a retry, if the handle's count is at least
/// the stored one. No real handle reaches this value.
const NEVER_REJECTED: u32 = u32::MAX;

/// The time limit for counting dead letters. DynamoDB reads every whole item to count it, and one
/// partition delivers only about 12 MB a second.
const COUNTING_TIME: Duration = Duration::from_secs(2);

/// [`DeadLetters`] on DynamoDB.
#[derive(Clone)]
pub struct DynamoDeadLetters {
    aws: Aws,
    clock: Arc<dyn Clock>,
}

impl Aws {
    /// Creates the [`DeadLetters`] port.
    #[must_use]
    pub fn dead_letters(&self, clock: Arc<dyn Clock>) -> DynamoDeadLetters {
        DynamoDeadLetters {
            aws: self.clone(),
            clock,
        }
    }
}

/// A page of a consumer's dead letters. `next` is the sort key after which the next page begins.
struct Page {
    items: Vec<Item>,
    next: Option<String>,
}

impl DynamoDeadLetters {
    fn table(&self) -> &str {
        &self.aws.config().table
    }

    /// Stores a dead letter, unless this SQS message has already become one, or was erased.
    pub(crate) async fn put(&self, queue: &QueueKey, letter: &Letter) -> Result<(), StoreError> {
        let now = self.clock.now();
        // Do not use a cache here. If it missed an erasure that has already gone through the dead
        // letters, nothing would erase this letter.
        let erasures = self.aws.recent_erasures(&queue.workspace).await?;
        if erasures.cover(&self.aws, letter.into(), now).await? {
            return Ok(());
        }
        self.reopen_takedown(queue, letter).await?;
        let mut mark = keys::died(&queue.consumer, &letter.sqs_message_id);
        mark.insert("expires_at".to_owned(), n(item::kept_until(now)));
        let rejected_at = match letter.cause {
            Cause::Rejected(_) => letter.receive_count,
            Cause::MaxReceives => NEVER_REJECTED,
        };
        mark.insert(REJECTED_AT_RECEIVE.to_owned(), n(rejected_at));
        // The idempotency token covers the cause too, because DynamoDB refuses a token that is
        // reused with different parameters.
        let cause = serde_json::to_vec(&letter.cause).map_err(crate::dynamodb::item::unreadable)?;
        let token = client_token(
            self.table(),
            &[
                queue.consumer.as_str().as_bytes(),
                letter.sqs_message_id.as_bytes(),
                &now.0.to_be_bytes(),
                &letter.receive_count.to_be_bytes(),
                &cause,
            ],
        );
        let actions = vec![
            Action::put(mark).when("attribute_not_exists(pk)"),
            Action::put(letter.item(queue, now)?),
        ];
        // A failed condition means that the letter was stored earlier, which counts as success.
        self.aws
            .write_together(self.table(), token, actions)
            .await
            .map(|_| ())
    }

    /// Tells the round of takedowns of a dead kill. Any other message needs no call for this.
    async fn reopen_takedown(&self, queue: &QueueKey, letter: &Letter) -> Result<(), StoreError> {
        let delivery = TakedownDelivery {
            message_id: letter.message_id,
            redelivery: letter.redelivery.clone(),
            after: letter.enqueued_at,
            by: self.clock.now(),
        };
        let unique = format!("{}/{}", letter.sqs_message_id, self.clock.now().0);
        let (stories, takedowns) = (self.aws.stories(), self.aws.takedowns());
        let message = (&letter.attributes, &letter.body[..]);
        note_dead_takedown(
            (&stories, &takedowns),
            queue,
            message,
            delivery,
            Token(story_digest(&unique)),
        )
        .await
    }

    /// Whether a message of a consumer's queue has become a dead letter, even if it was redriven
    /// since.
    pub(crate) async fn has_died(
        &self,
        consumer: &ConnectionId,
        sqs_message_id: &str,
    ) -> Result<bool, StoreError> {
        let mark = self.aws.item(keys::died(consumer, sqs_message_id)).await?;
        Ok(mark.is_some())
    }

    /// Returns the receive count at which a message was rejected, or `None` if it has not become a
    /// dead letter. One that ran out of receives gives [`NEVER_REJECTED`]. Release 0.7.0 did not
    /// store the count. Its items give 0, so that any rejection of that message counts as a retry.
    pub(crate) async fn rejected_at_receive(
        &self,
        consumer: &ConnectionId,
        sqs_message_id: &str,
    ) -> Result<Option<u32>, StoreError> {
        let mark = self.aws.item(keys::died(consumer, sqs_message_id)).await?;
        Ok(mark.map(|mark| mark.number(REJECTED_AT_RECEIVE).unwrap_or(0)))
    }

    /// Counts a consumer's dead letters. The flag is `true` if the time ran out before all were
    /// counted.
    pub(crate) async fn count(&self, consumer: &ConnectionId) -> Result<(u64, bool), StoreError> {
        let deadline = self.clock.now().plus(COUNTING_TIME);
        let (pk, now) = (keys::dead_letters(consumer), self.now_seconds());
        let (mut count, mut start) = (0, None);
        loop {
            let page = self
                .aws
                .caller
                .read(|| async {
                    let query = self.aws.dynamodb.query().table_name(self.table());
                    query
                        .consistent_read(true)
                        .select(Select::Count)
                        .key_condition_expression("pk = :pk")
                        .filter_expression("attribute_not_exists(expires_at) OR expires_at > :now")
                        .expression_attribute_values(":pk", s(&pk))
                        .expression_attribute_values(":now", n(now))
                        .set_exclusive_start_key(start.clone())
                        .send()
                        .await
                        .map_err(Failed::from)
                })
                .await?;
            count += u64::try_from(page.count()).unwrap_or(0);
            match page.last_evaluated_key {
                Some(_) if self.clock.now() >= deadline => return Ok((count, true)),
                Some(last) => start = Some(last),
                None => return Ok((count, false)),
            }
        }
    }

    /// Returns the dead letters of a message, each with its consumer. This reads an eventually
    /// consistent index, so letters of the last second may be missing.
    pub(crate) async fn of_message(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
    ) -> Result<Vec<(ConnectionId, DeadLetter)>, StoreError> {
        let list = keys::dead_letters_of_message(workspace, message_id);
        let (mut found, mut start) = (Vec::new(), None);
        loop {
            let page = self
                .aws
                .caller
                .read(|| async {
                    let query = self.aws.dynamodb.query().table_name(self.table());
                    query
                        .index_name("by_list")
                        .key_condition_expression("list_pk = :list")
                        .expression_attribute_values(":list", s(&list))
                        .set_exclusive_start_key(start.clone())
                        .send()
                        .await
                        .map_err(Failed::from)
                })
                .await?;
            for known in page.items.unwrap_or_default() {
                let (pk, sk) = (known.need_text("pk")?, known.need_text("sk")?);
                let consumer = pk.strip_prefix("DEAD#").and_then(|id| id.parse().ok());
                let consumer: ConnectionId =
                    consumer.ok_or_else(|| crate::dynamodb::item::unreadable("pk"))?;
                if let Some(letter) = self.get(&key(pk, sk)).await? {
                    found.push((consumer, letter));
                }
            }
            match page.last_evaluated_key {
                Some(last) => start = Some(last),
                None => return Ok(found),
            }
        }
    }

    async fn get(&self, key: &Item) -> Result<Option<DeadLetter>, StoreError> {
        let item = self
            .aws
            .caller
            .read(|| async {
                let get = self.aws.dynamodb.get_item().table_name(self.table());
                let get = get.set_key(Some(key.clone())).consistent_read(true);
                Ok(get.send().await.map_err(Failed::from)?.item)
            })
            .await?;
        let item = item.filter(|item| !item::is_over(item, self.now_seconds()));
        item.as_ref().map(item::letter).transpose()
    }

    /// Reads one page of a consumer's dead letters after a position, and leaves out expired ones.
    async fn page(&self, consumer: &ConnectionId, after: Option<&str>) -> Result<Page, StoreError> {
        let pk = keys::dead_letters(consumer);
        let answer = self
            .aws
            .caller
            .read(|| async {
                let query = self
                    .aws
                    .dynamodb
                    .query()
                    .table_name(self.table())
                    .consistent_read(true);
                let query = query.expression_attribute_values(":pk", s(&pk));
                let query = match after {
                    Some(after) => query
                        .key_condition_expression("pk = :pk AND sk > :after")
                        .expression_attribute_values(":after", s(after)),
                    None => query.key_condition_expression("pk = :pk"),
                };
                query.send().await.map_err(Failed::from)
            })
            .await?;
        let now = self.now_seconds();
        let next = answer.last_evaluated_key.as_ref();
        Ok(Page {
            next: next
                .map(|key| key.need_text("sk").map(str::to_owned))
                .transpose()?,
            items: answer
                .items
                .unwrap_or_default()
                .into_iter()
                .filter(|item| !item::is_over(item, now))
                .collect(),
        })
    }

    fn now_seconds(&self) -> i64 {
        self.clock.now().0.div_euclid(1000)
    }
}

#[async_trait]
impl DeadLetters for DynamoDeadLetters {
    async fn list(
        &self,
        queue: &QueueKey,
        message: Option<MessageId>,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<(Vec<DeadLetter>, bool), StoreError> {
        let mut batch = DeadLetterPage::new(limits);
        if let Some(message) = message {
            let found = self.of_message(&queue.workspace, message).await?;
            let found = found
                .into_iter()
                .filter(|(consumer, _)| *consumer == queue.consumer);
            let letters = found.map(|(_, letter)| letter);
            let mut behind: Vec<_> = letters
                .filter(|letter| after.is_none_or(|after| letter.position.0 > after.0))
                .collect();
            behind.sort_by(|one, other| one.position.0.cmp(&other.position.0));
            let more = !behind.into_iter().all(|letter| batch.add(letter));
            return Ok((batch.letters, more));
        }
        let mut after = after.map(|position| position.0.clone());
        loop {
            let page = self.page(&queue.consumer, after.as_deref()).await?;
            for letter in item::sound_letters(&page.items) {
                if !batch.add(letter) {
                    return Ok((batch.letters, true));
                }
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok((batch.letters, false)),
            }
        }
    }

    async fn last_times(&self, queue: &QueueKey, limit: usize) -> Result<Vec<Millis>, StoreError> {
        let all = Range::of(keys::dead_letters(&queue.consumer));
        let last = self.aws.range(all.backwards(None::<String>).limit(limit)).await?;
        let kept = last
            .iter()
            .filter(|item| !item::is_over(item, self.now_seconds()));
        // Prefer `dead_at` to the time in the position, so that the alarm for new dead letters
        // treats a letter that was stored late as new. Use the position only if `dead_at` is
        // damaged.
        let by_position = |item: &Item| item.text("sk")?.split_once('-')?.0.parse().ok();
        Ok(kept
            .filter_map(|item| item.number("dead_at").or_else(|| by_position(item)).map(Millis))
            .collect())
    }

    async fn take(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        wanted: Wanted,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<Option<Vec<DeadLetter>>, StoreError> {
        self.take_for(queue, turn, wanted, after, limits).await
    }

    async fn delete(
        &self,
        queue: &QueueKey,
        positions: &[Position],
        audit: Option<&AuditEntry>,
    ) -> Result<Vec<Position>, StoreError> {
        if let Some(entry) = audit {
            crate::ports::audit::write_with(&self.aws, Vec::new(), entry).await?;
        }
        self.delete_free(queue, positions).await
    }

    async fn remove(&self, queue: &QueueKey, job: &JobId, positions: &[Position]) -> Result<(), StoreError> {
        self.remove_of(queue, job, positions).await
    }

    async fn release(&self, queue: &QueueKey, job: &JobId) -> Result<(), StoreError> {
        self.release_of(queue, job).await
    }

    fn is_position(&self, position: &Position) -> bool {
        item::is_position(&position.0)
    }
}

/// Reads the next page of a consumer's dead letters, and deletes those that belong to the erased
/// story, even if a job holds them. Returns the page's last position, or `None` at the end.
pub(crate) async fn erase(
    aws: &Aws,
    consumer: &ConnectionId,
    scope: &ErasureScope,
    after: Option<String>,
) -> Result<Option<String>, StoreError> {
    let (pk, mut last) = (keys::dead_letters(consumer), None);
    for item in aws
        .range(Range::of(&pk).after(after).limit(200).one_page())
        .await?
    {
        let position = item.need_text("sk")?.to_owned();
        // Delete a damaged letter too: it may belong to the story, and it can never be delivered.
        let is_covered = item::letter(&item).ok().is_none_or(|letter| {
            scope.covers(
                &letter.attributes,
                &About::of_message(&letter.body, &letter.attributes),
            )
        });
        if is_covered {
            aws.write_one(&aws.config.table, Action::delete(key(&pk, &position)))
                .await?;
        }
        last = Some(position);
    }
    Ok(last)
}

/// Deletes the dead letters of a deleted consumer, and its rejections that have not become dead
/// letters yet.
pub(crate) async fn remove_all(aws: &Aws, consumer: &ConnectionId) -> Result<(), StoreError> {
    for pk in [keys::dead_letters(consumer), keys::deferred_rejections(consumer)] {
        while aws.delete_page(&aws.config.table, &pk).await? {}
    }
    Ok(())
}

/// Converts a stored number of epoch milliseconds to a time.
fn millis(number: i64) -> Millis {
    Millis(number)
}
