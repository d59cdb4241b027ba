//! The attempts at a consumer's push endpoint, the messages that wait for it, and the test request.

use std::collections::HashMap;

use askama::Template;
use futures::future::join_all;
use storybus_core::domain::connection::Role;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::push::Order;
use storybus_json::Document;
use storybus_protocol::id::MessageId;
use storybus_protocol::push::{PushAttempt, PushResult};
use storybus_protocol::rights::{ReadQueue, Redeliver, ViewQueue};

use super::message_actions::{ONLY_THIS_MESSAGE, headline, name_story};
use crate::form::Form;
use crate::link::Link;
use crate::outline::Outline;
use crate::reply::{Answer, page, redirect};
use crate::visit::Visit;

#[derive(Template)]
#[template(path = "push_attempts.html")]
struct Attempts<'a> {
    v: &'a Visit,
    name: &'a str,
    has_endpoint: bool,
    /// How many messages are in the queue besides those that the page lists as waiting.
    unlisted: u64,
    /// The one message whose attempts these are.
    message: Option<MessageId>,
    attempts: Vec<PushAttempt>,
    /// Of the messages that hold up a story.
    headlines: HashMap<MessageId, String>,
    /// The envelope of the one message.
    outline: Option<Outline>,
}

/// For so many waiting messages the page reads the headline.
const MAX_HEADLINES: usize = 10;

/// Consecutive attempts at one message with the same result.
struct FoldedAttempts<'a> {
    newest: &'a PushAttempt,
    oldest: &'a PushAttempt,
    count: usize,
}

impl Attempts<'_> {
    /// Answers often differ only in a time or a request id, so only one message's own page compares them.
    fn folded(&self) -> Vec<FoldedAttempts<'_>> {
        let mut rows: Vec<FoldedAttempts<'_>> = Vec::new();
        for attempt in &self.attempts {
            let is_alike = |other: &PushAttempt| {
                (other.status, &other.error) == (attempt.status, &attempt.error)
                    && (self.message.is_none() || other.answer == attempt.answer)
            };
            match rows
                .iter_mut()
                .rfind(|row| row.newest.message_id == attempt.message_id)
            {
                Some(row) if is_alike(row.newest) => (row.oldest, row.count) = (attempt, row.count + 1),
                _ => rows.push(FoldedAttempts {
                    newest: attempt,
                    oldest: attempt,
                    count: 1,
                }),
            }
        }
        rows
    }

    fn story_name(&self, attempt: &PushAttempt) -> Option<String> {
        let name = self
            .headlines
            .get(&attempt.message_id)
            .or(attempt.story_id.as_ref())?;
        Some(crate::text::cut(name, 160))
    }

    /// By story, so that a retry moves no row from under the pointer.
    fn waiting(&self) -> Vec<&PushAttempt> {
        let mut waiting = Vec::from_iter(self.attempts.iter().filter(|attempt| attempt.waiting));
        waiting.sort_by_key(|attempt| (&attempt.story_id, attempt.message_id));
        waiting
    }
}

fn badge(attempt: &PushAttempt) -> (&'static str, &'static str) {
    match attempt.result {
        PushResult::Delivered => ("Delivered", "good"),
        PushResult::Rejected => ("Rejected", "bad"),
        _ => ("Failed", "bad"),
    }
}

fn message(v: &Visit) -> Result<Option<MessageId>, Refusal> {
    let id = v
        .query
        .get("m")
        .filter(|id| !id.is_empty())
        .map(str::parse)
        .transpose();
    id.map_err(|_| Refusal::request_invalid("", "the address has no valid message id"))
}

fn attempts_at(v: &Visit, message: &str) -> Link {
    v.about("push-attempts").with("m", message)
}

pub(crate) async fn attempts(v: &Visit) -> Answer {
    let (consumer, message) = (v.queue(ViewQueue).await?.consumer(), message(v)?);
    let attempts = v.queue(ViewQueue).await?.push_attempt_list(message).await?;
    let waiting = attempts
        .iter()
        .rev()
        .filter(|attempt| attempt.waiting)
        .take(MAX_HEADLINES);
    let reads: Vec<_> = waiting
        .map(|attempt| attempt.message_id)
        .map(|id| async move { Some((id, headline(v, id).await?)) })
        .collect();
    let listed = attempts.iter().filter(|attempt| attempt.waiting).count() as u64;
    let mut unlisted = 0;
    if listed > 0 && message.is_none() {
        let queue = v.queue(ViewQueue).await?.counts().await?;
        unlisted = (queue.visible + queue.in_flight).saturating_sub(listed);
    }
    let headlines = join_all(reads).await.into_iter().flatten().collect();
    let pushed = match message.filter(|_| v.may_read()) {
        Some(id) => v.queue(ReadQueue).await?.pushed_message(id).await?,
        None => None,
    };
    let document = pushed
        .as_ref()
        .and_then(|pushed| Document::parse(&pushed.body).ok());
    let outline = document.map(|document| Outline::of(document.root(), v.query.text("at"), v.here()).0);
    page(
        format!("Push attempts of {}", consumer.name),
        &Attempts {
            v,
            name: &consumer.name,
            has_endpoint: consumer.push().is_some(),
            unlisted,
            message,
            attempts,
            headlines,
            outline,
        },
    )
}

pub(crate) async fn retry(v: &Visit) -> Answer {
    let form = confirmation(v, "Send this message again now?", "Retry now")
        .says("The bus sends it once, whatever its back-off is. If that fails, the message goes on waiting.");
    form.handle(v, place(v, Order::Retry, "retrying")).await
}

pub(crate) async fn dead_letter(v: &Visit) -> Answer {
    let form = confirmation(
        v,
        "Move this message to the dead letters?",
        "Move to the dead letters",
    );
    let form = name_story(v, form)
        .await
        .dangerous()
        .says(ONLY_THIS_MESSAGE)
        .says("The later messages of its story are then pushed without it.")
        .says("A redrive can return it, but behind those.");
    form.handle(v, place(v, Order::DeadLetter, "giving-up")).await
}

fn confirmation(v: &Visit, title: &str, button: &str) -> Form {
    let message = v.query.text("m");
    Form::new(v, title, button, attempts_at(v, message))
        .says(format!("Message {}", crate::text::cut(message, 40)))
}

async fn place(v: &Visit, order: Order, done: &str) -> Answer {
    let message = v.query.text("m");
    v.queue(Redeliver)
        .await?
        .push_order(message.parse(), order)
        .await?;
    let consumer = v.queue(ViewQueue).await?.consumer();
    let is_stopped =
        consumer.disabled || matches!(&consumer.role, Role::Consumer(settings) if settings.paused);
    redirect(attempts_at(v, message).with("done", if is_stopped { "on-resume" } else { done }))
}

pub(crate) async fn test(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let write = async {
        let attempt = v.queue(Redeliver).await?.push_test().await?;
        redirect(attempts_at(v, &attempt.message_id.to_string()))
    };
    Form::new(v, format!("Send a test request to {name}?"), "Send the test request", v.about("consumer"))
        .says("The endpoint gets a signed envelope of the type storybus.test with an empty payload, and has 10 seconds to answer.")
        .handle(v, write)
        .await
}
