//! One consumer: its health and settings; pause, resume and purge.

use askama::Template;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_protocol::health::Problem;

use super::clients::Details;
use super::diagnosis::{DELIBERATE, Diagnosis, READS_DESPITE_PAUSE, reads_despite_pause};
use crate::form::Form;
use crate::reply::{Answer, Content, Page, redirect};
use crate::text;
use crate::visit::Visit;

const SLOW_PURGE: &str = "SQS goes on deleting for a minute. The bus then delivers again what was published meanwhile, and other replays and redrives wait as long.";

#[derive(Template)]
#[template(path = "consumer.html")]
struct Consumer<'a> {
    v: &'a Visit,
    d: Diagnosis,
    is_paused: bool,
    details: Details<'a>,
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let consumer = v.principal.consumer_get(v.tenant(), v.id()).await?;
    let d = Diagnosis::of(
        v,
        v.principal.health_get(v.tenant(), v.id()).await?,
        Some(&consumer),
    );
    let is_paused = d.health.problems.contains(&Problem::Paused);
    let alert = (d.rank() < DELIBERATE).then(|| d.findings[0].label.to_owned());
    let details = Details { v, client: &consumer };
    let page = Page::new(
        &consumer.name,
        &Consumer {
            v,
            d,
            is_paused,
            details,
        },
    );
    Ok(Content::Page(Page { alert, ..page }))
}

async fn confirmation(v: &Visit, verb: &str) -> Result<Form, Refusal> {
    let name = v.principal.consumer_get(v.tenant(), v.id()).await?.name;
    Ok(Form::new(
        v,
        format!("{verb} {name}?"),
        format!("{verb} {name}"),
        v.about("consumer"),
    ))
}

async fn set_paused(v: &Visit, paused: bool) -> Answer {
    let members = ConsumerMembers {
        paused: Some(paused),
        ..ConsumerMembers::default()
    };
    v.principal.consumer_update(v.tenant(), v.id(), &members).await?;
    redirect(
        v.about("consumer")
            .with("done", if paused { "paused" } else { "resumed" }),
    )
}

pub(crate) async fn pause(v: &Visit) -> Answer {
    let consumer = v.principal.consumer_get(v.tenant(), v.id()).await?;
    let effect = match reads_despite_pause(v, &consumer) {
        true => READS_DESPITE_PAUSE,
        false => "It gets no messages until you resume it. Messages wait for up to 14 days.",
    };
    let form = confirmation(v, "Pause").await?.says(effect);
    form.handle(v, set_paused(v, true)).await
}

pub(crate) async fn resume(v: &Visit) -> Answer {
    let form = confirmation(v, "Resume")
        .await?
        .says("It receives the waiting messages, each story in order.");
    form.handle(v, set_paused(v, false)).await
}

pub(crate) async fn purge(v: &Visit) -> Answer {
    let queue = v.principal.consumer_queue(v.tenant(), v.id()).await?;
    let messages = text::count(queue.visible + queue.in_flight, "message");
    let mut form = confirmation(v, "Purge the queue of")
        .await?
        .dangerous()
        .says(format!(
            "This deletes the {messages} in the queue, and any that arrive before you confirm."
        ))
        .says("Dead letters stay. A replay can deliver the messages again from the archive. Kills are deleted too. So afterwards replay the type story.context for the period of these messages.");
    if !v.bus.ports().capabilities.purge_lasts.is_zero() {
        form = form.says(SLOW_PURGE);
    }
    let write = async {
        let purged = v.principal.consumer_purge(v.tenant(), v.id()).await?;
        redirect(v.about("consumer").with("done", "purged").with("count", purged))
    };
    form.handle(v, write).await
}
