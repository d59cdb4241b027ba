//! Workspaces, on the wire `tenants`.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::{BusHandle, WorkspaceHandle};
use storybus_protocol::admin::{Limits, Tenant};
use storybus_protocol::endpoint;
use storybus_protocol::rights::{AuditBus, ManageBus, ManageWorkspace, ViewAccount, ViewWorkspace};

use crate::route::{Handled, Input, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(create),
        typed(list),
        typed(get),
        typed(update),
        typed(delete),
        typed(limits),
    ]
}

async fn create(bus: BusHandle<ManageBus>, input: Input<endpoint::TenantCreate>) -> Result<Tenant, Refusal> {
    Ok(bus.tenant_create(&input.body).await?.into())
}

async fn list(
    bus: BusHandle<ViewAccount>,
    input: Input<endpoint::TenantList>,
) -> Result<Page<Tenant>, Refusal> {
    Ok(bus
        .tenant_list(input.query.after.as_deref(), input.query.limit.0)
        .await?
        .map(|workspace| bus.caller().shown_workspace(workspace)))
}

async fn get(
    workspace: WorkspaceHandle<ViewWorkspace>,
    _: Input<endpoint::TenantGet>,
) -> Result<Tenant, Refusal> {
    Ok(workspace.caller().shown_workspace(workspace.stored().clone()))
}

async fn update(
    workspace: WorkspaceHandle<ManageWorkspace>,
    input: Input<endpoint::TenantUpdate>,
) -> Result<Tenant, Refusal> {
    Ok(workspace.tenant_update(&input.body).await?.into())
}

async fn delete(
    workspace: WorkspaceHandle<ManageBus>,
    _: Input<endpoint::TenantDelete>,
) -> Result<(), Refusal> {
    workspace.tenant_delete().await
}

async fn limits(bus: BusHandle<AuditBus>, _: Input<endpoint::LimitsGet>) -> Result<Limits, Refusal> {
    Ok(bus.caller().bus().limits())
}
