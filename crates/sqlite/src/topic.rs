//! Publication.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::message::Publication;
use storybus_core::domain::record::{RecordState, Story, StoryKey, Token};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::{NewRecord, Recorded};
use storybus_core::ports::topic::{DEDUPLICATION, PublishError, PublishTransaction};
use storybus_core::ports::{StoreError, Topic};

use crate::error::Failure;
use crate::inner::Inner;
use crate::ledger::{self, RECORDED};
use crate::queues::{Arrival, enqueue};
use crate::registry::Route;
use crate::rows::{self, Rows as _};
use crate::snapshots;
use crate::writer::Tx;

/// [`Topic`] on SQLite: the message and its place in every queue are one transaction, which also checks the claim.
#[derive(Clone)]
pub struct SqliteTopic {
    inner: Arc<Inner>,
}

impl SqliteTopic {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

#[async_trait]
impl Topic for SqliteTopic {
    async fn publish(&self, publication: &Publication, timeout: Duration) -> Result<(), PublishError> {
        let publication = publication.clone();
        // What has not begun by then never does. What has begun ends: a transaction waits for nobody.
        let latest = self.inner.clock.now().plus(timeout);
        let published = self
            .inner
            .writer
            .grow(move |tx| publish(tx, &publication, latest))
            .await;
        match published {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(PublishError::Refused {
                reason: reason.to_owned(),
                retryable: false,
            }),
            Err(StoreError::Unavailable { reason }) => Err(PublishError::Refused {
                reason,
                retryable: true,
            }),
            Err(error @ StoreError::QueueGone { .. }) => Err(PublishError::Refused {
                reason: error.to_string(),
                retryable: true,
            }),
            Err(StoreError::Internal { reason }) => Err(PublishError::Refused {
                reason,
                retryable: false,
            }),
            Err(StoreError::Unknown { reason }) => Err(PublishError::Unknown { reason }),
        }
    }

    fn transaction(&self) -> Option<&dyn PublishTransaction> {
        Some(self)
    }
}

#[async_trait]
impl PublishTransaction for SqliteTopic {
    fn guess(&self, story: &StoryKey) -> Option<Story> {
        self.inner.recent_stories.get(story)
    }

    async fn record_and_publish(
        &self,
        mut new: NewRecord,
        publication: Publication,
    ) -> Result<Recorded, StoreError> {
        new.record.state = RecordState::Published;
        new.record.published_at = Some(new.now);
        let state = ledger::encoded_state(&new)?;
        let state_bytes = state.as_ref().map_or(0, Vec::len);
        let (head, moved) = (new.key.message_id, new.story.clone());
        let command = move |tx: &mut Tx<'_>| {
            let Some(routes) = tx.registry().routes(&publication.workspace) else {
                return Ok(Err("no such workspace"));
            };
            if tx.now() >= publication.claim.until {
                return Ok(Err("the publication came too late"));
            }
            let publish = |tx: &mut Tx<'_>| deliver(tx, &publication, &routes).map(|()| Some(tx.now()));
            ledger::record(tx, &new, state.as_deref(), publish).map(Ok)
        };
        let recorded = self.inner.writer.grow(command).await?;
        if let (Ok(Recorded::Done), Some(moved)) = (&recorded, moved) {
            let story = Story {
                state: moved.state,
                head,
                version: moved.version,
            };
            self.inner.recent_stories.insert(moved.key, story, state_bytes);
        }
        recorded.map_err(|reason| StoreError::Unavailable {
            reason: reason.to_owned(),
        })
    }
}

/// Publishes, or says why not.
fn publish(
    tx: &mut Tx<'_>,
    publication: &Publication,
    latest: Millis,
) -> Result<Result<(), &'static str>, Failure> {
    let now = tx.now();
    let Some(routes) = tx.registry().routes(&publication.workspace) else {
        return Ok(Err("no such workspace"));
    };
    let workspace = tx.number(&publication.workspace)?;
    let record = tx.find(
        "SELECT id, state, attempt, expires_at, topic_at FROM record WHERE workspace = ?1 AND message_id = ?2",
        (workspace, publication.message_id.as_bytes()),
        |row| {
            Ok(Right {
                record: row.get(0)?,
                state: row.get(1)?,
                attempt: Token(row.get(2)?),
                expires_at: rows::millis(row, 3)?,
                topic_at: row.get::<_, Option<i64>>(4)?.map(Millis),
            })
        },
    )?;
    let claim = &publication.claim;
    let Some(right) = record.filter(|right| {
        right.state == RECORDED
            && right.attempt == claim.attempt
            && now < right.expires_at
            && now < claim.until
    }) else {
        return Ok(Err("the claim is lost or over"));
    };
    if now > latest {
        return Ok(Err("the publication came too late"));
    }
    if right.topic_at.is_some_and(|at| now < at.plus(DEDUPLICATION)) {
        return Ok(Ok(()));
    }
    deliver(tx, publication, &routes)?;
    tx.execute(
        "UPDATE record SET topic_at = ?2 WHERE id = ?1",
        [right.record, now.0],
    )?;
    Ok(Ok(()))
}

/// Writes the message once, and a row for each consumer whose filter matches.
fn deliver(tx: &mut Tx<'_>, publication: &Publication, routes: &[Route]) -> Result<(), Failure> {
    let workspace = tx.number(&publication.workspace)?;
    let message = insert(tx, workspace, publication)?;
    for route in routes
        .iter()
        .filter(|route| route.filter.matches(&publication.attributes))
    {
        let arrival = Arrival {
            position: message,
            message,
            message_id: publication.message_id,
            group: &publication.correlation_id,
            redelivery: None,
        };
        enqueue(tx, route.queue, arrival)?;
    }
    Ok(())
}

/// What a record says of the right to publish its message.
struct Right {
    record: i64,
    state: i64,
    attempt: Token,
    expires_at: Millis,
    topic_at: Option<Millis>,
}

fn insert(tx: &mut Tx<'_>, workspace: i64, publication: &Publication) -> Result<i64, Failure> {
    let (attributes, about) = (&publication.attributes, &publication.about);
    let seq = tx.next_position()?;
    let (place, published) = ((workspace, seq), (publication.message_id, tx.now()));
    let mut statement = tx.prepare(rows::insert_message!("message"))?;
    rows::write_message(
        &mut statement,
        place,
        published,
        (attributes, about),
        &publication.body,
    )?;
    if let Some(story) = about.story.as_ref().filter(|_| attributes.is_snapshot()) {
        snapshots::point_to(tx, workspace, story, seq)?;
    }
    Ok(seq)
}
