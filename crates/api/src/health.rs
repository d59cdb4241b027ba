//! The health of consumers, producers and the bus.

use http::StatusCode;
use storybus_core::Bus;

use crate::answer::{Answer, json, list};
use crate::extract::{Call, Outcome, Query, authorized, inspecting, page};

/// `GET …/health`: all consumers of a workspace.
pub(crate) async fn list_page(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = inspector.health_list(tenant, after.as_deref(), limit).await?;
    list("consumers", found.entries, found.next)
}

/// `GET …/consumers/{consumer}/health`.
pub(crate) async fn get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant, id] = call.path();

    json(StatusCode::OK, &inspector.health_get(tenant, id).await?)
}

/// `GET …/producer-health`: all producers of a workspace.
pub(crate) async fn producer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = inspector
        .producer_health_list(tenant, after.as_deref(), limit)
        .await?;
    list("producers", found.entries, found.next)
}

/// `GET /admin/findings?tenant=&after=&limit=`.
pub(crate) async fn findings(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let mut query = Query::of(call);
    let (tenant, after, limit) = (query.text("tenant"), query.text("after"), query.limit());
    query.finish()?;
    json(
        StatusCode::OK,
        &inspector
            .findings(tenant.as_deref(), after.as_deref(), limit)
            .await?,
    )
}

/// `GET /admin/health`.
pub(crate) async fn of_bus(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    authorized(bus, call, outcome).await?;
    json(StatusCode::OK, &bus.health())
}
