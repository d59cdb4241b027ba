//! Stores the idempotency record of each message and the state of each story in DynamoDB.
//!
//! The names in capitals are steps of the publish protocol; [`Ledger`] describes them. For a
//! message that is not a story's snapshot, each step is one conditional write of its record. For a
//! snapshot, RECORD, CLAIM, SUPERSEDE and REMOVE also check or change the story, so each is one
//! transaction.
//!
//! When a condition fails, DynamoDB returns the existing item. Its tokens show whether our own
//! earlier try wrote it, so a retry after a lost response is not mistaken for a concurrent publish.

pub(crate) mod record;
pub(crate) mod story;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use aws_sdk_dynamodb::operation::transact_get_items::TransactGetItemsError;
use aws_sdk_dynamodb::types::{Get, TransactGetItem};
use storybus_core::domain::record::{Record, RecordKey, RecordState, Story, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::{
    GiveBack, Marking, NewClaim, NewRecord, Reading, Recorded, Removal, Supersession, Written,
};
use storybus_core::ports::{Ledger, StoreError};

use crate::Aws;
use crate::dynamodb::item::{Item, unreadable};
use crate::dynamodb::keys;
use crate::dynamodb::writes::{Action, Check, Committed, client_token, of_reasons};
use crate::ports::takedowns;

/// [`Ledger`] on DynamoDB.
#[derive(Clone)]
pub struct DynamoLedger {
    aws: Aws,
    /// The millisecond in which this process last created a story, and that story's number within
    /// the millisecond. See [`place`](Self::place).
    begun: Arc<Mutex<(Millis, u32)>>,
}

impl Aws {
    /// Creates the [`Ledger`] port.
    #[must_use]
    pub fn ledger(&self) -> DynamoLedger {
        DynamoLedger {
            aws: self.clone(),
            begun: Arc::default(),
        }
    }
}

impl DynamoLedger {
    fn table(&self) -> &str {
        &self.aws.config.table
    }

    async fn write_one(&self, action: Action) -> Result<Committed, StoreError> {
        self.aws.write_one(self.table(), action).await
    }

    /// Runs one transaction, with an idempotency token derived from `parts`. They must identify the
    /// write: pass the step's name and its attempt and version tokens, which are never reused.
    async fn write_together(&self, parts: &[&[u8]], actions: Vec<Action>) -> Result<Committed, StoreError> {
        let token = client_token(self.table(), parts);
        self.aws.write_together(self.table(), token, actions).await
    }

    /// Reads an item with a strongly consistent read.
    async fn get(&self, key: Item) -> Result<Option<Item>, StoreError> {
        self.aws
            .caller
            .read(|| async {
                let request = self
                    .aws
                    .dynamodb
                    .get_item()
                    .table_name(self.table())
                    .set_key(Some(key.clone()))
                    .consistent_read(true);
                Ok(request.send().await?.item)
            })
            .await
    }

    /// Reads two items atomically, with `TransactGetItems`.
    async fn get_both(&self, one: Item, other: Item) -> Result<[Option<Item>; 2], StoreError> {
        let gets = [one, other]
            .into_iter()
            .map(|key| {
                let get = Get::builder().table_name(self.table()).set_key(Some(key)).build();
                get.map(|get| TransactGetItem::builder().get(get).build())
                    .map_err(unreadable)
            })
            .collect::<Result<Vec<_>, _>>()?;
        let found = self
            .aws
            .caller
            .read(|| async {
                let request = self
                    .aws
                    .dynamodb
                    .transact_get_items()
                    .set_transact_items(Some(gets.clone()));
                match request.send().await {
                    Ok(found) => Ok(found.responses.unwrap_or_default()),
                    Err(error) => Err(match error.as_service_error() {
                        Some(TransactGetItemsError::TransactionCanceledException(cancelled)) => {
                            of_reasons(cancelled.cancellation_reasons())
                        }
                        _ => error.into(),
                    }),
                }
            })
            .await?;
        let items = found.into_iter().map(|response| response.item);
        let items: Vec<Option<HashMap<_, _>>> = items.collect();
        items
            .try_into()
            .map_err(|_| unreadable("a transaction of two reads did not give two"))
    }

    /// Numbers the stories that this process creates within one millisecond, so that the list of
    /// stories keeps their order.
    fn place(&self, begun_at: Millis) -> u32 {
        let mut begun = self.begun.lock().unwrap_or_else(PoisonError::into_inner);
        *begun = if begun.0 == begun_at {
            (begun_at, (begun.1 + 1).min(keys::LAST_PLACE))
        } else {
            (begun_at, 0)
        };
        begun.1
    }
}

#[async_trait]
impl Ledger for DynamoLedger {
    async fn read(
        &self,
        key: &RecordKey,
        story: Option<&StoryKey>,
        now: Millis,
    ) -> Result<Reading, StoreError> {
        let Some(story) = story else {
            let item = self.get(keys::record(key)).await?;
            return Ok(Reading {
                record: record::live(item.as_ref(), now)?,
                ..Reading::default()
            });
        };
        let [record, story] = self.get_both(keys::record(key), keys::story(story)).await?;
        let record = record::live(record.as_ref(), now)?;
        let story = story.as_ref().map(story::read).transpose()?;
        let decided = record
            .as_ref()
            .is_some_and(|record| record.state != RecordState::Recorded);
        let head = match &story {
            // Read the record of the story's head (its latest accepted snapshot) only if it
            // matters. If the message itself is already published or superseded, it does not, so
            // this read takes only one request for a duplicate.
            Some(story) if story.head != key.message_id && !decided => {
                let head = RecordKey {
                    message_id: story.head,
                    ..key.clone()
                };
                let item = self.get(keys::record(&head)).await?;
                record::live(item.as_ref(), now)?
            }
            _ => None,
        };
        Ok(Reading { record, story, head })
    }

    async fn read_story(
        &self,
        _: &RecordKey,
        story: &StoryKey,
        _: Millis,
    ) -> Result<Option<Story>, StoreError> {
        self.get(keys::story(story))
            .await?
            .as_ref()
            .map(story::read)
            .transpose()
    }

    async fn records(&self, messages: &[RecordKey], now: Millis) -> Result<Vec<Option<Record>>, StoreError> {
        let wanted = Vec::from_iter(messages.iter().map(keys::record));
        let items = self.aws.item_for_each(wanted).await?;
        items
            .iter()
            .map(|item| record::live(item.as_ref(), now))
            .collect()
    }

    async fn record(&self, new: &NewRecord) -> Result<Recorded, StoreError> {
        let record = record::put(&new.key, &new.record, new.now);
        let committed = match &new.story {
            None => self.write_one(record).await?,
            Some(moved) => {
                let place = match moved.read {
                    Some(_) => 0,
                    None => self.place(new.now),
                };
                let mut actions = vec![record, story::moved(moved, new.key.message_id, new.now, place)?];
                // A transaction may not name an item twice. If the head is this message, the first
                // action already checks its record.
                if let Some((_, head)) = moved.read.filter(|(_, head)| *head != new.key.message_id) {
                    let head = RecordKey {
                        message_id: head,
                        ..new.key.clone()
                    };
                    actions.push(record::unblocked(&head, new.now, new.window));
                }
                let opening = new.opens_takedown();
                actions.extend(opening.map(|it| takedowns::open(&moved.key, moved.version, it)));
                let number = place.to_be_bytes();
                let parts: [&[u8]; 4] = [b"RECORD", &new.record.attempt.0, &moved.version.0, &number];
                self.write_together(&parts, actions).await?
            }
        };
        let Committed::Refused { checks, .. } = committed else {
            return Ok(Recorded::Done);
        };
        if let Some(known) = record::live(checks.first().and_then(Check::item), new.now)? {
            return Ok(if known.attempt == new.record.attempt {
                Recorded::Done
            } else {
                Recorded::Known(known)
            });
        }
        let own = new.story.as_ref().is_some_and(|moved| {
            let story = checks.get(1).and_then(Check::item);
            story.is_some_and(|item| story::is_version(item, moved.version))
        });
        Ok(if own { Recorded::Done } else { Recorded::StoryMoved })
    }

    async fn claim(&self, claim: &NewClaim) -> Result<Written, StoreError> {
        let record = record::claim(claim);
        let committed = match &claim.story {
            None => self.write_one(record).await?,
            Some((story, version)) => {
                let parts: [&[u8]; 4] = [b"CLAIM", &claim.attempt.0, &claim.read.0, &version.0];
                let actions = vec![record, story::unchanged(story, *version)];
                self.write_together(&parts, actions).await?
            }
        };
        written(&committed, |record| {
            Ok(record::live(record, claim.now)?.is_some_and(|record| record.attempt == claim.attempt))
        })
    }

    async fn supersede(&self, supersession: &Supersession) -> Result<Written, StoreError> {
        let (story, read) = &supersession.story;
        let now = supersession.now.0.to_be_bytes();
        let name = keys::record_name(&supersession.key);
        let parts: [&[u8]; 6] = [
            b"SUPERSEDE",
            name.as_bytes(),
            &supersession.read.0,
            &read.0,
            &supersession.version.0,
            &now,
        ];
        let actions = vec![
            record::supersede(supersession),
            story::renew(story, *read, supersession.version),
        ];
        let committed = self.write_together(&parts, actions).await?;
        written(&committed, |record| {
            Ok(record::live(record, supersession.now)?.is_some_and(|record| {
                record.attempt == supersession.read && record.state == RecordState::Superseded
            }))
        })
    }

    async fn remove(&self, removal: &Removal) -> Result<Written, StoreError> {
        let record = record::remove(removal);
        let committed = match &removal.story {
            None => self.write_one(record).await?,
            Some(back) => {
                let now = removal.now.0.to_be_bytes();
                let put_back = back.story.as_ref().map_or([0; 16], |story| story.version.0);
                let name = keys::record_name(&removal.key);
                let parts: [&[u8]; 6] = [
                    b"REMOVE",
                    name.as_bytes(),
                    &removal.attempt.0,
                    &back.version.0,
                    &put_back,
                    &now,
                ];
                self.write_together(&parts, vec![record, story::put_back(back)?])
                    .await?
            }
        };
        Ok(match committed {
            Committed::Done => Written::Done,
            // The record is gone, and an earlier try of this call may have arrived. Only this
            // attempt may delete its record, so that try succeeded and its response was lost.
            Committed::Refused {
                checks,
                earlier: true,
            } if checks.first() == Some(&Check::Failed(None)) => Written::Done,
            Committed::Refused { .. } => Written::Lost,
        })
    }

    async fn give_back(&self, give_back: &GiveBack) -> Result<Written, StoreError> {
        let committed = self.write_one(record::give_back(give_back)).await?;
        written(&committed, |record| {
            let record = record::live(record, give_back.now)?;
            Ok(record.is_some_and(|record| record.attempt == give_back.new_attempt))
        })
    }

    async fn mark(&self, marking: &Marking) -> Result<Written, StoreError> {
        // MARK leaves `attempt` unchanged, so a retry passes the condition and writes the same
        // values. A failed condition therefore never comes from our own write.
        let committed = self.write_one(record::mark(marking)).await?;
        written(&committed, |_| Ok(false))
    }
}

/// Converts the result of a conditional write. A failed condition still counts as `Done` if
/// `is_ours` sees from the existing record that an earlier try of this write succeeded.
fn written(
    committed: &Committed,
    is_ours: impl FnOnce(Option<&Item>) -> Result<bool, StoreError>,
) -> Result<Written, StoreError> {
    let done = match committed {
        Committed::Done => true,
        Committed::Refused { checks, .. } => is_ours(checks.first().and_then(Check::item))?,
    };
    Ok(if done { Written::Done } else { Written::Lost })
}
