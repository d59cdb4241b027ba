//! Stories and their messages.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::archived::Head;
use storybus_core::ports::stories::NamedStory;
use storybus_inspect::history::{ActivityQuery, MarkedStory, StoryFilter, TitledStory};
use storybus_protocol::admin::{
    HandoverMembers, RefusalsDismissed, Story, StoryEvent, StoryMessage, StoryOwner, StoryReset,
    StoryTimeline, StoryTrouble, TimelineStory,
};

use crate::answer::{Answer, json, list};
use crate::extract::{Call, Outcome, Query, authorized, inspecting, object, page};
use crate::history::activity;
use crate::members::refuse_all;

/// How many refusals the status of a story lists.
const MAX_REFUSALS: usize = 5;

fn titled(
    TitledStory {
        named,
        title,
        is_takedown_interrupted,
    }: TitledStory,
) -> Story {
    Story {
        headline: title.headline,
        slug: title.slug,
        phase: title.phase,
        ..story(named, is_takedown_interrupted)
    }
}

fn marked(found: MarkedStory) -> Story {
    Story {
        marks: found.marks.iter().map(|mark| mark.name().to_owned()).collect(),
        refused_snapshot: found.refused,
        ..titled(found.story)
    }
}

fn story(named: NamedStory, is_interrupted: bool) -> Story {
    let state = &named.story.state;
    Story {
        head: named.story.head,
        sequence_number: state.sequence_number().map(str::to_owned),
        updated_at: state.updated_at().map(str::to_owned),
        story_type: state.story_type().map(str::to_owned),
        correlation_id: state.correlation_id().to_owned(),
        headline: None,
        slug: None,
        phase: None,
        begun_at: named.begun_at,
        owner: state.owner().cloned(),
        reset: state.is_reset(),
        story_id: named.story_id,
        marks: Vec::from_iter(is_interrupted.then(|| StoryTrouble::Interrupted.name().to_owned())),
        refused_snapshot: None,
    }
}

pub(crate) fn story_message(head: Head) -> StoryMessage {
    StoryMessage {
        message_id: head.message_id,
        message_type: head.attributes.message_type,
        published_at: head.published_at,
        producer_id: head.attributes.producer_id,
        system_id: head.attributes.system_id,
        correlation_id: head.attributes.correlation_id,
        story_id: head.about.story_id,
        sequence_number: head.about.sequence_number,
    }
}

/// `GET …/stories?search=&mark=`: the newest story first.
pub(crate) async fn story_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let (after, limit, search) = (
        query.text("after"),
        query.limit(),
        query.text("search").unwrap_or_default(),
    );
    let names = StoryTrouble::FILTERS.map(StoryTrouble::name).join(", ");
    let mark = query.parsed("mark", &format!("one of {names}"), StoryTrouble::filter_named);
    query.finish()?;
    if let Some(mark) = mark {
        let mut filter = StoryFilter::default();
        filter.search = &search;
        let found = inspector
            .marked_stories(tenant, mark, &filter, after.as_deref(), limit)
            .await?;
        return list("stories", found.entries.into_iter().map(marked), found.next);
    }
    let found = inspector
        .story_search(tenant, &search, after.as_deref(), limit)
        .await?;
    list("stories", found.entries.into_iter().map(titled), found.next)
}

/// `GET …/stories/{story}`: a story with what was published about it.
pub(crate) async fn story_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    let (after, limit) = page(call)?;
    let found = inspector
        .story_timeline(tenant, story_id, after.as_deref(), limit)
        .await?;
    let story_id = story_id.to_owned();
    let timeline = StoryTimeline {
        story: match found.story {
            Some(named) => TimelineStory::Known(Story {
                story_id: Some(story_id),
                ..story(named, found.is_takedown_interrupted)
            }),
            None => TimelineStory::Named { story_id },
        },
        messages: found.messages.entries.into_iter().map(story_message).collect(),
        next: found.messages.next,
    };
    json(StatusCode::OK, &timeline)
}

/// `POST …/stories/{story}/reset`.
pub(crate) async fn reset(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    principal.story_reset(tenant, story_id).await?;
    json(StatusCode::OK, &StoryReset::new(story_id.to_owned()))
}

/// `POST …/stories/{story}/dismiss-refusals`.
pub(crate) async fn dismiss_refusals(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    principal.story_dismiss_refusals(tenant, story_id).await?;
    json(StatusCode::OK, &RefusalsDismissed::new(story_id.to_owned()))
}

/// `POST …/stories/{story}/handover`.
pub(crate) async fn hand_over(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    let (members, shape) = object(call, |members| members.request::<HandoverMembers>())?;
    refuse_all(shape, Vec::new())?;
    let owner = principal.story_hand_over(tenant, story_id, &members).await?;
    json(StatusCode::OK, &StoryOwner::new(story_id.to_owned(), owner))
}

/// `GET …/story-history?story_id=&before=`: the newest message first.
pub(crate) async fn story_history(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let (story_id, before) = (query.required("story_id"), query.text("before"));
    query.finish()?;
    let found = inspector
        .story_history(tenant, &story_id, before.as_deref())
        .await?
        .events;
    let events = found.entries.into_iter().map(|found| StoryEvent {
        message: story_message(found.head),
        consumers: found.consumers,
        phase: found.phase,
        previous: found.previous,
        changes: found.changes,
        more_changes: found.more_changes,
    });
    list("events", events, found.next)
}

/// `GET …/story-status?story_id=`.
pub(crate) async fn status(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let story_id = query.required("story_id");
    query.finish()?;
    let mut status = inspector.story_status(tenant, &story_id).await?;
    let refused = ActivityQuery {
        id: Some(&story_id),
        accepted: Some(false),
        limit: MAX_REFUSALS,
        ..ActivityQuery::default()
    };
    let refusals = inspector.activity_list(tenant, &refused).await?.entries;
    status.refusals = refusals.into_iter().map(activity).collect();
    json(StatusCode::OK, &status)
}
