//! The stories of a workspace, and one story's timeline.

use futures::future::try_join_all;
use storybus_core::domain::archived::{Head, Order, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Page, not_a_place};
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_core::ops::search::Words;
use storybus_core::ops::story::story_not_found;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::stories::NamedStory;
use storybus_json::Document;
use storybus_protocol::StoryType;
use storybus_protocol::id::WorkspaceId;
use storybus_som::story::Title;

use super::StoryDetail;
use super::story_index::is_about;
use crate::reader::Reader;

/// A story and what was published about it.
#[derive(Debug, Clone, PartialEq)]
pub struct StoryTimeline {
    /// As the ledger knows it; absent when no snapshot of it was ever accepted.
    pub story: Option<NamedStory>,
    /// Everything with its `story_id`, or with its first correlation id and no other story's id, as far back as the archive goes.
    pub messages: TimelinePage,
    /// As in [`TitledStory`].
    pub is_takedown_interrupted: bool,
}

/// Messages, oldest first.
pub type TimelinePage = Page<Head>;

/// A story with as much of its title as the caller may read.
#[derive(Debug, Clone, PartialEq)]
pub struct TitledStory {
    /// The story.
    pub named: NamedStory,
    /// Its title.
    pub title: Title,
    /// Whether its last snapshot kills or spikes it, and the publish of that was interrupted.
    pub is_takedown_interrupted: bool,
}

impl TitledStory {
    pub(super) fn contains(&self, words: &Words) -> bool {
        let Title {
            headline,
            slug,
            phase,
        } = &self.title;
        let texts =
            [&self.named.story_id, headline, slug, phase].map(|text| text.as_deref().unwrap_or_default());
        words.are_in(texts)
    }
}

/// How many titles are looked up at a time.
const TITLES: usize = 50;

impl Reader {
    /// Like [`story_list`](storybus_core::Bus::story_list), with titles, and limited to stories whose id or title
    /// has all words of `search`. With a search, a page may be short and still have a `next`.
    ///
    /// # Errors
    ///
    /// The same.
    pub(crate) async fn story_search(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<TitledStory>, Refusal> {
        let (workspace, search) = (tenant.id.clone(), Words::of(search));
        let mut found = Page {
            entries: Vec::new(),
            next: after.map(str::to_owned),
        };
        let mut scan = Scan::begin(&*self.ports().clock);
        loop {
            let page = self
                .story_list(
                    &workspace,
                    found.next.as_deref(),
                    if search.is_empty() { limit } else { CHUNK },
                )
                .await?;
            let mut continues = true;
            for stories in page.entries.chunks(TITLES) {
                if !continues {
                    return Ok(found);
                }
                let matches = stories
                    .iter()
                    .map(|named| self.titled_if_matching(&workspace, detail, named, &search));
                for (named, story) in stories.iter().zip(try_join_all(matches).await?) {
                    if found.entries.len() == limit {
                        return Ok(found);
                    }
                    found.next = Some(named.position.0.clone());
                    found.entries.extend(story);
                }
                continues = search.is_empty() || scan.continues_after(stories.len());
            }
            found.next = page.next;
            if found.next.is_none() || search.is_empty() || !continues {
                return Ok(found);
            }
        }
    }

    /// A search passes over most stories, so it checks the takedown only of those that match.
    pub(super) async fn titled_if_matching(
        &self,
        workspace: &WorkspaceId,
        detail: StoryDetail,
        named: &NamedStory,
        search: &Words,
    ) -> Result<Option<TitledStory>, Refusal> {
        let mut story = self.with_title(workspace, detail, named.clone()).await?;
        if !story.contains(search) && !self.has_in_whole_title(workspace, &story, search).await? {
            return Ok(None);
        }
        story.is_takedown_interrupted = self.is_takedown_interrupted(workspace, &story.named).await?;
        Ok(Some(story))
    }

    /// The ledger keeps only the start of a long headline or slug. The last snapshot has the rest.
    async fn has_in_whole_title(
        &self,
        workspace: &WorkspaceId,
        story: &TitledStory,
        search: &Words,
    ) -> Result<bool, Refusal> {
        let Title {
            headline,
            slug,
            phase,
        } = &story.title;
        let is_cut = [headline, slug]
            .into_iter()
            .flatten()
            .any(|text| text.ends_with('…'));
        let Some(id) = story.named.story_id.as_deref().filter(|_| is_cut) else {
            return Ok(false);
        };
        let key = StoryKey {
            workspace: workspace.clone(),
            digest: story_digest(id),
        };
        let snapshot = self.ports().snapshots.get(&key).await;
        let snapshot = snapshot.map_err(|e| refused_by_store("story_list", &e))?;
        let document = snapshot.as_ref().and_then(|it| Document::parse(&it.body).ok());
        let text = |name| document.as_ref()?.root().get("payload")?.get(name)?.as_str();
        let texts = [Some(id), text("headline"), text("slug"), phase.as_deref()];
        Ok(search.are_in(texts.into_iter().flatten()))
    }

    /// Adds the title, and whether its takedown was interrupted.
    pub(super) async fn titled(
        &self,
        workspace: &WorkspaceId,
        detail: StoryDetail,
        named: NamedStory,
    ) -> Result<TitledStory, Refusal> {
        let mut story = self.with_title(workspace, detail, named).await?;
        story.is_takedown_interrupted = self.is_takedown_interrupted(workspace, &story.named).await?;
        Ok(story)
    }

    /// Adds only the title.
    async fn with_title(
        &self,
        workspace: &WorkspaceId,
        detail: StoryDetail,
        mut named: NamedStory,
    ) -> Result<TitledStory, Refusal> {
        let mut title = self.take_title(workspace, &mut named).await?;
        if detail == StoryDetail::Metadata {
            (title.headline, title.slug) = (None, None);
        }
        Ok(TitledStory {
            is_takedown_interrupted: false,
            named,
            title,
        })
    }

    /// A list checks only the few stories that it would show as taken down, since each check is a read.
    async fn is_takedown_interrupted(
        &self,
        workspace: &WorkspaceId,
        named: &NamedStory,
    ) -> Result<bool, Refusal> {
        let is_takedown = named.story.state.known_type().is_some_and(StoryType::is_takedown);
        let Some(story_id) = named.story_id.as_ref().filter(|_| is_takedown) else {
            return Ok(false);
        };
        let key = StoryKey {
            workspace: workspace.clone(),
            digest: story_digest(story_id),
        };
        let interrupted = self.interrupted_head(&key, named.story.head).await;
        Ok(interrupted
            .map_err(|e| refused_by_store("story_list", &e))?
            .is_some())
    }

    /// A story, with up to `limit` messages about it, behind the place `after`.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`; `400 request.invalid` at `/after`.
    pub(crate) async fn story_timeline(
        &self,
        tenant: &Workspace,
        story_id: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<StoryTimeline, Refusal> {
        let workspace = tenant.id.clone();
        let after = after.map(|text| Position(text.to_owned()));
        if after
            .as_ref()
            .is_some_and(|p| !self.ports().archive.is_position(p))
        {
            return Err(not_a_place());
        }
        let key = StoryKey {
            workspace,
            digest: story_digest(story_id),
        };
        let mut story = self.story_find(&key).await?;
        let mut is_takedown_interrupted = false;
        if let Some(named) = &mut story {
            is_takedown_interrupted = self.is_takedown_interrupted(&key.workspace, named).await?;
            named.story.state.take_title();
        }
        let correlation = story
            .as_ref()
            .and_then(|named| named.story.state.correlation_id().parse().ok());
        let query = HeadQuery::Story(key.digest, correlation, Order::OldestFirst, after.clone());
        let heads = self
            .ports()
            .archive
            .heads(&key.workspace, query, limit.saturating_add(1))
            .await
            .map_err(|e| refused_by_store("story_timeline", &e))?;
        if story.is_none() && heads.iter().all(|head| is_kill_notice(&head.attributes)) && after.is_none() {
            return Err(story_not_found());
        }
        let mut messages = Page::of(heads, limit, |head| head.position.0.clone());
        messages.entries.retain(|head| is_about(head, &key));
        Ok(StoryTimeline {
            story,
            messages,
            is_takedown_interrupted,
        })
    }
}
