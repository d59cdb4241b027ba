//! The health of consumers, producers and the bus.

use http::StatusCode;
use storybus_core::Bus;

use crate::answer::{Answer, json, list};
use crate::extract::{Call, Outcome, authorized, page};

/// `GET …/health`: all consumers of a workspace.
pub(crate) async fn list_page(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = principal.health_list(tenant, after.as_deref(), limit).await?;
    list("consumers", found.entries, found.next)
}

/// `GET …/consumers/{consumer}/health`.
pub(crate) async fn get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();

    json(StatusCode::OK, &principal.health_get(tenant, id).await?)
}

/// `GET …/producer-health`: all producers of a workspace.
pub(crate) async fn producer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = principal
        .producer_health_list(tenant, after.as_deref(), limit)
        .await?;
    list("producers", found.entries, found.next)
}

/// `GET /admin/health`.
pub(crate) async fn of_bus(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    authorized(bus, call, outcome).await?;
    json(StatusCode::OK, &bus.health())
}
