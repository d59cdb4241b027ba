//! Publication.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::message::{About, Attributes, Publication};
use storybus_core::domain::record::{RecordState, Story, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::{NewRecord, Recorded};
use storybus_core::ports::topic::{DEDUPLICATION, PublishError, PublishTransaction};
use storybus_core::ports::{StoreError, Topic};
use storybus_protocol::id::{CorrelationId, MessageId};

use crate::error::Failure;
use crate::inner::Inner;
use crate::ports::ledger::{steps, story};
use crate::registry::Route;
use crate::rows;
use crate::write::log::change::{Change, Message};
use crate::write::writer::State;

/// [`Topic`] on SQLite: the message and its place in every queue are one decision, which also checks the claim.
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
        let publication = detached(publication.clone());
        // What has not begun by then never does. What has begun ends: a decision waits for nobody.
        let latest = self.inner.clock.now().plus(timeout);
        let published = self
            .inner
            .writer
            .admit(move |state| publish(state, publication, latest))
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
        self.inner
            .recent_stories
            .get((self.inner.registry.number(&story.workspace)?, story.digest))
    }

    async fn record_and_publish(
        &self,
        mut new: NewRecord,
        publication: Publication,
    ) -> Result<Recorded, StoreError> {
        new.record.state = RecordState::Published;
        new.record.published_at = Some(new.now);
        let publication = detached(publication);
        let workspace = self.inner.number(&publication.workspace).await?;
        let encoded = story::EncodedMove::of(&new)?;
        // The writer needs only the encoded state.
        let recent = new.story.as_mut().zip(encoded.as_ref()).map(|(moved, encoded)| {
            let story = Story {
                state: std::mem::take(&mut moved.state),
                head: publication.message_id,
                version: moved.version,
            };
            ((workspace, moved.key.digest), story, encoded.state.len())
        });
        // A takedown must also work while the disk is too full for publishes.
        let needs_room = !is_kill_notice(&publication.attributes);
        let decision = move |state: &mut State| {
            let Some(routes) = state.registry().routes(&publication.workspace) else {
                return Ok(Err("no such workspace"));
            };
            if state.now() >= publication.claim.until {
                return Ok(Err("the publication came too late"));
            }
            if let Some(story) = publication.event_story()
                && steps::is_erased(state, (workspace, story))?
            {
                return Ok(Ok(Recorded::StoryMoved));
            }
            let publish = |state: &mut State| Some(deliver(state, workspace, publication, &routes));
            steps::record(state, workspace, new, encoded, publish).map(Ok)
        };
        let recorded = self.inner.writer.decision(needs_room, decision, |_| {}).await?;
        if let (Ok(Recorded::Done), Some((key, story, bytes))) = (&recorded, recent) {
            self.inner.recent_stories.insert(key, story, bytes);
        }
        recorded.map_err(|reason| StoreError::Unavailable {
            reason: reason.to_owned(),
        })
    }
}

/// The body stays in memory until it is applied, and must not keep the buffer of its request from other requests.
fn detached(mut publication: Publication) -> Publication {
    publication.body = Bytes::copy_from_slice(&publication.body);
    publication
}

/// Publishes, or says why not.
fn publish(
    state: &mut State,
    publication: Publication,
    latest: Millis,
) -> Result<Result<(), &'static str>, Failure> {
    let (now, claim) = (state.now(), &publication.claim);
    let Some(routes) = state.registry().routes(&publication.workspace) else {
        return Ok(Err("no such workspace"));
    };
    let workspace = state
        .registry()
        .number(&publication.workspace)
        .unwrap_or_default();
    let key = (workspace, *publication.message_id.as_bytes());
    let record = steps::live_record(state, key)?;
    let Some(mut row) = record.filter(|row| row.is_held_by(claim.attempt) && now < claim.until) else {
        return Ok(Err("the claim is lost or over"));
    };
    if now > latest {
        return Ok(Err("the publication came too late"));
    }
    if row.topic_at.is_none_or(|at| now >= at.plus(DEDUPLICATION)) {
        row.topic_at = Some(deliver(state, workspace, publication, &routes));
        steps::put_record(state, key, row);
    }
    Ok(Ok(()))
}

/// Logs the message once, with the queues whose filters match. Returns its time.
fn deliver(state: &mut State, workspace: i64, publication: Publication, routes: &[Route]) -> Millis {
    let ids = (publication.message_id, publication.correlation_id);
    let content = (publication.attributes, publication.about, publication.body);
    log_message(state, workspace, ids, content, routes);
    state.now()
}

/// Adds a message to the archive, and to the queues of those routes whose filters match. Returns its place.
pub(crate) fn log_message(
    state: &mut State,
    workspace: i64,
    (message_id, correlation_id): (MessageId, CorrelationId),
    (attributes, about, body): (Attributes, About, Bytes),
    routes: &[Route],
) -> i64 {
    let (seq, group) = (state.status().next_position(), *correlation_id.as_bytes());
    let matching = routes.iter().filter(|route| route.filter.matches(&attributes));
    let queues: Vec<i64> = matching.map(|route| route.queue).collect();
    for queue in &queues {
        if let Some(window) = state.windows().get_mut(queue) {
            window.arrive(seq, group);
        }
        state.stir(*queue);
    }
    state.registry().note_arrival(&queues, state.now());
    let head = Head {
        position: rows::position(seq),
        message_id,
        published_at: state.now(),
        attributes,
        about,
    };
    state.change(Change::Published(Arc::new(Message {
        workspace,
        seq,
        archived: Archived { head, body },
        group,
        queues,
    })));
    seq
}
