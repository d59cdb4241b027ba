//! The forms with which an operator, or the consumer itself, resends one message or gives it up.

use storybus_core::ops::jobs::ReplayMembers;
use storybus_protocol::admin::INBOX_NOTE;

use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, redirect};
use crate::text;
use crate::visit::Visit;

fn message_page(v: &Visit) -> Link {
    v.to("message").id(v.query.text("m"))
}

fn confirmation(v: &Visit, title: String, button: String) -> Form {
    let message = text::cut(v.query.text("m"), 40);
    Form::new(v, title, button, message_page(v)).says(format!("Message {message}"))
}

pub(crate) async fn resend(v: &Visit) -> Answer {
    let name = v.principal.consumer_get(v.tenant(), v.id()).await?.name;
    let members = ReplayMembers {
        message_ids: Some(vec![v.query.text("m").to_owned()]),
        ..ReplayMembers::default()
    };
    let write = async {
        let job = v.principal.replay_start(v.tenant(), v.id(), &members).await?;
        redirect(v.to("job").id(job.id))
    };
    confirmation(v, format!("Resend this message to {name}?"), format!("Resend to {name}"))
        .says("It goes to the end of the queue, behind the newer messages of its story. The consumer's filter applies.")
        .says(INBOX_NOTE)
        .handle(v, write)
        .await
}

pub(crate) async fn dead_letter(v: &Visit) -> Answer {
    let name = v.principal.consumer_get(v.tenant(), v.id()).await?.name;
    let write = async {
        let order = v
            .principal
            .message_dead_letter(v.tenant(), v.id(), v.query.text("m"))
            .await?;
        redirect(message_page(v).with("done", if order.done { "given-up" } else { "give-up-ordered" }))
    };
    let title = format!("Move this message to the dead letters of {name}?");
    confirmation(v, title, "Move to the dead letters".to_owned())
        .dangerous()
        .says(format!(
            "{name} then gets the later messages of its story without it."
        ))
        .says("A redrive can return it, but behind those.")
        .handle(v, write)
        .await
}
