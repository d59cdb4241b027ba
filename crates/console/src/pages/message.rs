//! One message: its envelope, its state at each consumer, and its neighbours in the story.

use std::collections::HashMap;

use askama::Template;
use futures::future::join_all;
use storybus_core::domain::kill_notice::is_kill_notice_id;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_inspect::history::{Neighbours, Title};
use storybus_json::Document;
use storybus_protocol::admin::{
    ConsumerTrace, Delivery, DeliveryState, INBOX_NOTE, MessageTrace, NotRoutedBecause,
};
use storybus_protocol::answer::MessageState;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::push::PushAttempt;
use storybus_protocol::rights::{ReadMessage, TraceMessage, ViewQueue, ViewWorkspace};
use storybus_protocol::rule;

use super::names::Names;
use super::reach::{Reach, Status};
use crate::link::Link;
use crate::outline::Outline;
use crate::reply::{self, Answer, Content, Page};
use crate::text;
use crate::visit::{PAGE, Visit};

#[derive(Template)]
#[template(path = "message.html")]
struct Message<'a> {
    v: &'a Visit,
    trace: &'a MessageTrace,
    names: Names,
    neighbours: Neighbours,
    /// The exact bytes, if the person may read them.
    body: Option<&'a str>,
    outline: Option<(Outline, Vec<String>)>,
    next: Option<usize>,
    /// Its delivery to all consumers in a sentence, and the class of that note.
    delivery: (String, &'static str),
    /// The last attempt at each webhook that keeps failing for it.
    failed_pushes: HashMap<ConnectionId, PushAttempt>,
}

fn may_be_first_in_queue(delivery: &Delivery) -> bool {
    delivery.may_be_queued() && delivery.waits_behind.is_none()
}

/// A consumer whose attempts the person may not see, or that was just deleted, has none.
async fn failed_pushes(v: &Visit, trace: &MessageTrace) -> HashMap<ConnectionId, PushAttempt> {
    let mut reads = Vec::new();
    let queued = (trace.consumers.iter()).filter(|it| it.deliveries.iter().any(may_be_first_in_queue));
    for consumer in queued.take(PAGE) {
        let id = &consumer.client_id;
        reads.push(async move {
            let queue = v.principal.queue(v.tenant(), id.as_str(), ViewQueue).await.ok()?;
            queue.consumer().push()?;
            let attempts = queue.push_attempt_list(Some(trace.message_id));
            let last = attempts.await.ok()?.into_iter().find(|attempt| attempt.waiting)?;
            Some((id.clone(), last))
        });
    }
    join_all(reads).await.into_iter().flatten().collect()
}

impl Message<'_> {
    fn failed_push(&self, consumer: &ConsumerTrace) -> Option<&PushAttempt> {
        self.failed_pushes.get(&consumer.client_id)
    }

    fn badge(consumer: &ConsumerTrace, delivery: &Delivery) -> (&'static str, &'static str) {
        match Status::of_delivery(consumer, delivery) {
            Status::Queued => ("Put in its queue", "info"),
            status => status.badge(),
        }
    }

    /// The confirmation of an action on this message in a consumer's queue.
    fn action(&self, page: &str, consumer: &ConsumerTrace) -> Link {
        self.v
            .to(page)
            .id(&consumer.client_id)
            .with("m", self.trace.message_id)
    }

    /// Not where it is a dead letter or still queued, or where the consumer's filter would leave it out.
    fn may_resend(&self, consumer: &ConsumerTrace) -> bool {
        let has_left = |delivery: &Delivery| match delivery.state {
            DeliveryState::Waiting | DeliveryState::InFlight | DeliveryState::DeadLettered => false,
            DeliveryState::NotRouted => matches!(
                delivery.excluded_by,
                Some(NotRoutedBecause::JoinedLater | NotRoutedBecause::FormerFilter)
            ),
            DeliveryState::Delivered | DeliveryState::Acknowledged | DeliveryState::Gone => true,
        };
        self.v.may_redeliver() && self.trace.archived && consumer.deliveries.iter().all(has_left)
    }

    /// Where it may hold back its story. SQS does not say whether it does.
    fn may_give_up(&self, consumer: &ConsumerTrace) -> bool {
        let may_block = |delivery: &Delivery| match delivery.state {
            _ if delivery.waits_behind.is_some() => false,
            DeliveryState::Waiting | DeliveryState::InFlight => delivery.receive_count > Some(0),
            DeliveryState::Delivered => true,
            _ => delivery.may_be_purged,
        };
        self.v.may_redeliver()
            && (consumer.deliveries.iter().any(may_block) || self.failed_push(consumer).is_some())
    }

    fn offers_resend(&self) -> bool {
        self.trace
            .consumers
            .iter()
            .any(|consumer| self.may_resend(consumer))
    }
}

async fn trace(v: &Visit) -> Result<MessageTrace, Refusal> {
    match v.views(TraceMessage).await?.message_trace(v.id().parse()).await {
        Ok(trace) => Ok(trace),
        Err(refusal) if refusal.kind != RefusalKind::NotFound => Err(refusal),
        _ => {
            let why = "there is no such message in this workspace. It may be older than the archive; refused messages are listed under Activity";
            Err(Refusal::policy(
                RefusalKind::NotFound,
                rule::MESSAGE_NOT_FOUND,
                why,
            ))
        }
    }
}

#[derive(Template)]
#[template(path = "kill_notice.html")]
struct KillNoticePage;

pub(crate) async fn show(v: &Visit) -> Answer {
    let mut trace = match trace(v).await {
        Err(_) if v.id().parse().is_ok_and(is_kill_notice_id) => {
            return reply::page("The last snapshot of an erased story", &KillNoticePage);
        }
        trace => trace?,
    };
    let (mut neighbours, mut message) = (Neighbours::default(), None);
    if trace.archived && v.may_view() {
        neighbours = v
            .views(ViewWorkspace)
            .await?
            .message_neighbours(trace.message_id)
            .await?;
    }
    if trace.archived && v.may_read() {
        message = Some(v.views(ReadMessage).await?.message_get(v.id().parse()).await?);
    }
    let producer = v.consumer().is_none().then_some(trace.producer_id.as_str());
    let names = Names::of(v, producer.into_iter().collect()).await;
    let failed_pushes = failed_pushes(v, &trace).await;
    let reach = Reach::of([(None, &trace.consumers[..])]);
    let delivery = (reach.sentence(), reach.class());
    trace.consumers.sort_by_cached_key(|consumer| {
        (
            Status::of(consumer).min(Status::Waiting),
            consumer.name.to_lowercase(),
        )
    });
    let skipped = v
        .query
        .text("cursor")
        .parse()
        .unwrap_or(0)
        .min(trace.consumers.len());
    trace.consumers.drain(..skipped);
    let next = (trace.consumers.len() > PAGE).then_some(skipped + PAGE);
    trace.consumers.truncate(PAGE);

    let body = message
        .as_ref()
        .and_then(|message| str::from_utf8(&message.body).ok());
    let document = body.and_then(|body| Document::parse(body.as_bytes()).ok());
    let headline = document
        .as_ref()
        .and_then(|document| Title::of(document.root().get("payload")?).headline);
    let message_type = trace.message_type.as_deref().map(|name| text::cut(name, 100));
    let outline = document
        .as_ref()
        .map(|document| Outline::of(document.root(), v.query.text("at"), v.about("message")));
    let name = headline.or(message_type);
    let lead = if name.is_some() { "Message: " } else { "" };
    let message = Message {
        v,
        trace: &trace,
        names,
        neighbours,
        body,
        outline,
        next,
        delivery,
        failed_pushes,
    };
    let page = Page::new(name.unwrap_or_else(|| "Message".to_owned()), &message);
    Ok(Content::Page(Page { lead, ..page }))
}

pub(crate) async fn download(v: &Visit) -> Answer {
    let id = trace(v).await?.message_id.to_string();
    let message = v.views(ReadMessage).await?.message_get(id.parse()).await?;
    v.workspace(ReadMessage)
        .await?
        .audit_download("message", &id, 1)
        .await?;
    reply::download(&id, message.body)
}
