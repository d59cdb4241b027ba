//! Which stories are marked, because consumers lack a snapshot that the bus has refused.
//!
//! A refusal marks its story until a snapshot is published. A refused kill, or another snapshot that
//! would have ended the story, stays until the story ends or until its producer's next live snapshot is
//! accepted: the snapshots of other producers do not say what it would have said. Archiving takes no
//! story down, so it does not make up for a kill or a spike. An operator can
//! dismiss a refusal.

use std::cmp::Reverse;
use storybus_core::Bus;

use futures::future::try_join_all;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::stories::NamedStory;
use storybus_protocol::StoryType;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::id::WorkspaceId;

use super::evidence::AT_ONCE;
use super::open_refusals::{OpenRefusals, StoryRefusals};
use super::published_snapshots::InFlightHead;
use crate::reader::Reader;

/// A story that a refusal marks.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RefusedStory {
    /// The digest of its id.
    pub(crate) digest: [u8; 16],
    /// Absent if the bus has accepted none of its snapshots.
    pub(crate) story: Option<NamedStory>,
    /// The refusal.
    pub(crate) refused: RefusedSnapshot,
}

/// A story that is still live, although a producer has sent its kill or another ending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedKill {
    /// The story's workspace.
    pub workspace: WorkspaceId,
    /// The refusal.
    pub refused: RefusedSnapshot,
}

/// Which of the stories with a refusal are wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RefusedStoryScope {
    /// All of them.
    All,
    /// Those whose kill or other ending was refused.
    Endings,
    /// Those whose last publish was interrupted.
    Interrupted,
}

/// A story's refusals, after those that no longer matter are left out.
struct RemainingRefusals {
    digest: [u8; 16],
    story: Option<NamedStory>,
    open: StoryRefusals,
}

/// The refused kills that the overview counts, for a host's metrics.
///
/// # Errors
///
/// A store cannot be read.
pub async fn refused_kills(bus: &Bus, workspace: &WorkspaceId) -> Result<Vec<RefusedKill>, StoreError> {
    let marked = Reader::new(bus)
        .refused_stories(workspace, RefusedStoryScope::Endings)
        .await?;
    let live = marked.into_iter().filter(|it| it.story.is_some());
    Ok(Vec::from_iter(live.map(|it| RefusedKill {
        workspace: workspace.clone(),
        refused: it.refused,
    })))
}

impl Reader {
    /// The stories of a workspace that a refusal marks, the newest refusal first.
    pub(crate) async fn refused_stories(
        &self,
        workspace: &WorkspaceId,
        scope: RefusedStoryScope,
    ) -> Result<Vec<RefusedStory>, StoreError> {
        let (open, sampled_until) = self.open_refusals(workspace).await?;
        let only_endings = scope == RefusedStoryScope::Endings;
        let mut digests = open.digests(only_endings);
        if scope == RefusedStoryScope::Interrupted {
            digests = self.interrupted_stories(workspace, digests).await?;
        }
        let checked = self.check_stories(workspace, &open, digests, sampled_until, InFlightHead::Trust);
        let marked = checked.await?.into_iter().filter_map(|checked| {
            Some(RefusedStory {
                digest: checked.digest,
                story: checked.story,
                refused: checked.open.mark()?,
            })
        });
        let mut marked = Vec::from_iter(marked.filter(|it| !only_endings || it.refused.ending.is_some()));
        marked.sort_by_key(|it| Reverse((it.refused.at, it.digest)));
        Ok(marked)
    }

    /// Each producer's refused endings of the stories that are still live, with the digest of their story.
    pub(super) async fn refused_endings(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<Vec<([u8; 16], RefusedSnapshot)>, StoreError> {
        let (open, sampled_until) = self.open_refusals(workspace).await?;
        let digests = open.digests(true);
        let checked = self.check_stories(workspace, &open, digests, sampled_until, InFlightHead::Trust);
        let live = checked.await?.into_iter().filter(|it| it.story.is_some());
        Ok(Vec::from_iter(live.flat_map(|it| {
            (it.open.endings.into_iter()).map(move |refused| (it.digest, refused))
        })))
    }

    /// For each of these stories, the refusal that marks it.
    pub(crate) async fn refused_snapshots(
        &self,
        workspace: &WorkspaceId,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Option<RefusedSnapshot>>, StoreError> {
        let (open, sampled_until) = self.open_refusals(workspace).await?;
        let checked = self.check_stories(
            workspace,
            &open,
            stories.to_vec(),
            sampled_until,
            InFlightHead::Trust,
        );
        Ok(checked.await?.into_iter().map(|it| it.open.mark()).collect())
    }

    /// Forgets the refusals of these stories that snapshots from the time `since` on have made up for.
    pub(super) async fn close_refusals(
        &self,
        workspace: &WorkspaceId,
        open: &mut OpenRefusals,
        mut stories: Vec<[u8; 16]>,
        since: Millis,
    ) -> Result<(), StoreError> {
        stories.retain(|digest| !open.story(*digest).is_empty());
        let checked = self.check_stories(workspace, open, stories, since, InFlightHead::Ignore);
        for checked in checked.await? {
            open.set_story(checked.digest, checked.open);
        }
        Ok(())
    }

    async fn check_stories(
        &self,
        workspace: &WorkspaceId,
        open: &OpenRefusals,
        stories: impl IntoIterator<Item = [u8; 16]>,
        since: Millis,
        in_flight: InFlightHead,
    ) -> Result<Vec<RemainingRefusals>, StoreError> {
        let stories = Vec::from_iter(stories);
        let mut checked = Vec::with_capacity(stories.len());
        for digests in stories.chunks(AT_ONCE) {
            let mut checks = Vec::new();
            for &digest in digests {
                let key = StoryKey {
                    workspace: workspace.clone(),
                    digest,
                };
                checks.push(self.check_story(key, open.story(digest), since, in_flight));
            }
            checked.extend(try_join_all(checks).await?);
        }
        Ok(checked)
    }

    /// The sampler has already looked at the snapshots before `since`.
    async fn check_story(
        &self,
        key: StoryKey,
        refusals: StoryRefusals,
        since: Millis,
        in_flight: InFlightHead,
    ) -> Result<RemainingRefusals, StoreError> {
        let story = match refusals.is_empty() {
            true => None,
            false => self.ports().stories.get(&key).await?,
        };
        let open = match &story {
            None => refusals,
            Some(named) if named.story.state.is_erased() => StoryRefusals::default(),
            Some(named) => {
                let refusals = self.without_dismissed(&key, refusals).await?;
                self.open_since(&key, named, refusals, since, in_flight).await?
            }
        };
        Ok(RemainingRefusals {
            digest: key.digest,
            story,
            open,
        })
    }

    /// Leaves out the refusals that an operator has ended.
    async fn without_dismissed(
        &self,
        story: &StoryKey,
        mut refusals: StoryRefusals,
    ) -> Result<StoryRefusals, StoreError> {
        if let Some(ended) = self.ended_refusals(story).await? {
            refusals.retain(|refused| !ended.ends(refused));
        }
        if let Some(newest) = &refusals.newest
            && self
                .ports()
                .connections
                .get_shared(&newest.producer_id)
                .await?
                .is_none()
        {
            refusals.newest = None;
        }
        Ok(refusals)
    }

    async fn open_since(
        &self,
        key: &StoryKey,
        named: &NamedStory,
        refusals: StoryRefusals,
        since: Millis,
        in_flight: InFlightHead,
    ) -> Result<StoryRefusals, StoreError> {
        let published = self.last_published(key, &named.story, in_flight).await?;
        let last = published.acceptance;
        let last_at = last.as_ref().map(|last| last.at);
        let mut open = StoryRefusals {
            newest: refusals.newest.filter(|refused| last_at < Some(refused.at)),
            endings: Vec::new(),
        };
        let mut endings = refusals.endings;
        match published.story_type {
            Some(story_type) if story_type.is_takedown() => return Ok(open),
            Some(StoryType::Archived) => {
                endings.retain(|refused| refused.takedown().is_some());
                if endings.is_empty() || self.was_taken_down_before_archiving(key).await? {
                    // A late copy of that kill is no news either.
                    open.newest
                        .take_if(|newest| endings.iter().any(|it| it.at == newest.at));
                    return Ok(open);
                }
            }
            _ => {}
        }
        for refused in endings {
            let is_withdrawn = match &last {
                Some(last) if last.at > refused.at => {
                    let is_archived = published.story_type == Some(StoryType::Archived);
                    (last.producer == refused.producer_id && !is_archived)
                        || self.has_published(key, &refused, since).await?
                }
                _ => false,
            };
            if !is_withdrawn {
                open.endings.push(refused);
            }
        }
        Ok(open)
    }
}
