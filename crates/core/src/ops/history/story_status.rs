//! A story's present status: what is open and who has it, and which stories of a list are in trouble.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::try_join_all;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::id::{CorrelationId, WorkspaceId};

use super::StoryDetail;
use super::held_snapshots::HeldSnapshot;
use super::story_index::{EditorialRestriction, OpenEntry};
use super::trace::{Audience, DeliveryState};
use crate::Bus;
use crate::domain::archived::{Archived, Head, Position};
use crate::domain::delivery::QueueKey;
use crate::domain::message::About;
use crate::domain::record::StoryKey;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::interruption::InterruptedHead;
use crate::ops::refused_by_store;
use crate::ops::story::story_key;
use crate::ports::archive::HeadQuery;
use crate::ports::dead_letters::DeadLetterLimits;

/// The most open events, and the most decisions, that are read for a page.
const MAX_SHOWN: usize = 50;
const STORIES_AT_ONCE: usize = 5;
/// What a list reads of each consumer's dead letters. A story's last snapshot is checked in any case.
const DEAD_LETTERS: DeadLetterLimits = DeadLetterLimits {
    letters: 20,
    bytes: 500_000,
};
/// A consumer counts as behind when the last snapshot has waited for so long.
const BEHIND_AFTER: Duration = Duration::from_secs(60);

/// A warning or a link that is still open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenEvent {
    /// Whether it is a skill's hold or a blocked link.
    pub is_hold: bool,
    /// Whether it is a hold that later decisions have cleared.
    pub is_cleared: bool,
    /// Absent if it has left the archive.
    pub message: Option<Archived>,
}

/// Why more may be open than the bus can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenEventsGap {
    /// Not all messages are read yet. The next call continues.
    StillReading,
    /// The story is older than the archive, or than a loss of messages.
    Expired,
    /// Too many were open at a time, or too many things were decided on.
    Overflow,
    /// The story has changed its correlation id.
    OtherCorrelation,
}

/// What holds for a story now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoryStatus {
    /// Whether the story is erased. Its last snapshot is the kill then.
    pub is_erased: bool,
    /// The refusal that marks it.
    pub refused: Option<RefusedSnapshot>,
    /// Its last snapshot, if the publish of that was interrupted.
    pub interrupted: Option<InterruptedHead>,
    /// Empty if the story has no snapshot.
    pub consumers: Vec<HeldSnapshot>,
    /// Uncleared holds first, then cleared ones, then the newest. Not for viewers.
    pub open: Vec<OpenEvent>,
    /// How many more are open.
    pub more_open: usize,
    /// The last `system.audit` about each asset, link and telling. Those that suppress or withhold come
    /// first, then the newest. Not for viewers.
    pub decisions: Vec<Archived>,
    /// How many more there are, or have left the archive.
    pub more_decisions: usize,
    /// Absent if the lists are certain.
    pub gap: Option<OpenEventsGap>,
}

/// Why a list marks a story.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoryTrouble {
    /// Its newest snapshot was refused.
    Refused,
    /// Its kill was refused, or another snapshot that would have ended it, and it is still live.
    KillRefused,
    /// The publish of its last snapshot was interrupted.
    Interrupted,
    /// Only a filter: the story has that mark, and one of a refusal.
    InterruptedAndRefused,
    /// It has a skill's hold or a blocked link that no decision has cleared. Not for viewers.
    Hold,
    /// The last decision about an asset, a link or a telling suppresses it. Not for viewers.
    Suppressed,
    /// Such a decision withholds it, and none suppresses. Not for viewers.
    Withheld,
    /// One of its messages is a dead letter.
    DeadLetter,
    /// Its last snapshot has waited in a queue for a minute.
    ConsumerBehind,
    /// The time was too short to find out.
    NotChecked,
    /// Its snapshot has a gate that is not approved, or an active compliance flag. Not for viewers. Only
    /// a list that reads the snapshots finds it.
    OpenGate,
}

impl StoryTrouble {
    /// Those that a list can be filtered by.
    pub const FILTERS: [Self; 10] = [
        Self::KillRefused,
        Self::Refused,
        Self::Interrupted,
        Self::InterruptedAndRefused,
        Self::Hold,
        Self::Suppressed,
        Self::Withheld,
        Self::OpenGate,
        Self::DeadLetter,
        Self::ConsumerBehind,
    ];

    /// Whether it is hidden from viewers, because it tells what messages contain.
    #[must_use]
    pub fn needs_reader(self) -> bool {
        matches!(
            self,
            Self::Hold | Self::Suppressed | Self::Withheld | Self::OpenGate
        )
    }

    /// Its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::KillRefused => "kill_refused",
            Self::Interrupted => "interrupted",
            Self::InterruptedAndRefused => "interrupted_and_refused",
            Self::Hold => "hold",
            Self::Suppressed => "suppressed",
            Self::Withheld => "withheld",
            Self::DeadLetter => "dead_letter",
            Self::ConsumerBehind => "consumer_behind",
            Self::NotChecked => "not_checked",
            Self::OpenGate => "open_gate",
        }
    }

    /// The filter with this name.
    #[must_use]
    pub fn filter_named(name: &str) -> Option<Self> {
        Self::FILTERS.into_iter().find(|mark| mark.name() == name)
    }

    fn of_refusal(refused: &RefusedSnapshot) -> Self {
        match refused.ending {
            Some(_) => Self::KillRefused,
            None => Self::Refused,
        }
    }
}

/// What the stories of one list share.
struct TroubleSearch {
    workspace: WorkspaceId,
    detail: StoryDetail,
    audience: Audience,
    /// Absent if the archive lags, because it may then insert messages before its end.
    archive_end: Option<Head>,
    /// Digests of stories, and the correlation ids of messages that name none.
    dead_lettered: HashSet<[u8; 16]>,
    deadline: Millis,
}

impl Bus {
    /// How long a page reads stories' messages. Each read of a remote archive takes some milliseconds.
    fn reading_time(&self) -> Duration {
        Duration::from_millis(if self.ports.capabilities.snapshots_lag {
            1500
        } else {
            120
        })
    }

    pub(crate) async fn story_status(
        &self,
        tenant: &str,
        detail: StoryDetail,
        story_id: &str,
    ) -> Result<StoryStatus, Refusal> {
        let refused = |e| refused_by_store("story_status", &e);
        let key = story_key(&self.tenant_get(tenant).await?, story_id);
        let (story, deadline) = (
            self.story_stored(&key).await?,
            self.ports.clock.now().plus(self.reading_time()),
        );
        let mut index = self
            .story_index(&key, story.as_ref(), None, deadline)
            .await
            .map_err(refused)?;
        if !index.is_complete {
            self.skip_to_newest(&mut index, &key, story.as_ref())
                .await
                .map_err(refused)?;
        }
        let refusals = self.refused_snapshots(&key.workspace, &[key.digest]).await;
        let mut status = StoryStatus {
            refused: refusals.map_err(refused)?.pop().flatten(),
            ..StoryStatus::default()
        };
        let mut is_archived_whole = true;
        if let Some(story) = &story {
            is_archived_whole = self
                .archive_reaches(&key.workspace, story.begun_at)
                .await
                .map_err(refused)?;
            status.is_erased = story.story.state.is_erased();
            status.interrupted = self
                .interrupted_head(&key, story.story.head)
                .await
                .map_err(refused)?;
            status.consumers = self
                .held_snapshots(
                    &key,
                    story,
                    &index,
                    status.interrupted.as_ref(),
                    is_archived_whole,
                )
                .await?;
        }
        if detail == StoryDetail::Metadata {
            return Ok(status);
        }
        let gaps = [
            (!index.is_complete, OpenEventsGap::StillReading),
            (!is_archived_whole, OpenEventsGap::Expired),
            (index.has_overflowed, OpenEventsGap::Overflow),
            (index.has_other_correlation, OpenEventsGap::OtherCorrelation),
        ];
        status.gap = gaps.into_iter().find_map(|(applies, gap)| applies.then_some(gap));
        let mut open: Vec<_> = index.open.into_values().collect();
        open.sort_unstable_by_key(OpenEntry::urgency);
        status.more_open = open.len().saturating_sub(MAX_SHOWN);
        let workspace = &key.workspace;
        let reads = open.into_iter().rev().take(MAX_SHOWN).map(|entry| async move {
            let message = self.ports.archive.get(workspace, &Position(entry.position)).await;
            message.map(|message| OpenEvent {
                is_hold: entry.is_hold,
                is_cleared: entry.is_hold && entry.uncleared.is_none(),
                message,
            })
        });
        status.open = try_join_all(reads).await.map_err(refused)?;
        let mut decisions: Vec<_> = index.decisions.into_values().collect();
        decisions.sort_unstable();
        let total = decisions.len();
        let reads = decisions
            .into_iter()
            .rev()
            .take(MAX_SHOWN)
            .map(|entry| async move { self.ports.archive.get(workspace, &Position(entry.position)).await });
        status.decisions = try_join_all(reads)
            .await
            .map_err(refused)?
            .into_iter()
            .flatten()
            .collect();
        status.more_decisions = total - status.decisions.len();
        Ok(status)
    }

    /// The troubles of each of these stories, by their digests.
    pub(crate) async fn story_troubles(
        &self,
        tenant: &str,
        detail: StoryDetail,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Vec<StoryTrouble>>, Refusal> {
        if stories.is_empty() {
            return Ok(Vec::new());
        }
        let workspace = self.tenant_get(tenant).await?.id;
        let began = self.ports.clock.now();
        let refusals = self.refused_snapshots(&workspace, stories).await;
        let refusals = refusals.map_err(|e| refused_by_store("story_troubles", &e))?;
        let audience = self.audience(workspace.clone()).await?;
        let mut archive_end = None;
        if !self.ports.capabilities.snapshots_lag {
            let newest = self
                .ports
                .archive
                .heads(&workspace, HeadQuery::Newest(None), 1)
                .await;
            archive_end = newest.map_err(|e| refused_by_store("story_troubles", &e))?.pop();
        }
        let search = TroubleSearch {
            archive_end,
            dead_lettered: self
                .dead_lettered_stories(&workspace, &audience, began.plus(self.reading_time() / 3))
                .await?,
            deadline: began.plus(self.reading_time()),
            workspace,
            detail,
            audience,
        };
        let mut troubles = Vec::new();
        for stories in stories.chunks(STORIES_AT_ONCE) {
            if !troubles.is_empty() && self.ports.clock.now() >= search.deadline {
                break;
            }
            troubles.extend(
                try_join_all(stories.iter().map(|digest| self.story_trouble(&search, *digest))).await?,
            );
        }
        for digest in &stories[troubles.len()..] {
            let dead = search
                .dead_lettered
                .contains(digest)
                .then_some(StoryTrouble::DeadLetter);
            troubles.push(dead.into_iter().chain([StoryTrouble::NotChecked]).collect());
        }
        for (troubles, refusal) in troubles.iter_mut().zip(refusals) {
            troubles.splice(..0, refusal.as_ref().map(StoryTrouble::of_refusal));
        }
        Ok(troubles)
    }

    async fn dead_lettered_stories(
        &self,
        workspace: &WorkspaceId,
        audience: &Audience,
        deadline: Millis,
    ) -> Result<HashSet<[u8; 16]>, Refusal> {
        let mut stories = HashSet::new();
        for client in &audience.consumers {
            let queue = QueueKey {
                workspace: workspace.clone(),
                consumer: client.id.clone(),
            };
            let listed = self
                .ports
                .dead_letters
                .list(&queue, None, None, DEAD_LETTERS)
                .await;
            for letter in listed.map_err(|e| refused_by_store("story_troubles", &e))?.0 {
                let story = About::of_message(&letter.body, &letter.attributes).story;
                stories.extend(story.or_else(|| correlation_bytes(&letter.attributes.correlation_id)));
            }
            if self.ports.clock.now() >= deadline {
                break;
            }
        }
        Ok(stories)
    }

    async fn story_trouble(
        &self,
        search: &TroubleSearch,
        digest: [u8; 16],
    ) -> Result<Vec<StoryTrouble>, Refusal> {
        let key = StoryKey {
            workspace: search.workspace.clone(),
            digest,
        };
        let Some(story) = self.story_find(&key).await? else {
            return Ok(vec![StoryTrouble::NotChecked]);
        };
        let index = self
            .story_index(&key, Some(&story), search.archive_end.as_ref(), search.deadline)
            .await;
        let index = index.map_err(|e| refused_by_store("story_troubles", &e))?;
        let ids = [
            Some(digest),
            correlation_bytes(story.story.state.correlation_id()),
        ];
        let mut is_dead = ids.iter().flatten().any(|id| search.dead_lettered.contains(id));
        let mut is_behind = false;
        if let Some((position, id)) = index.snapshots.last() {
            let is_old = index.last_snapshot_at.until(self.ports.clock.now()) >= BEHIND_AFTER;
            let traces = self
                .deliveries(&search.audience, *id, std::slice::from_ref(position), None)
                .await?;
            for delivery in traces.iter().flat_map(|trace| &trace.deliveries) {
                is_dead |= matches!(delivery.state, DeliveryState::DeadLettered(_));
                let is_replay = delivery
                    .redelivery
                    .as_ref()
                    .is_some_and(|mark| mark.starts_with("replay:"));
                is_behind |= is_old
                    && !is_replay
                    && matches!(delivery.state, DeliveryState::Waiting | DeliveryState::InFlight);
            }
        }
        let mut interrupted = None;
        if index
            .snapshots
            .last()
            .is_none_or(|(_, id)| *id != story.story.head)
        {
            let checked = self.interrupted_head(&key, story.story.head).await;
            interrupted = checked.map_err(|e| refused_by_store("story_troubles", &e))?;
        }
        let may_read = search.detail == StoryDetail::Content;
        let is_held = index.open.values().any(|entry| entry.uncleared.is_some());
        let restrictions = index.decisions.values().filter_map(|entry| entry.restriction);
        let restriction = restrictions.max().filter(|_| may_read);
        let troubles = [
            (interrupted.is_some(), StoryTrouble::Interrupted),
            (may_read && is_held, StoryTrouble::Hold),
            (
                restriction == Some(EditorialRestriction::Suppressed),
                StoryTrouble::Suppressed,
            ),
            (
                restriction == Some(EditorialRestriction::Withheld),
                StoryTrouble::Withheld,
            ),
            (is_dead, StoryTrouble::DeadLetter),
            (is_behind, StoryTrouble::ConsumerBehind),
            (!index.is_complete, StoryTrouble::NotChecked),
        ];
        Ok(troubles
            .into_iter()
            .filter_map(|(applies, trouble)| applies.then_some(trouble))
            .collect())
    }
}

fn correlation_bytes(text: &str) -> Option<[u8; 16]> {
    text.parse().ok().map(|id: CorrelationId| *id.as_bytes())
}
