//! A story: what it is now, who has it, and its timeline.

mod changes;
mod decisions;
mod events;
pub(super) mod holders;
mod present;
pub(super) mod words;

use std::cmp::Reverse;

use askama::Template;
use bytes::Bytes;
use serde_json::Value;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::Head;
use storybus_core::domain::bare_snapshot::SYSTEM;
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::envelope::read_payload;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::domain::time::Millis;
use storybus_inspect::history::{Activity, ActivityQuery, StoryEvent, StoryHistory};
use storybus_protocol::admin::{MissingTakedown, RefusedSnapshot, StoryStatus, WITHOUT_RETRY_NOTE};
use storybus_protocol::id::{ConnectionId, MessageId};
use storybus_protocol::rights::{ReadStory, ViewActivity, ViewWorkspace};
use storybus_protocol::rule;

use self::changes::Changes;
use self::events::{Cast, Sentence};
use self::holders::{NAMED, SnapshotHolders};
use self::present::Present;
use super::names::Names;
use super::reach::Reach;
use super::refusal::Reasons;
use crate::reply::{Answer, page};
use crate::text;
use crate::visit::Visit;
use crate::zone::Zone;

/// The changes of a snapshot, and the rows of a list, that show before the rest is opened.
const OPEN_CHANGES: usize = 3;
const OPEN_ITEMS: usize = 4;
/// Up to how many consumers of one status are named with what they lack.
const DETAILED: usize = 3;

/// The most refusals of a page.
const REFUSALS: usize = 5;

/// A message in the timeline.
struct Entry<'a> {
    event: &'a StoryEvent,
    sentence: Sentence,
    changes: Changes,
    reach: Reach<'a>,
}

enum Row<'a> {
    Published(Entry<'a>),
    Refused(&'a RefusedPublish),
}

impl Row<'_> {
    fn at(&self) -> Millis {
        match self {
            Self::Published(entry) => entry.event.head.published_at,
            Self::Refused(refused) => refused.at,
        }
    }
}

#[derive(Template)]
#[template(path = "story.html")]
struct Story<'a> {
    v: &'a Visit,
    history: &'a StoryHistory,
    /// The last snapshot, if the person may read it.
    last: Option<&'a Head>,
    present: Option<Present>,
    refused_snapshot: Option<&'a RefusedSnapshot>,
    /// Each with its consumer's name.
    missing_takedowns: Vec<(&'a str, &'a MissingTakedown)>,
    /// The last snapshot, if its publish was interrupted. Only the first page has it.
    interrupted: Option<MessageId>,
    /// Who must send that again.
    interrupted_producer: Option<&'a ConnectionId>,
    /// Of the newest messages. Only the first page has it.
    reach: Option<Reach<'a>>,
    holders: SnapshotHolders<'a>,
    names: Names,
    rows: Vec<Row<'a>>,
    more_refusals: bool,
    /// The numbers of this page's oldest and newest snapshot, if the story may have several.
    compared: Option<(&'a str, &'a str)>,
}

impl Story<'_> {
    /// The class of the note on who has the story. It is green only if every consumer has everything.
    fn delivery_class(&self) -> &'static str {
        let refused = self.refused_snapshot.map(|_| "warn");
        let classes = [
            self.reach.as_ref().map(Reach::class),
            self.holders.class(),
            refused,
        ];
        ["bad", "warn", "plain", "info", "good"]
            .into_iter()
            .find(|class| classes.contains(&Some(class)))
            .unwrap_or("plain")
    }
}

pub(super) fn label(head: &Head) -> String {
    match &head.about.sequence_number {
        Some(number) if head.attributes.is_snapshot() => format!("Snapshot {}", text::cut(number, 20)),
        _ if is_blank_takedown(&head.attributes) => "Blank takedown".to_owned(),
        _ => events::title(&head.attributes.message_type),
    }
}

/// The system that sent a message. A kill has the source of its story only for filters.
fn sender(head: &Head) -> &str {
    if is_kill_notice(&head.attributes) || is_blank_takedown(&head.attributes) {
        SYSTEM
    } else {
        &head.attributes.system_id
    }
}

/// `null` if there is no body.
fn payload(body: Option<&Bytes>) -> Value {
    body.map_or(Value::Null, |body| read_payload(body))
}

impl<'a> Entry<'a> {
    fn of(event: &'a StoryEvent, own: &Value, cast: &Cast<'_>, zone: &Zone) -> Self {
        let (head, previous) = (&event.head, payload(event.previous_body.as_ref()));
        let (mut changes, mut sentence) = (Changes::none(zone), Sentence::new());
        let headline = words::text_at(own, "/headline").map(|it| text::cut(it, 200));
        if is_kill_notice(&head.attributes) {
            sentence.push(("The story was erased. This snapshot kills it".to_owned(), None));
        } else if is_blank_takedown(&head.attributes) {
            let what =
                "The bus sent this, without text, to consumers that could not get the story's takedown";
            sentence.push((what.to_owned(), None));
        } else if !head.attributes.is_snapshot() {
            if !own.is_null() {
                sentence = cast.sentence(&head.attributes.message_type, own);
            }
        } else if !previous.is_null() && !own.is_null() {
            changes = Changes::between(&previous, own, zone);
            if changes.lines.is_empty() {
                sentence.push(("Only its number and times changed".to_owned(), None));
            }
        } else if event.previous.is_none() && head.about.sequence_number.as_deref() == Some("1") {
            sentence.push(("The story began".to_owned(), None));
            sentence.extend(headline.map(|headline| (": ".to_owned(), Some(headline))));
        } else {
            sentence.extend(headline.map(|headline| (String::new(), Some(headline))));
        }
        Self {
            reach: Reach::of([(Some(head), &event.consumers[..])]),
            event,
            sentence,
            changes,
        }
    }
}

/// The refusals within the time of this page of the timeline, and whether there may be more.
async fn refusals(v: &Visit, history: &StoryHistory) -> Result<(Vec<Activity>, bool), Refusal> {
    let after = |event: &StoryEvent| Millis(event.head.published_at.0 + 1);
    let begun_at = history.story.as_ref().and_then(|story| story.named.begun_at);
    // A story's first snapshot may have been refused for a while.
    let start = begun_at.map(|at| at.minus(std::time::Duration::from_secs(86_400)));
    let query = ActivityQuery {
        id: Some(v.id()),
        accepted: Some(false),
        from: history.older.first().map(after).or(start),
        to: v.cursor().and(history.events.entries.first()).map(after),
        limit: REFUSALS,
        ..ActivityQuery::default()
    };
    let found = v.views(ViewActivity).await?.activity_list(&query).await?;
    Ok((found.entries, found.next.is_some()))
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let history = v
        .views(ViewWorkspace)
        .await?
        .story_in_full(v.id(), v.cursor())
        .await;
    let history = &history.map_err(|mut refusal| {
        for unknown in refusal
            .violations
            .iter_mut()
            .filter(|it| it.rule == rule::STORY_NOT_FOUND)
        {
            unknown.message += ". It may have expired, or have been erased: Jobs lists the erasures";
        }
        refusal
    })?;
    let (refused, more_refusals) = refusals(v, history).await?;
    let mut last = None;
    if v.may_read() {
        last = match v.workspace(ReadStory).await?.snapshot(v.id()).await {
            Err(refusal) if refusal.kind == RefusalKind::NotFound => None,
            found => Some(found?),
        };
    }
    let snapshot = payload(last.as_ref().map(|last| &last.body));
    let events: Vec<_> = history.events.entries.iter().chain(&history.older).collect();
    let payloads: Vec<_> = events.iter().map(|event| payload(event.body.as_ref())).collect();
    let is_first_page = v.cursor().is_none();
    let status = if is_first_page {
        v.views(ViewWorkspace).await?.story_status(v.id()).await?
    } else {
        StoryStatus::default()
    };
    let cast = Cast::of(&snapshot, payloads.iter(), &status.open);

    let published = history.events.entries.iter().zip(&payloads);
    let published = published.map(|(event, own)| Row::Published(Entry::of(event, own, &cast, &v.zone)));
    let refused = refused.iter().filter_map(|entry| match entry {
        Activity::Refused(refused) => Some(Row::Refused(refused)),
        Activity::Published(_) => None,
    });
    let mut rows: Vec<_> = refused.chain(published).collect();
    rows.sort_by_key(|row| Reverse(row.at()));

    let present = (is_first_page && v.may_read() && !history.is_erased)
        .then(|| Present::of(v.id(), &snapshot, &cast, &status, |at| v.zone.short(at, v.now)));
    let reach = (is_first_page && !events.is_empty()).then(|| {
        Reach::of(
            events
                .iter()
                .map(|event| (Some(&event.head), &event.consumers[..])),
        )
    });

    let stored = history
        .story
        .as_ref()
        .and_then(|story| story.title.headline.as_deref());
    let title = words::text_at(&snapshot, "/headline").or(stored.filter(|it| !it.trim().is_empty()));
    let owner = history
        .story
        .as_ref()
        .and_then(|story| story.named.story.state.owner());
    let producers = owner
        .into_iter()
        .chain(status.refused_snapshot.iter().map(|it| &it.producer_id))
        .chain(&status.interrupted_producer_id);
    let names = Names::of(v, producers.map(|id| id.as_str()).collect()).await;
    let heads = history.events.entries.iter().map(|event| &event.head);
    let numbers = Vec::from_iter(heads.filter_map(|head| head.about.sequence_number.as_deref()));
    let has_other_pages = history.events.next.is_some() || !is_first_page;
    let compared = (numbers.len() > 1 || has_other_pages).then(|| {
        (
            numbers.last().copied().unwrap_or_default(),
            numbers.first().copied().unwrap_or_default(),
        )
    });
    page(
        text::cut(title.unwrap_or(v.id()), 200),
        &Story {
            v,
            history,
            last: last.as_ref().map(|last| &last.head),
            present,
            refused_snapshot: status.refused_snapshot.as_ref(),
            missing_takedowns: Vec::from_iter(status.missing_takedowns.iter().filter_map(|missing| {
                let holder = status
                    .consumers
                    .iter()
                    .find(|it| it.client_id == missing.client_id)?;
                Some((holder.name.as_str(), missing))
            })),
            interrupted: status.interrupted_snapshot,
            interrupted_producer: status.interrupted_producer_id.as_ref(),
            reach,
            holders: SnapshotHolders::new(v, &status),
            names,
            rows,
            more_refusals,
            compared,
        },
    )
}
