//! A consumer looks after its own queue, with the bodies and answers of the operators' routes.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Actor;
use storybus_protocol::admin::Queue;

use crate::answer::{Answer, json};
use crate::extract::{Call, Outcome, consumer};
use crate::{dead_letters, jobs};

pub(crate) async fn actor(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Result<Actor, Refusal> {
    Ok(Actor::client(&consumer(bus, call, outcome).await?.connection.id))
}

pub(crate) async fn queue(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    consumer(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::OK,
        &Queue::from(bus.consumer_queue(tenant, id).await?),
    )
}

pub(crate) async fn dead_letters(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    consumer(bus, call, outcome).await?;
    dead_letters::page(bus, call).await
}

pub(crate) async fn redrive(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    jobs::start_redrive(bus, call, &actor(bus, call, outcome).await?).await
}

pub(crate) async fn redrive_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    consumer(bus, call, outcome).await?;
    jobs::preview_redrive(bus, call).await
}

pub(crate) async fn replay(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    jobs::start_replay(bus, call, &actor(bus, call, outcome).await?).await
}

pub(crate) async fn job_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, [_, _, id]) = (consumer(bus, call, outcome).await?, call.path());
    json(StatusCode::OK, &jobs::job(bus.own_job_get(&caller, id).await?))
}

pub(crate) async fn job_cancel(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, [_, _, id]) = (consumer(bus, call, outcome).await?, call.path());
    let job = bus
        .own_job_cancel(&Actor::client(&caller.connection.id), &caller, id)
        .await?;
    json(StatusCode::ACCEPTED, &jobs::job(job))
}
