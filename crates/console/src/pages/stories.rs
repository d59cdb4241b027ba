//! The list of stories.

use askama::Template;
use storybus_core::domain::record::story_digest;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::domain::time::Millis;
use storybus_inspect::history::{ChangedStory, MarkedStory, StoryFilter, Title, TitledStory};
use storybus_protocol::admin::StoryTrouble;
use storybus_protocol::rights::ViewWorkspace;

use super::story::words;
use crate::link::Link;
use crate::pasted;
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::{PAGE, Visit};

const PHASES: [&str; 4] = ["BREAKING", "DEVELOPING", "READY_TO_AIR", "PUBLISHED"];
const PRIORITIES: [&str; 5] = ["FLASH", "URGENT", "HIGH", "STANDARD", "ROUTINE"];

struct Row {
    link: Link,
    name: String,
    slug: Option<String>,
    /// Its phase, or else its type.
    state: Option<String>,
    priority: Option<String>,
    number: String,
    at: Option<Millis>,
    digest: [u8; 16],
    /// Its troubles, as badges.
    marks: Vec<(&'static str, &'static str)>,
}

impl Row {
    fn new(v: &Visit, id: Option<&str>, head: impl std::fmt::Display, title: Title) -> Self {
        let name = [title.headline.as_deref(), id]
            .into_iter()
            .flatten()
            .find(|it| !it.trim().is_empty());
        Self {
            link: id.map_or_else(|| v.to("message").id(head), |id| v.to("story").id(id)),
            name: text::cut(name.unwrap_or("Story without a name"), 160),
            slug: title.slug,
            state: title.phase,
            priority: None,
            number: String::new(),
            at: None,
            digest: id.map(story_digest).unwrap_or_default(),
            marks: Vec::new(),
        }
    }

    fn changed(v: &Visit, story: ChangedStory) -> Self {
        let head = story.head;
        let row = Self::new(v, head.about.story_id.as_deref(), head.message_id, story.title);
        Self {
            state: row.state.or(story.story_type),
            priority: story.priority,
            marks: Vec::from_iter(story.has_open_gate.then(|| mark(StoryTrouble::OpenGate))),
            number: head.about.sequence_number.unwrap_or_default(),
            at: Some(head.published_at),
            ..row
        }
    }

    fn begun(
        v: &Visit,
        TitledStory {
            named,
            title,
            is_takedown_interrupted,
        }: TitledStory,
    ) -> Self {
        let (row, state) = (
            Self::new(v, named.story_id.as_deref(), named.story.head, title),
            &named.story.state,
        );
        Self {
            state: row
                .state
                .or(state.story_type().map(str::to_owned))
                .filter(|_| !is_takedown_interrupted),
            number: state.sequence_number().unwrap_or_default().to_owned(),
            at: named.begun_at,
            ..row
        }
    }

    fn marked(v: &Visit, story: MarkedStory) -> Self {
        let row = match story.snapshot {
            Some(snapshot) => Self::changed(v, snapshot),
            None => Self {
                at: None,
                ..Self::begun(v, story.story)
            },
        };
        Self {
            marks: story.marks.into_iter().map(mark).collect(),
            ..row
        }
    }
}

#[derive(Template)]
#[template(path = "stories.html")]
struct List<'a> {
    v: &'a Visit,
    rows: Vec<Row>,
    next: Option<String>,
    is_filtered: bool,
    /// Whether it lists all stories by their beginning, also those whose snapshots have expired.
    by_beginning: bool,
    /// Whether that is only because the other list has failed.
    is_substitute: bool,
}

impl List<'_> {
    fn is_chosen(&self, name: &str, value: &str) -> bool {
        self.v.query.text(name) == value
    }

    /// Whether the address has a filter for something that the person cannot see.
    fn is_filter_hidden(&self) -> bool {
        let mark = StoryTrouble::filter_named(self.v.query.text("mark"));
        let by_priority = self.v.query.get("priority").is_some() && !self.by_beginning;
        !self.v.may_read() && (by_priority || mark.is_some_and(StoryTrouble::needs_reader))
    }

    /// The names and labels of the marks that the person can see.
    fn marks(&self) -> Vec<(&'static str, &'static str)> {
        let all = StoryTrouble::FILTERS.into_iter();
        let visible = all.filter(|it| self.v.may_read() || !it.needs_reader());
        visible.map(|it| (it.name(), mark(it).0)).collect()
    }
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let mut filter = StoryFilter::default();
    filter.search = v.query.text("q").trim();
    (filter.phase, filter.priority) = (v.query.get("phase"), v.query.get("priority"));
    let mut list = List {
        v,
        rows: Vec::new(),
        next: None,
        is_filtered: filter != StoryFilter::default(),
        by_beginning: v.query.text("order") == "begun",
        is_substitute: false,
    };
    if list.is_filter_hidden() {
        return page("Stories", &list);
    }
    if let Some(name) = v.query.get("mark") {
        let wanted = StoryTrouble::filter_named(name);
        let wanted =
            wanted.ok_or_else(|| Refusal::request_invalid("", "the address names no mark of a story"))?;
        let found = v
            .views(ViewWorkspace)
            .await?
            .marked_stories(wanted, &filter, v.cursor(), PAGE)
            .await?;
        list.rows = found
            .entries
            .into_iter()
            .map(|story| Row::marked(v, story))
            .collect();
        list.next = found.next;
        list.is_filtered = true;
        list.by_beginning = false;
        return show(&list);
    }
    if !list.by_beginning {
        match v
            .views(ViewWorkspace)
            .await?
            .stories_by_change(&filter, v.cursor(), PAGE)
            .await
        {
            Ok(found) => {
                list.rows = found
                    .entries
                    .into_iter()
                    .map(|story| Row::changed(v, story))
                    .collect();
                list.next = found.next;
            }
            // On AWS the index is missing while an upgrade builds it.
            Err(refusal) if refusal.kind == RefusalKind::Internal => {
                (list.by_beginning, list.is_substitute) = (true, true);
            }
            Err(refusal) => return Err(refusal),
        }
    }
    if list.by_beginning {
        let found = v
            .views(ViewWorkspace)
            .await?
            .story_search(filter.search, v.cursor(), PAGE)
            .await?;
        list.rows = found
            .entries
            .into_iter()
            .map(|story| Row::begun(v, story))
            .collect();
        list.next = found.next;
    }
    let digests: Vec<_> = list.rows.iter().map(|row| row.digest).collect();
    let troubles = v.views(ViewWorkspace).await?.story_troubles(&digests).await?;
    for (row, troubles) in list.rows.iter_mut().zip(troubles) {
        row.marks.splice(..0, troubles.into_iter().map(mark));
    }
    show(&list)
}

/// A search that finds nothing is tried again without the quotes around it.
fn show(list: &List<'_>) -> Answer {
    let v = list.v;
    match pasted::readings(v.query.text("q")).get(1) {
        Some(unquoted) if list.rows.is_empty() && v.cursor().is_none() => {
            redirect(v.here().with("q", unquoted))
        }
        _ => page("Stories", list),
    }
}

fn mark(trouble: StoryTrouble) -> (&'static str, &'static str) {
    match trouble {
        StoryTrouble::Refused => ("Snapshot refused", "bad"),
        StoryTrouble::KillRefused => ("Kill refused", "bad"),
        StoryTrouble::TakedownMissing => ("Takedown missing", "bad"),
        StoryTrouble::Interrupted => ("Publish interrupted", "bad"),
        StoryTrouble::InterruptedAndRefused => ("Interrupted and refused", "bad"),
        StoryTrouble::OpenGate => ("Open gate", "warn"),
        StoryTrouble::Hold => ("Hold", "bad"),
        StoryTrouble::Suppressed => ("Suppressed", "bad"),
        StoryTrouble::Withheld => ("Withheld", "bad"),
        StoryTrouble::DeadLetter => ("Dead letter", "bad"),
        StoryTrouble::ConsumerBehind => ("Consumer behind", "warn"),
        StoryTrouble::NotChecked => ("Not loaded yet", "plain"),
    }
}
