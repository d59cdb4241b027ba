//! Stories and their messages.

use storybus_core::domain::archived::Head;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::WorkspaceHandle;
use storybus_core::ops::story::new_owner;
use storybus_core::ports::stories::NamedStory;
use storybus_inspect::Inspector;
use storybus_inspect::history::{ActivityQuery, MarkedStory, StoryFilter, TitledStory};
use storybus_protocol::admin::{
    RefusalsDismissed, Story, StoryEvent, StoryMessage, StoryOwner, StoryReset, StoryStatus, StoryTimeline,
    StoryTrouble, TimelineStory,
};
use storybus_protocol::endpoint;
use storybus_protocol::rights::{RepairStory, ViewActivity, ViewWorkspace};

use crate::history::activity;
use crate::route::{Handled, Input, checked, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(list),
        typed(timeline),
        typed(reset),
        typed(dismiss_refusals),
        checked(|input| new_owner(&input.body).map(drop), hand_over),
        typed(history),
        typed(status),
    ]
}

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

async fn list(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::StoryList>,
) -> Result<Page<Story>, Refusal> {
    let (inspector, query) = (Inspector::new(workspace), input.query);
    let (search, after) = (query.search.unwrap_or_default(), query.after.as_deref());
    let Some(mark) = query.mark else {
        return Ok(inspector
            .story_search(&search, after, query.limit.0)
            .await?
            .map(titled));
    };
    let mut filter = StoryFilter::default();
    filter.search = &search;
    Ok(inspector
        .marked_stories(mark, &filter, after, query.limit.0)
        .await?
        .map(marked))
}

async fn timeline(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::StoryGet>,
) -> Result<StoryTimeline, Refusal> {
    let found = Inspector::new(workspace)
        .story_timeline(&input.id, input.query.after.as_deref(), input.query.limit.0)
        .await?;
    Ok(StoryTimeline {
        story: match found.story {
            Some(named) => TimelineStory::Known(Story {
                story_id: Some(input.id),
                ..story(named, found.is_takedown_interrupted)
            }),
            None => TimelineStory::Named { story_id: input.id },
        },
        messages: found.messages.entries.into_iter().map(story_message).collect(),
        next: found.messages.next,
    })
}

async fn reset(
    workspace: WorkspaceHandle<RepairStory>,
    input: Input<endpoint::StoryReset>,
) -> Result<StoryReset, Refusal> {
    workspace.story_reset(&input.id).await?;
    Ok(StoryReset::new(input.id))
}

async fn dismiss_refusals(
    workspace: WorkspaceHandle<RepairStory>,
    input: Input<endpoint::StoryDismissRefusals>,
) -> Result<RefusalsDismissed, Refusal> {
    workspace.story_dismiss_refusals(&input.id).await?;
    Ok(RefusalsDismissed::new(input.id))
}

async fn hand_over(
    workspace: WorkspaceHandle<RepairStory>,
    input: Input<endpoint::StoryHandOver>,
) -> Result<StoryOwner, Refusal> {
    let owner = workspace.story_hand_over(&input.id, &input.body).await?;
    Ok(StoryOwner::new(input.id, owner))
}

async fn history(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::StoryHistory>,
) -> Result<Page<StoryEvent>, Refusal> {
    let endpoint::StoryHistoryQuery { story_id, before } = input.query;
    let history = Inspector::new(workspace)
        .story_history(&story_id, before.as_deref())
        .await?;
    Ok(history.events.map(|found| StoryEvent {
        message: story_message(found.head),
        consumers: found.consumers,
        phase: found.phase,
        previous: found.previous,
        changes: found.changes,
        more_changes: found.more_changes,
    }))
}

async fn status(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::StoryStatus>,
) -> Result<StoryStatus, Refusal> {
    let (story_id, publishes) = (
        input.query.story_id,
        Inspector::new(workspace.with(ViewActivity)?),
    );
    let mut status = Inspector::new(workspace).story_status(&story_id).await?;
    let refused = ActivityQuery {
        id: Some(&story_id),
        accepted: Some(false),
        limit: MAX_REFUSALS,
        ..ActivityQuery::default()
    };
    let refusals = publishes.activity_list(&refused).await?.entries;
    status.refusals = refusals.into_iter().map(activity).collect();
    Ok(status)
}
