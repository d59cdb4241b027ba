//! Stories: the list, one story's timeline, and the difference between two snapshots.

use std::collections::BTreeMap;

use askama::Template;
use serde_json::value::RawValue;
use storybus_core::domain::archived::Head;
use storybus_core::domain::refusal::Refusal;
use storybus_core::examples;
use storybus_core::ops::history::{
    Change, ConsumerTrace, DeliveryState, Difference, StoryEvent, StoryHistory, TitledStory,
};

use super::names;
use crate::reply::{Answer, page};
use crate::text;
use crate::visit::{PAGE, Visit};

/// The consumers that the matrix shows at a time.
const COLUMNS: usize = 6;

#[derive(Template)]
#[template(path = "stories.html")]
struct List<'a> {
    v: &'a Visit,
    stories: Vec<TitledStory>,
    next: Option<String>,
}

fn name(story: &TitledStory) -> String {
    let names = [&story.title.headline, &story.named.story_id];
    text::cut(
        names
            .into_iter()
            .flatten()
            .find(|name| !name.trim().is_empty())
            .map_or("Story without a name", String::as_str),
        160,
    )
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let found = v
        .bus
        .story_search(
            v.tenant(),
            v.role().ok_or_else(Refusal::internal)?,
            v.query.text("q"),
            v.cursor(),
            PAGE,
        )
        .await?;
    page(
        "Stories",
        &List {
            v,
            stories: found.entries,
            next: found.next,
        },
    )
}

#[derive(Template)]
#[template(path = "story.html")]
struct Story<'a> {
    v: &'a Visit,
    history: &'a StoryHistory,
    /// Consumers, each with its index in an event's list.
    columns: Vec<(usize, &'a ConsumerTrace)>,
    /// The first of the next columns, if there is more than one set of them.
    next_columns: Option<usize>,
    snapshots: Vec<&'a Head>,
}

fn label(head: &Head) -> String {
    match &head.about.sequence_number {
        Some(number) => format!("Snapshot {number}"),
        None => text::cut(&head.attributes.message_type, 100),
    }
}

/// What happened, in sentences.
fn sentences(v: &Visit, event: &StoryEvent) -> Vec<String> {
    let mut sentences: Vec<_> = event
        .changes
        .iter()
        .filter(|c| c.path != ["lifecycle", "previous_phase"])
        .map(change_in_words)
        .collect();
    if event.head.about.sequence_number.is_none() {
        let known = examples::types().find(|(name, _)| *name == event.head.attributes.message_type);
        sentences.extend(known.map(|(_, about)| text::sentence(about)));
    } else if event.head.about.sequence_number.as_deref() == Some("1") && event.previous.is_none() {
        sentences.push("The story began.".to_owned());
    } else if event.more_changes {
        sentences.push("More has changed.".to_owned());
    } else if sentences.is_empty() && event.previous.is_some() && v.may_read() {
        sentences.push("Only its number and time changed.".to_owned());
    }
    sentences
}

fn change_in_words(change: &Change) -> String {
    let subject = match &change.path[..] {
        [list, id] if list == "assets" => format!("asset {id}"),
        [_, phase] if phase == "phase" => phase.clone(),
        [member] => member.replace('_', " "),
        path => path.join(" › "),
    };
    let simple = |json: &Option<String>| {
        json.as_deref()
            .filter(|json| !json.starts_with(['{', '[']))
            .map(|json| text::cut(&value(json), 120))
    };
    text::sentence(&match (simple(&change.before), simple(&change.after)) {
        _ if change.after.is_none() => format!("{subject} was removed"),
        (Some(before), Some(after)) => format!("{subject} changed from “{before}” to “{after}”"),
        (None, Some(after)) => format!("{subject} is now “{after}”"),
        _ if change.before.is_none() && change.path.len() == 1 => {
            let members = value(change.after.as_deref().unwrap_or_default())
                .trim_end()
                .replace('\n', ", ");
            format!("added: {subject} ({})", text::cut(&members, 120))
        }
        _ if change.before.is_none() => format!("added: {subject}"),
        _ => format!("{subject} changed"),
    })
}

/// A string without its quotes, an object with a line for each member, anything else as JSON.
fn value(json: &str) -> String {
    if let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json)
        && !members.is_empty()
    {
        return members
            .iter()
            .map(|(name, value)| format!("{name}: {value}\n"))
            .collect();
    }
    serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let history = &v
        .bus
        .story_history(
            v.tenant(),
            v.role().ok_or_else(Refusal::internal)?,
            v.id(),
            v.cursor(),
        )
        .await?;
    let events = &history.events.entries;
    let mut columns: Vec<_> = events
        .iter()
        .take(1)
        .flat_map(|event| event.consumers.iter().enumerate())
        .collect();
    columns.sort_by_cached_key(|(n, consumer)| {
        let mut deliveries = events.iter().flat_map(|event| &event.consumers[*n].deliveries);
        (
            deliveries.all(|d| d.state == DeliveryState::NotRouted),
            consumer.name.to_lowercase(),
        )
    });
    let first = v
        .query
        .text("column")
        .parse()
        .ok()
        .filter(|n| *n < columns.len())
        .unwrap_or(0);
    let next_columns = (columns.len() > COLUMNS).then_some(first + COLUMNS);
    let columns = columns.into_iter().skip(first).take(COLUMNS).collect();
    let snapshots = events
        .iter()
        .map(|event| &event.head)
        .filter(|head| head.about.sequence_number.is_some())
        .collect();
    let title = history
        .story
        .as_ref()
        .map_or_else(|| text::cut(v.id(), 160), name);
    page(
        title,
        &Story {
            v,
            history,
            columns,
            next_columns,
            snapshots,
        },
    )
}

#[derive(Template)]
#[template(path = "compare.html")]
struct Comparison<'a> {
    v: &'a Visit,
    heads: [Head; 2],
    difference: Difference,
}

pub(crate) async fn compare(v: &Visit) -> Answer {
    let (old, new) = (v.query.text("old"), v.query.text("new"));
    let difference = v.bus.message_difference(v.tenant(), old, new).await?;
    let heads = [head(v, old).await?, head(v, new).await?];
    page(
        format!(
            "{} compared with {}",
            label(&heads[1]),
            label(&heads[0]).to_lowercase()
        ),
        &Comparison { v, heads, difference },
    )
}

async fn head(v: &Visit, id: &str) -> Result<Head, Refusal> {
    Ok(v.bus.message_get(v.tenant(), id).await?.head)
}
