//! Try a message: the answer that a publish would get. A producer can then publish it.

use askama::Template;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::message::Body;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::examples;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::publish::{PublishRequest, Published};
use storybus_protocol::rights::{TryMessage, ViewWorkspace};
use storybus_protocol::rule;

use super::excerpt::{self, Line};
use crate::link::Link;
use crate::reply::{Answer, page};
use crate::text;
use crate::visit::Visit;

#[derive(Template)]
#[template(path = "try.html")]
struct Try<'a> {
    v: &'a Visit,
    producers: &'a [Connection],
    producer: Option<&'a Connection>,
    message: &'a str,
    result: Option<&'a Result<Published, Refusal>>,
    lines: Vec<Line<'a>>,
}

impl Try<'_> {
    /// The button is part of the editor's form, so it publishes what the box shows.
    fn may_publish(&self) -> bool {
        let has_passed = matches!(self.result, Some(Ok(Published::Accepted(accepted))) if accepted.dry_run);
        has_passed && self.v.producer().is_some()
    }

    fn action(&self) -> Link {
        self.v.to("try").with(
            "producer",
            self.producer.map_or("", |producer| producer.id.as_str()),
        )
    }
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let producers = match v.producer() {
        Some(own) => vec![own.connection.as_ref().clone()],
        None => {
            v.workspace(ViewWorkspace)
                .await?
                .producer_list(None, MAX_PAGE)
                .await?
                .entries
        }
    };
    let producer = match v.query.get("producer").filter(|_| v.may_view()) {
        Some(id) => Some(
            v.principal
                .producer(v.tenant(), id, ViewWorkspace)
                .await?
                .producer(),
        ),
        None => producers.first().cloned(),
    };
    let publishes = v.is_post && v.query.get("publish").is_some();
    if publishes && v.producer().is_none() {
        let why = "only a producer can publish. Sign in with the producer's client id and secret";
        return Err(Refusal::policy(
            RefusalKind::Forbidden,
            rule::PRODUCER_NOT_REGISTERED,
            why,
        ));
    }
    let (mut message, mut result) = (v.form.text("message").to_owned(), None);
    match &producer {
        Some(producer) if v.is_post => result = Some(send(v, producer, &message, publishes).await),
        Some(Connection {
            role: Role::Producer(role),
            ..
        }) => {
            let system = role.system_ids.first().map_or("your-system", String::as_str);
            let mut types = examples::types().map(|(name, _)| name);
            let allowed = types.find(|name| role.message_types.iter().any(|grant| grant.matches(name)));
            let example = v.query.get("example").or(allowed).unwrap_or("story.context");
            message = examples::example(example, system, v.now, &*v.bus.ports().random).unwrap_or_default();
        }
        _ => {}
    }
    let lines = match &result {
        Some(Ok(Published::Accepted(accepted))) => excerpt::lines(&message, &accepted.tolerated),
        Some(Err(refusal)) => excerpt::lines(&message, &refusal.violations),
        _ => Vec::new(),
    };
    page(
        "Try a message",
        &Try {
            v,
            producers: &producers,
            producer: producer.as_ref(),
            message: &message,
            result: result.as_ref(),
            lines,
        },
    )
}

async fn send(
    v: &Visit,
    producer: &Connection,
    message: &str,
    publishes: bool,
) -> Result<Published, Refusal> {
    let request = PublishRequest {
        body: Body::Complete(message.to_owned().into()),
        idempotency_key: None,
        trace: None,
        known_restore: None,
        story_epochs: Vec::new(),
        // The admin function may run longer than a publish may.
        deadline: v.context.deadline.min(v.now.plus(v.bus.settings().window / 2)),
    };
    match v.producer() {
        Some(own) if publishes => v.bus.publish(own, &request).await,
        Some(own) => v.bus.validate(own, &request).await,
        None => {
            v.principal
                .producer(v.tenant(), producer.id.as_str(), TryMessage)
                .await?
                .validate_as(&request)
                .await
        }
    }
}
