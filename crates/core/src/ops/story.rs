//! One STORY: its present snapshot, its reset and its owner. Its erasure is a [job](super::jobs).

use std::collections::{BTreeSet, HashMap};

use serde_json::json;
use storybus_protocol::admin::HandoverMembers;
use storybus_protocol::id::{ConnectionId, ConnectionKind, MessageId, WorkspaceId};
use storybus_protocol::rights::{EraseStory, ReadStory, RepairStory};
use storybus_protocol::{StoryType, rule};
use storybus_som::story::StoryState;

use super::admin::{MAX_ATTEMPTS, limits, overtaken, refused_by_registry};
use super::{Caller, refused_by_store};
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head};
use crate::domain::connection::{Role, Workspace};
use crate::domain::envelope::read_story_type;
use crate::domain::job::Work;
use crate::domain::kill_notice::is_kill_notice;
use crate::domain::record::{Story, StoryKey, story_digest};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::rights::{Principal, WorkspaceHandle};
use crate::ports::StoreError;
use crate::ports::audit::AuditEntry;
use crate::ports::ledger::Written;
use crate::ports::stories::NamedStory;

pub(super) const READS_AT_ONCE: usize = 50;

/// `404 story.not_found`.
pub fn story_not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::STORY_NOT_FOUND,
        "nothing is known of such a story in this workspace",
    )
}

/// `404 story.not_found`. It does not tell whether the story exists.
pub(crate) fn snapshot_not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::STORY_NOT_FOUND,
        "the bus keeps no snapshot of such a story that this client may read",
    )
}

/// `409 story.erased`.
pub(crate) fn erased() -> Refusal {
    Refusal::policy(
        RefusalKind::Conflict,
        rule::STORY_ERASED,
        "an admin has erased this story; the bus takes no snapshot with its story_id until an admin resets it",
    )
}

/// The producer that a handover names.
pub fn new_owner(members: &HandoverMembers) -> Result<&str, Refusal> {
    let missing = || Refusal::of(RefusalKind::Invalid, vec![limits::missing("/producer_id")]);
    members.producer_id.as_deref().ok_or_else(missing)
}

/// The key of a story in the stores.
pub fn story_key(workspace: &Workspace, story_id: &str) -> StoryKey {
    StoryKey {
        workspace: workspace.id.clone(),
        digest: story_digest(story_id),
    }
}

impl Bus {
    /// The last published snapshot of a story, for a consumer whose filter passes it or a producer that
    /// may publish snapshots.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`, also for every other client.
    pub async fn snapshot_for(&self, caller: &Caller, story_id: &str) -> Result<Archived, Refusal> {
        let snapshot = self.snapshot(&caller.workspace, story_id).await?;
        let attributes = &snapshot.head.attributes;
        let may_read = match &caller.connection.role {
            Role::Consumer(consumer) => consumer.filter.matches(attributes),
            Role::Producer(producer) => {
                let mut grants = producer.message_types.iter();
                grants.any(|grant| grant.matches(&attributes.message_type))
            }
            Role::Operator(_) => false,
        };
        may_read.then_some(snapshot).ok_or_else(snapshot_not_found)
    }

    /// The last published snapshot of a story. An erased story has none to read.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`.
    pub async fn snapshot(&self, workspace: &Workspace, story_id: &str) -> Result<Archived, Refusal> {
        let found = self.ports.snapshots.get(&story_key(workspace, story_id)).await;
        found
            .map_err(|e| refused_by_store("snapshot", &e))?
            .filter(|snapshot| !is_kill_notice(&snapshot.head.attributes))
            .filter(|snapshot| self.keeps_snapshot(workspace, snapshot))
            .ok_or_else(snapshot_not_found)
    }

    /// Whether a stored snapshot is served.
    pub fn keeps_snapshot(&self, workspace: &Workspace, snapshot: &Archived) -> bool {
        self.keeps_snapshot_of_type(workspace, &snapshot.head, None)
            || self.keeps_snapshot_of_type(workspace, &snapshot.head, read_story_type(&snapshot.body))
    }

    /// Whether a snapshot of this age would be served if it had this `story_type`.
    pub fn keeps_snapshot_of_type(
        &self,
        workspace: &Workspace,
        head: &Head,
        story_type: Option<StoryType>,
    ) -> bool {
        let retention = workspace.snapshot_retention(self.ports.archive.retention(), story_type);
        self.ports.capabilities.serves_all_stored
            || self.ports.clock.now() < head.published_at.plus(retention)
    }

    /// Whether the archive has all messages from this time on, as far as the bus knows.
    /// Ask after reading them, because the sweeper may delete some meanwhile.
    pub async fn archive_reaches(
        &self,
        workspace: &WorkspaceId,
        time: Option<Millis>,
    ) -> Result<bool, StoreError> {
        let archive = &self.ports.archive;
        if time.is_none_or(|time| time.plus(archive.retention()) <= self.ports.clock.now()) {
            return Ok(false);
        }
        let deleted_until = archive.deleted_until(workspace).await?;
        let lost_until = self
            .ports
            .workspaces
            .get(workspace)
            .await?
            .and_then(|it| it.lost_until());
        Ok(time > deleted_until.max(lost_until))
    }

    /// A story, unless it was erased.
    pub async fn story_find(&self, key: &StoryKey) -> Result<Option<NamedStory>, Refusal> {
        let found = self.story_stored(key).await?;
        Ok(found.filter(|named| !named.story.state.is_erased()))
    }

    /// The last recorded snapshot of each of these stories that the ledger has. It may not be published.
    pub(crate) async fn story_heads(
        &self,
        workspace: &WorkspaceId,
        stories: BTreeSet<[u8; 16]>,
    ) -> Result<HashMap<[u8; 16], MessageId>, StoreError> {
        let key = |digest| StoryKey {
            workspace: workspace.clone(),
            digest,
        };
        let (keys, mut heads) = (Vec::from_iter(stories.into_iter().map(key)), HashMap::new());
        for keys in keys.chunks(READS_AT_ONCE) {
            let found = keys.iter().zip(self.ports.stories.heads(keys).await?);
            heads.extend(found.filter_map(|(key, head)| Some((key.digest, head?))));
        }
        Ok(heads)
    }

    /// A story, or its tombstone.
    pub async fn story_stored(&self, key: &StoryKey) -> Result<Option<NamedStory>, Refusal> {
        let found = self.ports.stories.get(key).await;
        found.map_err(|e| refused_by_store("stories.get", &e))
    }

    /// Writes what `change` makes of the story's state.
    async fn story_change(
        &self,
        key: &StoryKey,
        mut entry: AuditEntry,
        change: impl Fn(StoryState, &mut AuditEntry) -> Result<StoryState, Refusal>,
    ) -> Result<(), Refusal> {
        for _ in 0..MAX_ATTEMPTS {
            let read = self.story_stored(key).await?.ok_or_else(story_not_found)?.story;
            let changed = Story {
                state: change(read.state, &mut entry)?,
                head: read.head,
                version: self.fresh_token(),
            };
            let stories = &self.ports.stories;
            match stories.replace(key, read.version, &changed, Some(&entry)).await {
                Ok(Written::Done) => return Ok(()),
                Ok(Written::Lost) => {}
                Err(error) => return Err(refused_by_registry("stories.replace", &error)),
            }
        }
        Err(overtaken())
    }
}

impl WorkspaceHandle<RepairStory> {
    /// Makes the bus take the story's next snapshot as a first one. The present snapshot and the owner
    /// stay. The reset of an erased story frees its id, and needs the right to erase. The refusals of
    /// other producers than the owner no longer mark the story.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`; for an erased story `403 operator.not_registered`,
    /// or `409 story.erased` until the erasure is done.
    pub async fn story_reset(&self, story_id: &str) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let key = story_key(&self.workspace, story_id);
        let running = bus.jobs_running(&key.workspace).await?;
        if (running.iter()).any(|job| matches!(&job.work, Work::Erasure(of) if of.story_id == story_id)) {
            return Err(Refusal::policy(
                RefusalKind::Conflict,
                rule::STORY_ERASED,
                "this story is being erased; reset it when that job is done",
            ));
        }
        let details = json!({"story_id": story_id});
        let entry = bus.audit_entry(actor, "story.reset", vec![self.id().to_string()], details);
        bus.story_change(&key, entry, |state, entry| {
            if state.is_erased() {
                return self.with(EraseStory).map(|_| state.reset());
            }
            entry.previous = Some(json!({"sequence_number": state.sequence_number()}));
            Ok(state.reset())
        })
        .await?;
        let dismissed = bus.end_refusals_of_strangers(&key).await;
        dismissed.map_err(|e| refused_by_store("story_reset", &e))
    }

    /// Ends the marks and alerts for the story's refusals until now. The story itself does not change.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`.
    pub async fn story_dismiss_refusals(&self, story_id: &str) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let key = story_key(&self.workspace, story_id);
        bus.story_stored(&key).await?.ok_or_else(story_not_found)?;
        let details = json!({"story_id": story_id});
        let entry = bus.audit_entry(
            actor,
            "story.dismiss_refusals",
            vec![self.id().to_string()],
            details,
        );
        let failed = |error| refused_by_registry("story_dismiss_refusals", &error);
        // The audit comes first, so that no alert ends without a record of who ended it.
        bus.ports.audit.append(&entry).await.map_err(failed)?;
        bus.dismiss_refusals(&key).await.map_err(failed)
    }

    /// Makes a producer the owner of a story.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`; `404` for the producer or the story; `409 story.erased`.
    pub async fn story_hand_over(
        &self,
        story_id: &str,
        members: &HandoverMembers,
    ) -> Result<ConnectionId, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let producer = new_owner(members)?;
        let key = story_key(&self.workspace, story_id);
        let owner = bus
            .connection_find(Some(self.id()), ConnectionKind::Producer, producer)
            .await?
            .id;
        let details = json!({"story_id": story_id, "owner": owner});
        let entry = bus.audit_entry(actor, "story.handover", vec![self.id().to_string()], details);
        bus.story_change(&key, entry, |state, entry| {
            if state.is_erased() {
                return Err(erased());
            }
            entry.previous = Some(json!({"owner": state.owner()}));
            Ok(state.with_owner(owner.clone()))
        })
        .await?;
        Ok(owner)
    }
}

impl WorkspaceHandle<ReadStory> {
    /// Reads a story's last snapshot.
    pub async fn snapshot(&self, story_id: &str) -> Result<Archived, Refusal> {
        self.caller.bus.snapshot(&self.workspace, story_id).await
    }
}
