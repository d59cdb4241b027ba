//! What an operator does with one story: download its last snapshot, dismiss its refusals, reset it,
//! hand it over, erase it.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_protocol::admin::{
    DISMISSAL_NOTE, ERASURE_NOTE, HandoverMembers, RESET_NOTE, UNKNOWN_STORY_NOTE,
};
use storybus_protocol::rights::{EraseStory, ReadMessage, ReadStory, RepairStory, ViewWorkspace};

use crate::form::{Field, Form, Input};
use crate::reply::{self, Answer, redirect};
use crate::text;
use crate::visit::Visit;

fn confirmation(v: &Visit, verb: &str) -> Form {
    let title = format!("{verb} the story {}?", text::cut(v.id(), 80));
    Form::new(v, title, format!("{verb} the story"), v.about("story"))
}

pub(crate) async fn download(v: &Visit) -> Answer {
    let snapshot = v.workspace(ReadStory).await?.snapshot(v.id()).await?;
    let id = snapshot.head.message_id.to_string();
    v.workspace(ReadMessage)
        .await?
        .audit_download("message", &id, 1)
        .await?;
    reply::download(&id, snapshot.body.to_vec())
}

pub(crate) async fn reset(v: &Visit) -> Answer {
    let write = async {
        v.workspace(RepairStory).await?.story_reset(v.id()).await?;
        redirect(v.about("story").with("done", "reset"))
    };
    confirmation(v, "Reset")
        .dangerous()
        .says(RESET_NOTE)
        .handle(v, write)
        .await
}

pub(crate) async fn dismiss_refusals(v: &Visit) -> Answer {
    let write = async {
        v.workspace(RepairStory)
            .await?
            .story_dismiss_refusals(v.id())
            .await?;
        redirect(v.about("story").with("done", "dismissed"))
    };
    let title = format!("Dismiss the refusals of the story {}?", text::cut(v.id(), 80));
    Form::new(v, title, "Dismiss the refusals", v.about("story"))
        .says(DISMISSAL_NOTE)
        .handle(v, write)
        .await
}

pub(crate) async fn hand_over(v: &Visit) -> Answer {
    let story = v
        .views(ViewWorkspace)
        .await?
        .story_timeline(v.id(), None, 1)
        .await?
        .story;
    let owner = story.as_ref().and_then(|named| named.story.state.owner());
    let producers = v
        .workspace(ViewWorkspace)
        .await?
        .producer_list(None, MAX_PAGE)
        .await?
        .entries;
    let choices = producers.into_iter().map(|it| (it.id.into(), it.name)).collect();
    let mut form = confirmation(v, "Hand over").says(match v.workspace(ViewWorkspace).await?.stored().clone().enforce_story_owner {
        true => "Only the owner may publish snapshots of the story.",
        false => "This workspace does not enforce owners, so any producer of snapshots may still change the story.",
    });
    form.fields = vec![Field::new("producer_id", "Owner", Input::Select(choices), owner)];
    let members = HandoverMembers {
        producer_id: v.form.get("producer_id").map(str::to_owned),
    };
    let write = async {
        v.workspace(RepairStory)
            .await?
            .story_hand_over(v.id(), &members)
            .await?;
        redirect(v.about("story").with("done", "saved"))
    };
    form.handle(v, write).await
}

pub(crate) async fn erase(v: &Visit) -> Answer {
    let preview = v.workspace(EraseStory).await?.erasure_preview(v.id()).await?;
    let extent = format!(
        "“{}” has {}{} in the archive.",
        text::cut(preview.headline.as_deref().unwrap_or(v.id()), 200),
        if preview.complete { "" } else { "at least " },
        text::count(preview.messages, "message")
    );
    let mut form = confirmation(v, "Erase")
        .dangerous()
        .says(if preview.unknown {
            UNKNOWN_STORY_NOTE
        } else {
            &extent
        })
        .says(ERASURE_NOTE);
    form.fields = vec![Field::checkbox(
        "sure",
        "Confirmation",
        "I understand that this cannot be undone",
        false,
    )];
    let write = async {
        if v.form.get("sure").is_none() {
            return Err(Refusal::request_invalid("/sure", "tick it to erase the story"));
        }
        let job = v.workspace(EraseStory).await?.erasure_start(v.id()).await?;
        redirect(v.to("job").id(job.id))
    };
    form.handle(v, write).await
}
