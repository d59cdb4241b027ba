//! The stories of a workspace by their last change.

use storybus_core::domain::archived::{Archived, Head, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::Scan;
use storybus_core::ops::search::Words;
use storybus_json::{Document, Value};
use storybus_protocol::StoryType;
use storybus_som::story::Title;

use super::StoryDetail;
use super::open_items::open_in_snapshot;
use crate::reader::Reader;

/// How many snapshots a search reads at a time. They come with their bodies.
const CHUNK: usize = 100;

/// Which stories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoryFilter<'a> {
    /// Words of the id, the headline, the slug or the phase.
    pub search: &'a str,
    /// A `lifecycle.phase`.
    pub phase: Option<&'a str>,
    /// A `priority.level`.
    pub priority: Option<&'a str>,
}

/// A story as its last snapshot has it, as far as the caller may read it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangedStory {
    /// The snapshot.
    pub head: Head,
    /// Its title.
    pub title: Title,
    /// Its `story_type`.
    pub story_type: Option<String>,
    /// Its `priority.level`.
    pub priority: Option<String>,
    /// Whether it has a gate that is not approved, or an active compliance flag.
    pub has_open_gate: bool,
}

impl ChangedStory {
    /// `None` unless it passes the filter. Erased stories are in no list.
    pub(super) fn of(
        snapshot: Archived,
        detail: StoryDetail,
        filter: &StoryFilter<'_>,
        words: &Words,
    ) -> Option<Self> {
        let document = Document::parse(&snapshot.body).ok()?;
        let payload = document.root().get("payload")?;
        let readable = |name| payload.get(name).filter(|_| detail == StoryDetail::Content);
        let text = |name| readable(name).and_then(Value::as_str);
        let priority = readable("priority").and_then(|it| it.get("level")?.as_str());
        let mut title = Title::of(payload);
        if detail == StoryDetail::Metadata {
            (title.headline, title.slug) = (None, None);
        }
        let phase = title.phase.as_deref();
        let id = snapshot.head.about.story_id.as_deref();
        let passes = !is_kill_notice(&snapshot.head.attributes)
            && filter.phase.is_none_or(|wanted| phase == Some(wanted))
            && filter.priority.is_none_or(|wanted| priority == Some(wanted))
            && words.are_in([id, text("headline"), text("slug"), phase].into_iter().flatten());
        passes.then(|| Self {
            has_open_gate: detail == StoryDetail::Content
                && open_in_snapshot(&snapshot, payload).next().is_some(),
            story_type: payload
                .get("story_type")
                .and_then(Value::as_str)
                .map(str::to_owned),
            priority: priority.map(str::to_owned),
            head: snapshot.head.clone(),
            title,
        })
    }
}

impl Reader {
    /// Up to `limit` stories after the place `after`, the one with the newest snapshot first. With a
    /// filter, a page may be short and still have a `next`.
    pub(crate) async fn stories_by_change(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ChangedStory>, Refusal> {
        let (workspace, words) = (tenant.clone(), Words::of(filter.search));
        let count = if *filter == StoryFilter::default() {
            limit.saturating_add(1)
        } else {
            CHUNK
        };
        let (mut entries, mut last) = (Vec::new(), after.map(|text| Position(text.to_owned())));
        let mut scan = Scan::begin(&*self.ports().clock);
        let more = 'read: loop {
            let found = self
                .ports()
                .snapshots
                .newest_first(&workspace.id, last.as_ref(), count)
                .await;
            let found = found.map_err(|e| refused_by_store("stories_by_change", &e))?;
            let is_end = found.len() < count;
            for snapshot in found {
                // All that follow are older still.
                if !self.keeps_snapshot_of_type(&workspace, &snapshot.head, Some(StoryType::Planned)) {
                    break 'read false;
                }
                if entries.len() >= limit {
                    break 'read true;
                }
                last = Some(snapshot.head.position.clone());
                if self.keeps_snapshot(&workspace, &snapshot) {
                    entries.extend(ChangedStory::of(snapshot, detail, filter, &words));
                }
            }
            if is_end || !scan.continues_after(count) {
                break !is_end;
            }
        };
        Ok(Page {
            entries,
            next: last.filter(|_| more).map(|position| position.0),
        })
    }
}
