//! What a story has published that can make up for a [refusal](super::refused_snapshots).
//!
//! A story's head is its last *recorded* snapshot. If that publish was interrupted, consumers may never
//! get it, so it makes up for nothing.

use storybus_core::domain::archived::{Head, Order};
use storybus_core::domain::envelope::{is_archiving, read_story_type};
use storybus_core::domain::record::{Record, RecordKey, RecordState, Story, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::snapshots::unless_damaged;
use storybus_protocol::StoryType;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};

use crate::reader::Reader;

/// How many of a story's newest messages are searched for a producer's snapshot, and how many at a time.
const SEARCHED: usize = 1000;
const PAGE: usize = 50;

/// Whether a head counts as published while its attempt may still be at work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InFlightHead {
    /// For an answer or an alert, so that an ordinary publish raises no warning.
    Trust,
    /// For a refusal that is to be forgotten, because the attempt may still fail.
    Ignore,
}

/// Who published a snapshot, and when the bus accepted it.
pub(super) struct SnapshotAcceptance {
    pub(super) producer: ConnectionId,
    pub(super) at: Millis,
}

impl From<Record> for SnapshotAcceptance {
    fn from(record: Record) -> Self {
        Self {
            producer: record.producer,
            at: record.recorded_at,
        }
    }
}

/// What the bus still knows of a story's last published snapshot.
#[derive(Default)]
pub(super) struct LastPublished {
    pub(super) acceptance: Option<SnapshotAcceptance>,
    pub(super) story_type: Option<StoryType>,
}

impl Reader {
    pub(super) async fn last_published(
        &self,
        key: &StoryKey,
        story: &Story,
        in_flight: InFlightHead,
    ) -> Result<LastPublished, StoreError> {
        let of_head = |acceptance| LastPublished {
            acceptance,
            story_type: story.state.known_type(),
        };
        let record = self.ledger_record(&key.workspace, story.head).await?;
        let is_trusted = |record: &Record| {
            let is_in_flight = record.in_flight(self.ports().clock.now(), self.settings().window);
            record.state == RecordState::Published || (is_in_flight && in_flight == InFlightHead::Trust)
        };
        if record.as_ref().is_some_and(is_trusted) {
            return Ok(of_head(record.map(SnapshotAcceptance::from)));
        }
        // The record has expired, or its function has ended between the publication and the mark.
        let publications = self.ports().archive.find(&key.workspace, story.head).await?;
        if let Some(head) = publications.first() {
            return Ok(of_head(Some(acceptance(record, head))));
        }
        Ok(match unless_damaged(self.ports().snapshots.get(key).await)? {
            Some(snapshot) => {
                let record = self
                    .ledger_record(&key.workspace, snapshot.head.message_id)
                    .await?;
                LastPublished {
                    acceptance: Some(acceptance(record, &snapshot.head)),
                    story_type: read_story_type(&snapshot.body),
                }
            }
            // Everything has expired, and nothing suggests an interruption.
            None if record.is_none() => of_head(None),
            None => LastPublished::default(),
        })
    }

    /// Whether the bus has accepted a snapshot of the story from the refused producer after the refusal.
    /// An archiving does not count after a refused takedown, because it takes no story down.
    pub(super) async fn has_published(
        &self,
        key: &StoryKey,
        refused: &RefusedSnapshot,
        since: Millis,
    ) -> Result<bool, StoreError> {
        let since = since.max(refused.at);
        let mut before = None;
        for _ in 0..SEARCHED / PAGE {
            let query = HeadQuery::Story(key.digest, None, Order::NewestFirst, before);
            let heads = self.ports().archive.heads(&key.workspace, query, PAGE).await?;
            for head in &heads {
                if head.published_at < since {
                    return Ok(false);
                }
                if head.attributes.is_snapshot() && head.attributes.producer_id == refused.producer_id {
                    let record = self.ledger_record(&key.workspace, head.message_id).await?;
                    if acceptance(record, head).at <= refused.at {
                        return Ok(false);
                    }
                    let snapshot = match refused.takedown() {
                        Some(_) => {
                            unless_damaged(self.ports().archive.get(&key.workspace, &head.position).await)?
                        }
                        None => return Ok(true),
                    };
                    if snapshot.is_some_and(|it| !is_archiving(&it.body)) {
                        return Ok(true);
                    }
                }
            }
            before = heads.get(PAGE - 1).map(|head| head.position.clone());
            if before.is_none() {
                break;
            }
        }
        Ok(false)
    }

    async fn ledger_record(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
    ) -> Result<Option<Record>, StoreError> {
        let key = RecordKey {
            workspace: workspace.clone(),
            message_id,
        };
        let reading = self.ports().ledger.read(&key, None, self.ports().clock.now());
        Ok(reading.await?.record)
    }
}

/// Prefers the record, whose time is that of the request, as the time of a refusal is.
fn acceptance(record: Option<Record>, publication: &Head) -> SnapshotAcceptance {
    match record {
        Some(record) => record.into(),
        None => SnapshotAcceptance {
            producer: publication.attributes.producer_id.clone(),
            at: publication.published_at,
        },
    }
}
