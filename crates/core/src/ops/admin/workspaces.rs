//! Workspaces, on the wire `tenants`.

use serde_json::Map;
use storybus_protocol::admin::Tenant;
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::{ManageBus, ManageWorkspace, ViewAccount};
use storybus_protocol::{Violation, rule};

use super::notice_settings::{self, NoticeMembers};
use super::{
    Fixed, Limits, MAX_ATTEMPTS, Members, Page, Purpose, TenantMembers, after, details, limits, members_of,
    overtaken, previous, refused_by_registry, tenant_not_found,
};
use crate::bus::Bus;
use crate::domain::connection::Workspace;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::refused_by_store;
use crate::ops::rights::{BusHandle, Principal, WorkspaceHandle};
use crate::ports::workspaces::RegistryError;

/// The largest `snapshot_days`.
const MAX_SNAPSHOT_DAYS: i64 = 3650;

impl Members for TenantMembers {
    fn defaults() -> Self {
        Self {
            name: None,
            strict_message_types: Some(Some(false)),
            snapshot_days: Some(None),
            enforce_story_owner: Some(Some(false)),
            notice_url: Some(None),
            notice_format: Some(notice_settings::default_format()),
            notice_secret: Some(None),
        }
    }

    fn faults(&self, purpose: Purpose) -> Vec<Violation> {
        let mut faults = Vec::new();
        limits::name(&mut faults, self.name.as_deref(), purpose == Purpose::Create);
        if let Some(Some(days)) = self.snapshot_days {
            limits::number(&mut faults, "/snapshot_days", days, 1..=MAX_SNAPSHOT_DAYS);
        }
        NoticeMembers::from(self).check(&mut faults, purpose == Purpose::Create);
        faults
    }

    fn faults_on(&self, limits: &Limits) -> Vec<Violation> {
        Vec::from_iter(NoticeMembers::from(self).fault_on(limits))
    }
}

fn apply(members: &TenantMembers, workspace: &mut Workspace) {
    let TenantMembers {
        name,
        strict_message_types,
        snapshot_days,
        enforce_story_owner,
        notice_url: _,
        notice_format: _,
        notice_secret: _,
    } = members;
    if let Some(name) = name {
        workspace.name.clone_from(name);
    }
    if let Some(strict) = strict_message_types {
        workspace.strict_message_types = strict.unwrap_or_default();
    }
    if let Some(days) = snapshot_days {
        workspace.snapshot_days = days.and_then(|days| u32::try_from(days).ok());
    }
    if let Some(enforce) = enforce_story_owner {
        workspace.enforce_story_owner = enforce.unwrap_or_default();
    }
}

impl From<Workspace> for Tenant {
    fn from(workspace: Workspace) -> Self {
        Self {
            notices: notice_settings::shown(workspace.notices.as_deref(), workspace.id.as_str()),
            tenant: workspace.id,
            name: workspace.name,
            strict_message_types: workspace.strict_message_types,
            snapshot_days: workspace.snapshot_days,
            enforce_story_owner: workspace.enforce_story_owner,
            created_at: workspace.created_at,
        }
    }
}

impl Bus {
    /// One workspace.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`.
    pub(crate) async fn tenant_get(&self, tenant: &str) -> Result<Workspace, Refusal> {
        let id: WorkspaceId = tenant.parse().map_err(|_| tenant_not_found())?;
        let found = self
            .ports
            .workspaces
            .get(&id)
            .await
            .map_err(|e| refused_by_store("tenant_get", &e))?;
        found.ok_or_else(tenant_not_found)
    }

    /// Up to `limit` workspaces behind the id `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` when `after` is not an id.
    pub(crate) async fn tenant_list(
        &self,
        from: Option<&str>,
        limit: usize,
    ) -> Result<Page<Workspace>, Refusal> {
        let from: Option<WorkspaceId> = after(from)?;
        let found = self
            .ports
            .workspaces
            .list(from.as_ref(), limit.saturating_add(1))
            .await;
        let found = found.map_err(|e| refused_by_store("tenant_list", &e))?;
        Ok(Page::of(found, limit, |w| w.id.to_string()))
    }
}

fn refused_workspace(operation: &'static str, error: &RegistryError) -> Refusal {
    match error {
        RegistryError::NotFound => tenant_not_found(),
        RegistryError::NotEmpty => Refusal::policy(
            RefusalKind::Conflict,
            rule::TENANT_NOT_EMPTY,
            "the workspace still has producers or consumers; delete them first",
        ),
        RegistryError::Changed => overtaken(),
        RegistryError::Store(error) => refused_by_registry(operation, error),
        RegistryError::WorkspaceLimit => Refusal::policy(
            RefusalKind::Conflict,
            rule::REQUEST_INVALID,
            "there are as many workspaces as the bus can serve; delete one first",
        ),
        RegistryError::SystemIdTaken(_)
        | RegistryError::RoleTaken
        | RegistryError::NoSuchReader
        | RegistryError::ConsumerLimit
        | RegistryError::LastOperator => {
            tracing::error!(operation, %error, "an answer that workspaces do not give");
            Refusal::internal()
        }
    }
}

impl BusHandle<ManageBus> {
    /// Makes a workspace.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`; `409 request.invalid` when there are as many as the engine carries.
    pub async fn tenant_create(&self, members: &TenantMembers) -> Result<Workspace, Refusal> {
        self.tenant_create_fixed(members, Fixed::default()).await
    }

    /// The same, with an id that the caller chooses.
    pub async fn tenant_create_fixed(
        &self,
        members: &TenantMembers,
        fixed: Fixed<'_>,
    ) -> Result<Workspace, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Create)?;
        // It may replace a workspace that the restore has lost, so its producers must wait and resend too.
        let held = bus.held_workspaces().await?.pop();
        let (restores, restore_records) = held
            .map(|it| (it.restores, it.restore_records))
            .unwrap_or_default();
        for _ in 0..MAX_ATTEMPTS {
            let mut workspace = Workspace {
                id: bus.id_or_fresh(fixed, 'w')?,
                name: String::new(),
                strict_message_types: false,
                snapshot_days: None,
                enforce_story_owner: false,
                notices: None,
                restores: restores.clone(),
                restore_records: restore_records.clone(),
                created_at: bus.ports.clock.now(),
                version: 1,
            };
            apply(members, &mut workspace);
            NoticeMembers::from(members).apply(&mut workspace.notices, 1)?;
            let entry = bus.audit_entry(
                actor,
                "tenant.create",
                vec![workspace.id.to_string()],
                details(members),
            );
            match bus.ports.workspaces.create(&workspace, &entry).await {
                Ok(()) => return Ok(workspace),
                Err(RegistryError::Changed) => {}
                Err(error) => return Err(refused_workspace("tenant_create", &error)),
            }
        }
        Err(overtaken())
    }
}

impl BusHandle<ViewAccount> {
    /// Up to `limit` of the workspaces in which the operator has a role, after the id `from`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` when `after` is not an id.
    pub async fn tenant_list(&self, from: Option<&str>, limit: usize) -> Result<Page<Workspace>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let Some(ids) = self.caller.grants()?.workspaces() else {
            return bus.tenant_list(from, limit).await;
        };
        let from: Option<WorkspaceId> = after(from)?;
        let mut found = Vec::new();
        for id in ids.into_iter().filter(|id| Some(*id) > from.as_ref()) {
            let workspace = bus.ports.workspaces.get(id).await;
            found.extend(workspace.map_err(|e| refused_by_store("tenant_list", &e))?);
        }
        Ok(Page::of(found, limit, |w| w.id.to_string()))
    }
}

impl WorkspaceHandle<ManageWorkspace> {
    /// Changes a workspace; what is not given stays. A change that changes nothing writes nothing.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn tenant_update(&self, members: &TenantMembers) -> Result<Workspace, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Change)?;
        let mut read = self.workspace.clone();
        for _ in 0..MAX_ATTEMPTS {
            actor.check_version(read.version)?;
            let mut changed = read.clone();
            apply(members, &mut changed);
            NoticeMembers::from(members).apply(&mut changed.notices, read.version + 1)?;
            if changed == read {
                return Ok(read);
            }
            changed.version += 1;
            let mut entry = bus.audit_entry(
                actor,
                "tenant.update",
                vec![changed.id.to_string()],
                details(members),
            );
            entry.previous = previous(
                members_of(&Tenant::from(read)),
                &members_of(&Tenant::from(changed.clone())),
            );
            match bus.ports.workspaces.update(&changed, &entry).await {
                Ok(()) => return Ok(changed),
                Err(RegistryError::Changed) => read = bus.tenant_get(self.id().as_str()).await?,
                Err(error) => return Err(refused_workspace("tenant_update", &error)),
            }
        }
        Err(overtaken())
    }

    /// Closes the open restores of a workspace, if it has any.
    ///
    /// # Errors
    ///
    /// `409 request.invalid` while the bus is held.
    pub async fn restore_close(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let mut workspace = self.workspace.clone();
        for _ in 0..MAX_ATTEMPTS {
            let Some(open) = workspace.open_restore() else {
                return Ok(());
            };
            if workspace.is_held() {
                let why = "the bus is still held, so no producer has resent its messages; resume it first, with `storybus restores resume`";
                return Err(Refusal::policy(RefusalKind::Conflict, rule::REQUEST_INVALID, why));
            }
            for restore in &mut workspace.restore_records {
                restore.is_closed = true;
            }
            workspace.version += 1;
            let details = serde_json::json!({"restored_at": open.restored_at.to_rfc3339()});
            let entry = bus.audit_entry(actor, "restore.close", vec![workspace.id.to_string()], details);
            match bus.ports.workspaces.update(&workspace, &entry).await {
                Ok(()) => return Ok(()),
                Err(RegistryError::Changed) => workspace = bus.tenant_get(self.id().as_str()).await?,
                Err(error) => return Err(refused_workspace("restore_close", &error)),
            }
        }
        Err(overtaken())
    }
}

impl WorkspaceHandle<ManageBus> {
    /// Deletes a workspace without connections.
    ///
    /// # Errors
    ///
    /// `409 tenant.not_empty`.
    pub async fn tenant_delete(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let workspace = self.workspace.clone();
        let id = workspace.id.clone();
        let mut entry = bus.audit_entry(
            actor,
            "tenant.delete",
            vec![id.to_string()],
            serde_json::json!({}),
        );
        entry.previous = previous(members_of(&Tenant::from(workspace)), &Map::new());
        bus.ports
            .workspaces
            .delete(&id, &entry)
            .await
            .map_err(|e| refused_workspace("tenant_delete", &e))
    }
}
