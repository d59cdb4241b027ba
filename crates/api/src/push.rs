//! The secrets that sign a consumer's webhooks.

use http::StatusCode;
use storybus_core::Bus;

use crate::answer::{Answer, json, list, no_content};
use crate::extract::{Call, Outcome, no_members, operator};

/// `GET …/push-secrets`.
pub(crate) async fn secret_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    list("secrets", bus.push_secret_list(tenant, id).await?, None)
}

/// `POST …/push-secrets`.
pub(crate) async fn secret_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    no_members(call)?;
    json(
        StatusCode::CREATED,
        &bus.push_secret_create(&actor, tenant, id).await?,
    )
}

/// `DELETE …/push-secrets/{secret}`.
pub(crate) async fn secret_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id, secret] = call.path();
    bus.push_secret_delete(&actor, tenant, id, secret).await?;
    Ok(no_content())
}
