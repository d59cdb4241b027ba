//! Publishes messages, and shows their state to the producer.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::Caller;
use storybus_core::ops::publish::{PublishRequest, Published};
use storybus_protocol::answer::MessageStatus;
use storybus_protocol::endpoint;
use storybus_protocol::rights::TryMessage;

use crate::answer::{Answer, json};
use crate::extract::{
    Call, Outcome, authorized, check_encoding, idempotency_key, producer, producer_by_role, trace_context,
};
use crate::restore::{known_restore, story_epochs};
use crate::route::{Handled, untyped};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::MessagePublish, publish),
        untyped!(endpoint::MessagePublishSigned, publish_by_role),
        untyped!(endpoint::MessagePublishByToken, publish_by_token),
        untyped!(endpoint::MessageValidate, validate),
        untyped!(endpoint::MessageState, state),
        untyped!(endpoint::ProducerValidate, validate_as),
    ]
}

/// Whether to publish the message, or only to say what a publish would answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Run {
    Real,
    Dry,
}

/// `POST /tenants/{tenant}/messages`.
async fn publish(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let [tenant] = call.path();
    let caller = producer(bus, call, outcome, Some(tenant)).await?;
    send(bus, call, outcome, &caller, Run::Real).await
}

/// `POST /tenants/{tenant}/iam/messages`.
async fn publish_by_role(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let [tenant] = call.path();
    let caller = producer_by_role(bus, call, outcome, tenant).await?;
    send(bus, call, outcome, &caller, Run::Real).await
}

/// `POST /jwt/messages`.
async fn publish_by_token(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = producer(bus, call, outcome, None).await?;
    send(bus, call, outcome, &caller, Run::Real).await
}

/// `POST /tenants/{tenant}/validate`.
async fn validate(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let [tenant] = call.path();
    let caller = producer(bus, call, outcome, Some(tenant)).await?;
    send(bus, call, outcome, &caller, Run::Dry).await
}

/// `POST /admin/tenants/{tenant}/producers/{producer}/validate`.
async fn validate_as(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, producer] = call.path();
    let request = request(call)?;
    let producer = principal.producer(tenant, producer, TryMessage).await?;
    answer(producer.validate_as(&request).await?, outcome)
}

pub(crate) fn request(call: &Call) -> Result<PublishRequest, Refusal> {
    check_encoding(&call.headers)?;
    Ok(PublishRequest {
        body: call.body.clone(),
        idempotency_key: idempotency_key(&call.headers),
        trace: trace_context(&call.headers),
        known_restore: known_restore(&call.headers)?,
        story_epochs: story_epochs(&call.headers)?,
        deadline: call.context.deadline,
    })
}

async fn send(bus: &Bus, call: &Call, outcome: &mut Outcome, caller: &Caller, run: Run) -> Answer {
    let published = match run {
        Run::Real => {
            let request = request(call).map_err(|refusal| bus.note_unread_publish(caller, refusal))?;
            bus.publish(caller, &request).await?
        }
        Run::Dry => bus.validate(caller, &request(call)?).await?,
    };
    answer(published, outcome)
}

fn answer(published: Published, outcome: &mut Outcome) -> Answer {
    match published {
        Published::Accepted(accepted) => {
            outcome.message_id = Some(accepted.message_id.clone());
            json(StatusCode::ACCEPTED, &accepted)
        }
        Published::Duplicate(duplicate) => {
            outcome.message_id = Some(duplicate.message_id.clone());
            json(StatusCode::OK, &duplicate)
        }
    }
}

/// `GET /tenants/{tenant}/messages/{message_id}`.
async fn state(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let [tenant, message_id] = call.path();
    let caller = producer(bus, call, outcome, Some(tenant)).await?;
    let status = bus.message_state(&caller, message_id).await?;
    outcome.message_id = Some(status.message_id.to_string());
    let mut state = MessageStatus::new(status.message_id, status.state, status.recorded_at);
    state.interrupted = status.is_interrupted;
    state.published_at = status.published_at;
    json(StatusCode::OK, &state)
}
