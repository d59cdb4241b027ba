//! The snapshots with which a consumer must end, so that it shows a story as the producer has left it.
//!
//! That is the newest one that its filter passes. If that one only archives the story, a kill or a spike before it
//! counts too, because archiving takes no story down.

use std::time::Duration;

use storybus_protocol::StoryType;
use storybus_protocol::id::MessageId;

use crate::bus::Bus;
use crate::domain::archived::{Archived, Head, Order};
use crate::domain::connection::{Connection, Role};
use crate::domain::envelope::{is_takedown, read_story_type};
use crate::domain::kill_notice::is_kill_notice;
use crate::domain::record::StoryKey;
use crate::ports::StoreError;
use crate::ports::archive::HeadQuery;

/// How many messages of a story are listed at a time.
const HEADS_AT_ONCE: usize = 20;

/// The end of a story, for one consumer.
#[derive(Debug, Default)]
pub(super) struct NewestSnapshots {
    /// The story's last stored snapshot, whatever the filter.
    pub(super) last: Option<Head>,
    /// The newest snapshot, if it archives the story.
    pub(super) archiving: Option<Archived>,
    /// The newest snapshot that does not.
    pub(super) content: Option<Archived>,
    /// Whether a snapshot was met that is neither an archiving nor a takedown. No takedown before it counts.
    has_met_live: bool,
}

impl NewestSnapshots {
    /// What the consumer must get, in this order.
    pub(super) fn needed(self) -> Vec<Archived> {
        let is_hidden = self.archiving.is_some();
        let content = self.content.filter(|it| !is_hidden || is_takedown(&it.body));
        content.into_iter().chain(self.archiving).collect()
    }

    /// Whether a snapshot may count, so that its body must be read.
    fn wants(&self, consumer: &Connection, head: &Head) -> bool {
        passes(consumer, head) || (!self.has_met_live && has_got(consumer, head))
    }

    fn add(&mut self, consumer: &Connection, snapshot: Archived) {
        let (story_type, passes) = (read_story_type(&snapshot.body), passes(consumer, &snapshot.head));
        match story_type {
            Some(StoryType::Archived) if passes && self.archiving.is_none() => {
                self.archiving = Some(snapshot)
            }
            Some(StoryType::Archived) => {}
            // A narrowed filter must not bring back a story whose kill the consumer has had.
            story_type if passes || story_type.is_some_and(StoryType::is_takedown) => {
                self.content = Some(snapshot)
            }
            _ => self.has_met_live = true,
        }
    }
}

/// The kill of an erased story has no text, and must follow whatever a job has delivered of that story.
fn passes(consumer: &Connection, head: &Head) -> bool {
    is_kill_notice(&head.attributes)
        || matches!(&consumer.role, Role::Consumer(role) if role.filter.matches(&head.attributes))
}

/// Whether the filter of its time has passed a message.
fn has_got(consumer: &Connection, head: &Head) -> bool {
    let Role::Consumer(role) = &consumer.role else {
        return false;
    };
    consumer.created_at <= head.published_at
        && role.took(&head.attributes, head.published_at, Duration::ZERO) == Some(true)
}

impl Bus {
    /// Reads a story from its end, and no further back than the snapshot `until`.
    pub(super) async fn newest_snapshots(
        &self,
        consumer: &Connection,
        story: &StoryKey,
        until: Option<MessageId>,
    ) -> Result<NewestSnapshots, StoreError> {
        // The last snapshot may outlive the archive, or expire before it.
        let last = self.ports.snapshots.get(story).await?;
        let mut found = NewestSnapshots {
            last: last.as_ref().map(|last| last.head.clone()),
            ..NewestSnapshots::default()
        };
        let last_id = found.last.as_ref().map(|last| last.message_id);
        if let Some(last) = last.filter(|last| found.wants(consumer, &last.head)) {
            found.add(consumer, last);
        }
        if found.content.is_some() || (until.is_some() && until == last_id) {
            return Ok(found);
        }
        let (archive, mut before) = (&self.ports.archive, None);
        loop {
            let query = HeadQuery::Story(story.digest, None, Order::NewestFirst, before);
            let heads = archive.heads(&story.workspace, query, HEADS_AT_ONCE).await?;
            before = heads.get(HEADS_AT_ONCE - 1).map(|head| head.position.clone());
            for head in heads.into_iter().filter(|head| head.attributes.is_snapshot()) {
                if Some(head.message_id) != last_id
                    && found.wants(consumer, &head)
                    && let Some(snapshot) = archive.get(&story.workspace, &head.position).await?
                {
                    found.add(consumer, snapshot);
                }
                let is_over = found.content.is_some() || Some(head.message_id) == until;
                found.last.get_or_insert(head);
                if is_over {
                    return Ok(found);
                }
            }
            if before.is_none() {
                return Ok(found);
            }
        }
    }
}
