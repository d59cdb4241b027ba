//! Workspaces, on the wire `tenants`, and their restores.

use super::{List, NoMembers, WorkspacePageQuery};
use crate::{admin, restore};

endpoints! {
    /// Create a workspace
    ///
    /// A workspace isolates its clients, messages, stories and queues from all others.
    TenantCreate: POST InBus "/tenants" needs ManageBus {
        request: admin::TenantMembers,
        answer: admin::Tenant,
        status: 201,
        returns: "Made.",
        tag: "workspaces",
        refusals: &[(409, "TooManyTenants")],
    }

    /// The workspaces, in the order of their ids
    ///
    /// In pages: pass `next` as `after` to get the next one.
    TenantList: GET InBus "/tenants" needs ViewAccount {
        query: WorkspacePageQuery,
        answer: List<admin::Tenant>,
        entries: "tenants",
        returns: "A page.",
        tag: "workspaces",
    }

    /// One workspace
    ///
    /// Its name and settings.
    TenantGet: GET InWorkspace "" needs ViewWorkspace {
        answer: admin::Tenant,
        returns: "It.",
        tag: "workspaces",
    }

    /// Change a workspace
    ///
    /// Members that are left out keep their value.
    TenantUpdate: PATCH InWorkspace "" needs ManageWorkspace {
        request: admin::TenantMembers,
        answer: admin::Tenant,
        returns: "As it is now.",
        tag: "workspaces",
    }

    /// Delete a workspace
    ///
    /// Only one without producers and consumers.
    TenantDelete: DELETE InWorkspace "" needs ManageBus {
        answer: (),
        status: 204,
        tag: "workspaces",
        refusals: &[(409, "TenantNotEmpty")],
        is_slow: true,
    }

    /// What is left to do after a restore of the bus
    RestoreStatus: GET InWorkspace "/restore" needs ViewWorkspace {
        answer: restore::RestoreStatus,
        returns: "The open restore, if there is one.",
        tag: "workspaces",
    }

    /// Close the open restore
    ///
    /// Without one it changes nothing. A relay that comes later still resends its messages.
    RestoreClose: POST InWorkspace "/restore/close" needs ManageWorkspace {
        request: NoMembers,
        answer: (),
        status: 204,
        tag: "workspaces",
        refusals: &[(409, "StillHeld")],
        is_repeatable: Some(true),
    }

    /// Resume the bus after a restore
    ///
    /// It ends the hold in every workspace, and changes nothing without one. On AWS it answers `503 bus.held`
    /// while a changed filter may not apply yet.
    RestoreResume: POST InBus "/restore/resume" needs ManageBus {
        request: NoMembers,
        answer: (),
        status: 204,
        tag: "workspaces",
        is_repeatable: Some(true),
    }

    /// The limits that differ from bus to bus
    LimitsGet: GET InBus "/limits" needs AuditBus {
        answer: admin::Limits,
        returns: "What this bus refuses although it is valid elsewhere.",
        tag: "operators",
    }
}
