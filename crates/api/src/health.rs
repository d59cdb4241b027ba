//! Queues, and the health of consumers, producers and the bus.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::{BusHandle, QueueHandle, WorkspaceHandle};
use storybus_inspect::Inspector;
use storybus_protocol::admin::{PurgePreview, Purged, Queue, TakedownsDismissed};
use storybus_protocol::endpoint;
use storybus_protocol::health::{BusHealth, FindingList, Health, ProducerHealth};
use storybus_protocol::rights::{ControlQueue, ViewAccount, ViewQueue, ViewWorkspace};

use crate::clients::check_cursor;
use crate::route::{Handled, Input, checked, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(counts),
        typed(purge_preview),
        typed(purge),
        typed(dismiss_takedowns),
        typed(of_consumer),
        checked(check_cursor, of_consumers),
        typed(of_producers),
        typed(findings),
        typed(of_bus),
    ]
}

async fn counts(queue: QueueHandle<ViewQueue>, _: Input<endpoint::QueueShow>) -> Result<Queue, Refusal> {
    Ok(queue.counts().await?.into())
}

async fn purge_preview(
    queue: QueueHandle<ViewQueue>,
    _: Input<endpoint::PurgePreview>,
) -> Result<PurgePreview, Refusal> {
    queue.purge_preview().await
}

async fn purge(queue: QueueHandle<ControlQueue>, _: Input<endpoint::QueuePurge>) -> Result<Purged, Refusal> {
    let purged = queue.purge().await?;
    Ok(Purged { purged })
}

async fn dismiss_takedowns(
    queue: QueueHandle<ControlQueue>,
    input: Input<endpoint::TakedownsDismiss>,
) -> Result<TakedownsDismissed, Refusal> {
    queue.takedowns_dismiss(&input.body).await
}

async fn of_consumer(
    queue: QueueHandle<ViewQueue>,
    _: Input<endpoint::HealthGet>,
) -> Result<Health, Refusal> {
    storybus_inspect::health_of(&queue).await
}

async fn of_consumers(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::HealthList>,
) -> Result<Page<Health>, Refusal> {
    Inspector::new(workspace)
        .health_list(input.query.after.as_deref(), input.query.limit.0)
        .await
}

async fn of_producers(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::ProducerHealthList>,
) -> Result<Page<ProducerHealth>, Refusal> {
    Inspector::new(workspace)
        .producer_health_list(input.query.after.as_deref(), input.query.limit.0)
        .await
}

async fn findings(
    bus: BusHandle<ViewAccount>,
    input: Input<endpoint::FindingList>,
) -> Result<FindingList, Refusal> {
    let endpoint::FindingQuery { tenant, after, limit } = input.query;
    storybus_inspect::findings(&bus, tenant.as_deref(), after.as_deref(), limit.0).await
}

async fn of_bus(bus: BusHandle<ViewAccount>, _: Input<endpoint::BusHealth>) -> Result<BusHealth, Refusal> {
    Ok(bus.caller().bus().health())
}
