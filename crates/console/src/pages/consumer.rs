//! One consumer: its health and settings; pause, resume and purge.

use askama::Template;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::admin::{TAKEDOWN_DISMISSAL_NOTE, TakedownDismissalMembers};
use storybus_protocol::finding::{FindingCause, NextStep};
use storybus_protocol::health::Problem;
use storybus_protocol::rights::{ControlQueue, ViewQueue};

use super::clients::Details;
use super::diagnosis::Diagnosis;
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
    let consumer = v.queue(ViewQueue).await?.consumer();
    let d = Diagnosis::of(v, storybus_inspect::health_of(&v.queue(ViewQueue).await?).await?);
    let is_paused = d.health.problems.contains(&Problem::Paused);
    let alert = d
        .severity()
        .needs_attention()
        .then(|| d.notes[0].label.to_owned());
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
    let name = v.queue(ViewQueue).await?.consumer().name;
    Ok(Form::new(
        v,
        format!("{verb} {name}?"),
        format!("{verb} {name}"),
        v.about("consumer"),
    ))
}

pub(crate) async fn dismiss_takedowns(v: &Visit) -> Answer {
    let health = storybus_inspect::health_of(&v.queue(ViewQueue).await?).await?;
    let mut findings = health.findings.iter();
    let missing = findings.find(|it| matches!(it.cause, FindingCause::TakedownMissing { .. }));
    let form = confirmation(v, "Dismiss the missing takedowns of")
        .await?
        .dangerous()
        .says(match missing {
            Some(finding) => format!("It {}.", finding.summary),
            None => "It lacks no takedown now.".to_owned(),
        })
        .says(TAKEDOWN_DISMISSAL_NOTE);
    let write = async {
        let all = TakedownDismissalMembers::default();
        let dismissed = v
            .queue(ControlQueue)
            .await?
            .takedowns_dismiss(&all)
            .await?
            .dismissed;
        redirect(
            v.about("consumer")
                .with("done", "takedowns-dismissed")
                .with("count", dismissed),
        )
    };
    form.handle(v, write).await
}

/// `done` chooses the notice of the next page.
async fn set_paused(v: &Visit, paused: bool, done: &str) -> Answer {
    let members = ConsumerMembers {
        paused: Some(paused),
        ..ConsumerMembers::default()
    };
    v.queue(ControlQueue).await?.consumer_update(&members).await?;
    redirect(v.about("consumer").with("done", done))
}

pub(crate) async fn pause(v: &Visit) -> Answer {
    let consumer = v.queue(ViewQueue).await?.consumer();
    let effect = match consumer.has_direct_reader() && v.bus.limits().role_arn_prefix.is_some() {
        true => NextStep::StopReader.advice().unwrap_or_default(),
        false => "It gets no messages until you resume it. Messages wait for up to 14 days.",
    };
    let form = confirmation(v, "Pause").await?.says(effect);
    form.repeatable().handle(v, set_paused(v, true, "paused")).await
}

pub(crate) async fn resume(v: &Visit) -> Answer {
    let form = confirmation(v, "Resume")
        .await?
        .says("It receives the waiting messages, each story in order.");
    form.repeatable().handle(v, set_paused(v, false, "resumed")).await
}

/// Resuming a consumer also ends the back-offs of its endpoint.
pub(crate) async fn send_waiting(v: &Visit) -> Answer {
    let form = confirmation(v, "Send all waiting messages to")
        .await?
        .says("The bus sends them now, whatever their back-off and Retry-After are. If the consumer is paused, this resumes it.");
    form.handle(v, set_paused(v, false, "sending")).await
}

pub(crate) async fn enable(v: &Visit) -> Answer {
    let members = ConsumerMembers {
        disabled: Some(false),
        ..ConsumerMembers::default()
    };
    let write = async {
        v.queue(ControlQueue).await?.consumer_update(&members).await?;
        redirect(v.about("consumer").with("done", "saved"))
    };
    let form = confirmation(v, "Enable")
        .await?
        .says("It can log in again, and receives the waiting messages unless it is paused.");
    form.repeatable().handle(v, write).await
}

pub(crate) async fn purge(v: &Visit) -> Answer {
    let preview = v.queue(ViewQueue).await?.purge_preview().await?;
    let messages = text::count(preview.messages, "message");
    let mut form = confirmation(v, "Purge the queue of")
        .await?
        .dangerous()
        .says(format!("This deletes the {messages} in the queue, and any that arrive before you confirm."))
        .says_if_any(preview.takedowns.warning())
        .says(match preview.replay_from {
            Some(from) => format!("Dead letters stay. A replay from {} delivers the messages again from the archive. Those that a replay or a redrive has queued need an earlier time.", v.zone.full(&from)),
            None => "Dead letters stay. A replay can deliver the messages again from the archive.".to_owned(),
        })
        .says_if_any(preview.unfinished_jobs.first().map(|job| {
            format!("The job {job} has not finished, and will fill the queue again. To prevent that, cancel it first.")
        }));
    let lasts = !v.bus.ports().capabilities.purge_lasts.is_zero();
    form = form.says_if_any(lasts.then_some(SLOW_PURGE));
    let write = async {
        let purged = v.queue(ControlQueue).await?.purge().await?;
        let done = v.about("consumer").with("done", "purged").with("count", purged);
        // SQS does not say how old its messages are, so the replay covers all that a queue can hold.
        let unknown = lasts.then(|| v.now.minus(RETENTION));
        let from = preview.replay_from.or(unknown).map(|at| at.to_rfc3339());
        redirect(done.with("purged-from", from.unwrap_or_default()))
    };
    form.handle(v, write).await
}
