//! The stories of a workspace that have one mark.
//!
//! The bus keeps lists of the refused snapshots, the open takedowns, and the stories that have had a hold or
//! another restriction. For any other mark it looks at story after story. A page may be short and still have a
//! `next`. An interruption shows in the ledger, so that search reads no story's messages until it has found one,
//! and never runs out of time for a story.

use std::time::Duration;

use futures::future::try_join_all;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::{Page, not_a_place};
use storybus_core::ops::interruption::HEADS_AT_ONCE;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::Scan;
use storybus_core::ops::search::Words;
use storybus_core::ops::story::story_key;
use storybus_core::ports::stories::NamedStory;
use storybus_protocol::admin::{RefusedSnapshot, StoryTrouble};

use super::StoryDetail;
use super::changed_stories::{ChangedStory, StoryFilter};
use super::restricted_stories::RestrictionSearch;
use super::stories::TitledStory;
use crate::health::RefusedStoryScope;
use crate::reader::Reader;

/// How many stories are checked at a time.
const AT_ONCE: usize = 25;
/// The limits of one page.
const CHECKED: usize = 1000;
const HEADS_CHECKED: usize = 100_000;
const TIME: Duration = Duration::from_secs(1);

/// Begins each `next` of a list that starts from the restricted stories.
const RESTRICTED: &str = "restricted-";

/// A story with all its marks.
#[derive(Debug, Clone, PartialEq)]
pub struct MarkedStory {
    /// The story.
    pub story: TitledStory,
    /// Its last snapshot, if the bus keeps it.
    pub snapshot: Option<ChangedStory>,
    /// Its marks.
    pub marks: Vec<StoryTrouble>,
    /// The refusal that marks it, in a list by a refusal.
    pub refused: Option<RefusedSnapshot>,
}

impl MarkedStory {
    /// A story with what is known before its messages are read.
    fn new(story: TitledStory, refused: Option<RefusedSnapshot>, is_interrupted: bool) -> Self {
        Self {
            story,
            snapshot: None,
            marks: Vec::from_iter(is_interrupted.then_some(StoryTrouble::Interrupted)),
            refused,
        }
    }
}

/// The filter of a list of marked stories.
struct MarkSearch<'a> {
    workspace: Workspace,
    detail: StoryDetail,
    mark: StoryTrouble,
    filter: &'a StoryFilter<'a>,
}

/// A place in the list of refused stories: the time of the refusal, and the story's digest.
fn place(text: &str) -> Result<(Millis, u128), Refusal> {
    text.split_once('.')
        .and_then(|(at, digest)| Some((Millis(at.parse().ok()?), u128::from_str_radix(digest, 16).ok()?)))
        .ok_or_else(not_a_place)
}

impl Reader {
    /// Up to `limit` stories with a mark, after the place `after`. They come by their refusal, missed takedown
    /// or restriction, and otherwise by their beginning, the newest first. The mark `Refused` includes refused kills.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub(crate) async fn marked_stories(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        (mark, filter): (StoryTrouble, &StoryFilter<'_>),
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let search = MarkSearch {
            workspace: tenant.clone(),
            detail,
            mark,
            filter,
        };
        let scope = match mark {
            StoryTrouble::Refused => RefusedStoryScope::All,
            StoryTrouble::KillRefused => RefusedStoryScope::Endings,
            StoryTrouble::InterruptedAndRefused => RefusedStoryScope::Interrupted,
            StoryTrouble::TakedownMissing => return self.list_missing_takedowns(&search, after, limit).await,
            StoryTrouble::Interrupted => return self.list_interrupted(&search, after, limit).await,
            StoryTrouble::Hold | StoryTrouble::Suppressed | StoryTrouble::Withheld => {
                return self.list_restricted(&search, after, limit).await;
            }
            _ => return self.list_by_messages(&search, after, limit).await,
        };
        self.list_refused(&search, scope, after, limit).await
    }

    /// Lists them from their entries, the one that was missed last first.
    async fn list_missing_takedowns(
        &self,
        search: &MarkSearch<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let (after, workspace) = (after.map(place).transpose()?, &search.workspace.id);
        let open = self.open_takedowns(Some(workspace), &[]).await;
        let open = open.map_err(|e| refused_by_store("marked_stories", &e))?;
        let places = open.into_iter().filter_map(|entry| {
            let since = entry.reported().map(|(.., since)| since).max()?;
            Some((since, u128::from_be_bytes(entry.story.digest)))
        });
        self.list_places(search, places.collect(), after, limit).await
    }

    /// Lists them from the stories that have had a restriction, the one with the newest restriction first.
    async fn list_restricted(
        &self,
        search: &MarkSearch<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let Some(own) = after.map_or(Some(""), |text| text.strip_prefix(RESTRICTED)) else {
            return self.list_by_messages(search, after, limit).await;
        };
        let after = Some(own).filter(|it| !it.is_empty()).map(place).transpose()?;
        let found = self.restricted_stories(&search.workspace.id).await;
        let Page { entries, next } = match found.map_err(|e| refused_by_store("marked_stories", &e))? {
            RestrictionSearch::Found(places) => self.list_places(search, places, after, limit).await?,
            RestrictionSearch::Unfinished => Page {
                entries: Vec::new(),
                next: Some(own.to_owned()),
            },
            RestrictionSearch::Unavailable => return self.list_by_messages(search, None, limit).await,
        };
        let next = next.map(|place| format!("{RESTRICTED}{place}"));
        Ok(Page { entries, next })
    }

    /// Lists those of some stories that have the mark, the one with the greatest place first.
    async fn list_places(
        &self,
        search: &MarkSearch<'_>,
        mut rest: Vec<(Millis, u128)>,
        after: Option<(Millis, u128)>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let workspace = &search.workspace.id;
        rest.retain(|place| after.is_none_or(|after| *place < after));
        rest.sort_unstable();
        let words = Words::of(search.filter.search);
        let mut scan = Scan::within(&*self.ports().clock, CHECKED, TIME);
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let some = rest.split_off(rest.len().saturating_sub(AT_ONCE.min(limit - entries.len())));
            let words = &words;
            let reads = some.iter().rev().map(|(_, digest)| async move {
                let key = StoryKey {
                    workspace: workspace.clone(),
                    digest: digest.to_be_bytes(),
                };
                // An erased story may still lack its takedown, and has no other mark.
                let named = match search.mark {
                    StoryTrouble::TakedownMissing => self.story_stored(&key).await?,
                    _ => self.story_find(&key).await?,
                };
                match named {
                    Some(named) => {
                        self.titled_if_matching(workspace, search.detail, &named, words)
                            .await
                    }
                    None => Ok(None),
                }
            });
            let titled = try_join_all(Vec::from_iter(reads)).await?.into_iter().flatten();
            let stories = self.candidates(search, titled.collect()).await?.into_iter();
            let stories = stories.map(|story| MarkedStory::new(story, None, false));
            entries.extend(self.keep_marked(search, stories.collect()).await?);
            if !rest.is_empty() && (entries.len() >= limit || !scan.continues_after(some.len())) {
                let next = some.first().map(|(at, digest)| format!("{}.{digest:x}", at.0));
                return Ok(Page { entries, next });
            }
        }
        Ok(Page { entries, next: None })
    }

    async fn list_interrupted(
        &self,
        search: &MarkSearch<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let workspace = &search.workspace.id;
        let key = |named: &NamedStory| Some(story_key(&search.workspace, named.story_id.as_deref()?));
        let words = Words::of(search.filter.search);
        let mut scan = Scan::within(&*self.ports().clock, HEADS_CHECKED, TIME);
        let mut entries = Vec::new();
        let mut next = after.map(str::to_owned);
        loop {
            let page = self.story_list(workspace, next.as_deref(), HEADS_AT_ONCE).await?;
            let heads = page
                .entries
                .iter()
                .filter_map(|it| Some((key(it)?, it.story.head)));
            let interrupted = self.interrupted_among(heads.collect()).await;
            let interrupted = interrupted.map_err(|e| refused_by_store("marked_stories", &e))?;
            // The first release stored no ids. For its stories, only the messages can tell.
            let mut found = page.entries;
            found.retain(|named| key(named).is_none_or(|key| interrupted.contains(&key.digest)));
            next = page.next;
            let room = AT_ONCE.min(limit - entries.len());
            if found.len() > room {
                found.truncate(room);
                next = found.last().map(|named| named.position.0.clone());
            }
            let mut stories = Vec::new();
            for named in &found {
                let story = self
                    .titled_if_matching(workspace, search.detail, named, &words)
                    .await?;
                stories.extend(story.map(|story| MarkedStory::new(story, None, named.story_id.is_some())));
            }
            entries.extend(self.keep_marked(search, stories).await?);
            if next.is_none() || entries.len() >= limit || !scan.continues_after(HEADS_AT_ONCE) {
                return Ok(Page { entries, next });
            }
        }
    }

    async fn list_by_messages(
        &self,
        search: &MarkSearch<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let tenant = &search.workspace;
        let mut scan = Scan::within(&*self.ports().clock, CHECKED, TIME);
        let mut entries = Vec::new();
        let mut next = after.map(str::to_owned);
        loop {
            let count = AT_ONCE.min(limit - entries.len());
            let page = self
                .story_search(
                    tenant,
                    search.detail,
                    search.filter.search,
                    next.as_deref(),
                    count,
                )
                .await?;
            let stories = self
                .candidates(search, page.entries)
                .await?
                .into_iter()
                .map(|story| MarkedStory::new(story, None, false));
            entries.extend(self.keep_marked(search, stories.collect()).await?);
            next = page.next;
            if next.is_none() || entries.len() >= limit || !scan.continues_after(count) {
                return Ok(Page { entries, next });
            }
        }
    }

    /// Leaves out the stories that certainly lack the wanted mark, if that is cheaper to find than all marks.
    async fn candidates(
        &self,
        search: &MarkSearch<'_>,
        stories: Vec<TitledStory>,
    ) -> Result<Vec<TitledStory>, Refusal> {
        let may_have = match search.mark {
            StoryTrouble::Hold | StoryTrouble::Suppressed | StoryTrouble::Withheld => {
                let named = stories.iter().map(|story| &story.named).collect();
                self.may_have_editorial_mark(&search.workspace.id, search.mark, named)
                    .await?
            }
            StoryTrouble::OpenGate => {
                let reads = stories
                    .iter()
                    .map(|it| self.with_snapshot(search, MarkedStory::new(it.clone(), None, false)));
                let read = try_join_all(Vec::from_iter(reads)).await?;
                read.iter()
                    .map(|story| story.marks.contains(&search.mark))
                    .collect()
            }
            _ => return Ok(stories),
        };
        Ok(stories
            .into_iter()
            .zip(may_have)
            .filter_map(|(story, may_have)| may_have.then_some(story))
            .collect())
    }

    async fn list_refused(
        &self,
        search: &MarkSearch<'_>,
        scope: RefusedStoryScope,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        let after = after.map(place).transpose()?;
        let workspace = &search.workspace.id;
        let all = self.refused_stories(workspace, scope).await;
        let mut all = all.map_err(|e| refused_by_store("marked_stories", &e))?;
        all.retain(|it| {
            let place = (it.refused.at, u128::from_be_bytes(it.digest));
            it.story.is_some() && after.is_none_or(|after| place < after)
        });
        let words = Words::of(search.filter.search);
        let mut scan = Scan::within(&*self.ports().clock, CHECKED, TIME);
        let mut entries = Vec::new();
        let mut rest = &all[..];
        while !rest.is_empty() {
            let (some, later) = rest.split_at(AT_ONCE.min(limit - entries.len()).min(rest.len()));
            let mut stories = Vec::new();
            for refused in some {
                let Some(named) = &refused.story else {
                    continue;
                };
                if let Some(story) = self
                    .titled_if_matching(workspace, search.detail, named, &words)
                    .await?
                {
                    let is_interrupted = scope == RefusedStoryScope::Interrupted;
                    stories.push(MarkedStory::new(
                        story,
                        Some(refused.refused.clone()),
                        is_interrupted,
                    ));
                }
            }
            entries.extend(self.keep_marked(search, stories).await?);
            rest = later;
            if !rest.is_empty() && (entries.len() >= limit || !scan.continues_after(some.len())) {
                let last = some.last();
                let next = last.map(|it| format!("{}.{:x}", it.refused.at.0, u128::from_be_bytes(it.digest)));
                return Ok(Page { entries, next });
            }
        }
        Ok(Page { entries, next: None })
    }

    /// Finds the marks of these stories, and keeps those that the search wants or could not check.
    async fn keep_marked(
        &self,
        search: &MarkSearch<'_>,
        mut stories: Vec<MarkedStory>,
    ) -> Result<Vec<MarkedStory>, Refusal> {
        let digest = |it: &MarkedStory| {
            it.story
                .named
                .story_id
                .as_deref()
                .map(story_digest)
                .unwrap_or_default()
        };
        let digests: Vec<_> = stories.iter().map(digest).collect();
        let troubles = self.story_troubles(&search.workspace, search.detail, &digests);
        for (story, marks) in stories.iter_mut().zip(troubles.await?) {
            story.marks.retain(|known| !marks.contains(known));
            story.marks.extend(marks);
        }
        // An open gate shows only in the snapshot.
        let by_gate = search.mark == StoryTrouble::OpenGate;
        stories.retain(|story| {
            by_gate
                || story.refused.is_some()
                || story.marks.contains(&search.mark)
                || story.marks.contains(&StoryTrouble::NotChecked)
        });
        let mut stories = try_join_all(stories.into_iter().map(|it| self.with_snapshot(search, it))).await?;
        let needs_snapshot = search.filter.phase.is_some() || search.filter.priority.is_some();
        stories.retain(|story| {
            (story.snapshot.is_some() || !needs_snapshot) && (!by_gate || story.marks.contains(&search.mark))
        });
        Ok(stories)
    }

    /// Adds the story's last snapshot, if that has the wanted phase and priority.
    async fn with_snapshot(
        &self,
        search: &MarkSearch<'_>,
        mut story: MarkedStory,
    ) -> Result<MarkedStory, Refusal> {
        let id = story.story.named.story_id.as_deref().unwrap_or_default();
        let snapshot = match self.snapshot(&search.workspace, id).await {
            Err(refusal) if refusal.kind == RefusalKind::NotFound => return Ok(story),
            found => found?,
        };
        story.snapshot = ChangedStory::of(snapshot, search.detail, search.filter, &Words::of(""));
        if story.snapshot.as_ref().is_some_and(|it| it.has_open_gate) {
            story.marks.push(StoryTrouble::OpenGate);
        }
        Ok(story)
    }
}
