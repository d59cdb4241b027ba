//! The commands of `storybus stories` that work on one story, such as its reset and its erasure.

use std::time::Duration;

use storybus_client::{Document, Named as _};
use storybus_protocol::admin::{
    Consumer, DISMISSAL_NOTE, ERASURE_NOTE, Erasure, Operator, Producer, RESET_NOTE, TAKEDOWN_DISMISSAL_NOTE,
    TakedownDismissalMembers, UNKNOWN_STORY_NOTE,
};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rule;
use storybus_protocol::words::count;

use super::api::{Api, note_more};
use super::flags::Paging;
use super::names::Resource as _;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::refusals::refused;
use crate::output::{self, Cell, Table};

/// The pause between two looks at an erasure.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) fn snapshot(api: &Api, story_id: &str) -> Result<(), Failure> {
    let found = match &api.consumer {
        Some(consumer) => api.call(consumer.snapshot(story_id))?,
        None => api.call(api.operator.snapshot(api.workspace_id()?, story_id))?,
    };
    let why = || {
        format!(
            "the bus keeps no snapshot of {:?} that this client may read",
            plain(story_id)
        )
    };
    output::text(&found.ok_or_else(|| refused(rule::STORY_NOT_FOUND, why()))?)
}

pub(super) fn reset(api: &Api, story_id: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let workspace = api.workspace_id()?;
    output::note(RESET_NOTE);
    output::confirm(&format!("Reset the story {story_id}"), yes)?;
    let check = format!("storybus audit --action story.reset{}", api.carried);
    let answer = api.call_once(api.operator.reset_story(workspace, story_id), &check)?;
    if json {
        return output::answer(answer.json());
    }
    output::text(&format!("reset the story {}\n", plain(story_id)))
}

pub(super) fn dismiss_refusals(api: &Api, story_id: &str, yes: bool, json: bool) -> Result<(), Failure> {
    let workspace = api.workspace_id()?;
    output::note(DISMISSAL_NOTE);
    output::confirm(&format!("Dismiss the refusals of the story {story_id}"), yes)?;
    let check = format!("storybus stories list --mark refused{}", api.carried);
    let answer = api.call_once(api.operator.dismiss_refusals(workspace, story_id), &check)?;
    if json {
        return output::answer(answer.json());
    }
    output::text(&format!(
        "dismissed the refusals of the story {}\n",
        plain(story_id)
    ))
}

pub(super) fn dismiss_takedowns(
    api: &Api,
    consumer: &str,
    story_ids: &[String],
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let consumer = api.named::<Consumer>(consumer)?;
    let which = TakedownDismissalMembers {
        story_ids: (!story_ids.is_empty()).then(|| story_ids.to_vec()),
    };
    output::note(TAKEDOWN_DISMISSAL_NOTE);
    output::confirm(
        &format!("Dismiss the missing takedowns of {}", consumer.name),
        yes,
    )?;
    let answer = api.call(
        api.operator
            .dismiss_takedowns(consumer.tenant.as_str(), consumer.id(), &which),
    )?;
    if json {
        return output::answer(answer.json());
    }
    output::text(&format!(
        "dismissed {}\n",
        count(answer.dismissed, "takedown", "takedowns")
    ))
}

pub(super) fn hand_over(api: &Api, story_id: &str, producer: &str, json: bool) -> Result<(), Failure> {
    let owner = api.named::<Producer>(producer)?;
    let answer = api.call(
        api.operator
            .hand_over_story(owner.tenant.as_str(), story_id, owner.id()),
    )?;
    if json {
        return output::answer(answer.json());
    }
    output::text(&format!(
        "the story {} belongs to {}\n",
        plain(story_id),
        owner.label()
    ))
}

pub(super) fn erase(api: &Api, story_id: &str, wait: bool, yes: bool, json: bool) -> Result<(), Failure> {
    let workspace = api.workspace_id()?;
    let preview = api.call(api.operator.preview_erasure(workspace, story_id))?;
    match preview.unknown {
        true => output::note(&format!("warning: {UNKNOWN_STORY_NOTE}")),
        // Without a question, the headline would only end up in a script's log.
        false => output::note(&format!(
            "\"{}\" has {}{} in the archive.",
            plain(preview.headline.as_deref().filter(|_| !yes).unwrap_or(story_id)),
            if preview.complete { "" } else { "at least " },
            output::count(preview.messages, "message", "messages")
        )),
    }
    output::note(ERASURE_NOTE);
    output::confirm(&format!("Erase the story {story_id}"), yes)?;
    let check = format!("storybus stories erasures{}", api.carried);
    let mut job = api.call_once(api.operator.erase_story(workspace, story_id), &check)?;
    while wait && job.finished_at.is_none() {
        api.pause(PAUSE);
        job = api.call(api.operator.erasure(workspace, job.job_id.as_str()))?;
    }
    if json {
        return output::answer(job.json());
    }
    print(api, std::slice::from_ref(&job))?;
    if !job.tell_by_hand.is_empty() {
        let consumers = api.names::<Consumer>();
        let names = job.tell_by_hand.iter().map(ConnectionId::as_str);
        let names = Vec::from_iter(names.map(|id| consumers.only(id).unwrap_or(id))).join(", ");
        output::note(&format!(
            "tell by hand: {}. They get no kill, and may have the story's text from its events",
            plain(&names)
        ));
    }
    let details = format!("storybus jobs show {}{}", job.job_id, api.carried);
    output::next(&Vec::from_iter(
        (!wait)
            .then_some((check, "see when it is done"))
            .into_iter()
            .chain([(details, "see which consumers were told")]),
    ))
}

pub(super) fn erasures(api: &Api, paging: &Paging, json: bool) -> Result<(), Failure> {
    let all = api.list(api.operator.erasures(api.workspace_id()?), paging)?;
    if json {
        return output::answer(&all.json());
    }
    print(api, &all.entries)?;
    note_more(all.next.as_deref());
    Ok(())
}

fn print(api: &Api, jobs: &[Document<Erasure>]) -> Result<(), Failure> {
    let operators = api.names::<Operator>();
    let mut table = Table::new(&["JOB", "STORY", "STATE", "ERASED", "CREATED", "BY", "TOLD"]);
    for job in jobs {
        table.row(vec![
            Cell::value(&job.job_id),
            Cell::value(&job.story_id),
            Cell::value(&job.text_at("/state")),
            Cell::value(&job.erased),
            Cell::time(job.created_at),
            operators.cell(&job.created_by),
            Cell::new(output::count(job.told.len() as u64, "consumer", "consumers")),
        ]);
    }
    table.print("no erasures in the last 30 days")
}
