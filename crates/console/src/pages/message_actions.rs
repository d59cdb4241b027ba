//! The forms with which an operator, or the consumer itself, resends one message or gives it up.

use storybus_core::ops::jobs::ReplayMembers;
use storybus_inspect::history::Title;
use storybus_json::Document;
use storybus_protocol::admin::{INBOX_NOTE, Takedown};
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::{ReadMessage, Redeliver, TraceMessage, ViewQueue};

use super::jobs::overlap_warning;
use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, redirect};
use crate::text;
use crate::visit::Visit;

/// The condition on each form that makes a dead letter.
pub(super) const ONLY_THIS_MESSAGE: &str = "Do this if only this message fails. During an outage every message fails, and arrives by itself afterwards.";

fn message_page(v: &Visit) -> Link {
    v.to("message").id(v.query.text("m"))
}

fn confirmation(v: &Visit, title: String, button: String) -> Form {
    let message = text::cut(v.query.text("m"), 40);
    Form::new(v, title, button, message_page(v)).says(format!("Message {message}"))
}

/// Adds the story of the message that a form gives up, and whether the message takes that story down.
pub(super) async fn name_story(v: &Visit, form: Form) -> Form {
    // A message that the archive lacks can be given up all the same.
    let trace = async {
        v.views(TraceMessage)
            .await?
            .message_trace(v.query.text("m").parse())
            .await
    };
    let Ok(trace) = trace.await else {
        return form;
    };
    let story = match (headline(v, trace.message_id).await, trace.story_id) {
        (Some(headline), Some(id)) => Some(format!("“{headline}” ({})", text::cut(&id, 160))),
        (_, id) => id.map(|id| text::cut(&id, 160)),
    };
    let group = trace
        .correlation_id
        .map(|id| format!("with the correlation id {id}"));
    form.says_if_any(
        story
            .or(group)
            .map(|story| format!("It belongs to the story {story}.")),
    )
    .says_if_any(trace.takedown.map(Takedown::warning))
}

/// The headline in a message, if it has one and the person may read it.
pub(super) async fn headline(v: &Visit, id: MessageId) -> Option<String> {
    let message = v.views(ReadMessage).await.ok()?.message_get(Ok(id)).await.ok()?;
    let document = Document::parse(&message.body).ok()?;
    Title::of(document.root().get("payload")?).headline
}

pub(crate) async fn resend(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let message = v.query.text("m");
    let members = ReplayMembers {
        message_ids: Some(vec![message.to_owned()]),
        ..ReplayMembers::default()
    };
    let write = async {
        let job = v.queue(Redeliver).await?.replay_start(&members).await?;
        redirect(v.to("job").id(job.id))
    };
    let mut form = confirmation(v, format!("Resend this message to {name}?"), format!("Resend to {name}"))
        .says("It goes to the end of the queue, behind the later messages of its story. The consumer's filter applies.");
    if v.views(TraceMessage)
        .await?
        .is_outdated_snapshot(message.parse())
        .await?
    {
        form =
            form.says("This snapshot is outdated, so the bus sends the story's newest one again after it.");
    }
    if let Some(warning) = overlap_warning(v).await? {
        form = form.says(warning);
    }
    form.says(INBOX_NOTE).handle(v, write).await
}

pub(crate) async fn dead_letter(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let write = async {
        let order = v
            .queue(Redeliver)
            .await?
            .message_dead_letter(v.query.text("m").parse())
            .await?;
        redirect(message_page(v).with("done", if order.done { "given-up" } else { "give-up-ordered" }))
    };
    let title = format!("Move this message to the dead letters of {name}?");
    name_story(v, confirmation(v, title, "Move to the dead letters".to_owned()))
        .await
        .dangerous()
        .says(ONLY_THIS_MESSAGE)
        .says(format!(
            "{name} then gets the later messages of its story without it."
        ))
        .says("A redrive can return it, but behind those.")
        .handle(v, write)
        .await
}
