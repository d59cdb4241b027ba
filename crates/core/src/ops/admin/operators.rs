//! Operators.

use storybus_protocol::id::{ConnectionKind, WorkspaceId};
use storybus_protocol::rights::{ManageBus, OperatorRole, ViewAccount};
use storybus_protocol::{Violation, admin};

use super::connections::{Issued, Write};
use super::{Fixed, Limits, Members, OperatorMembers, Page, Purpose, details, limits, refuse_faults};
use crate::bus::Bus;
use crate::domain::connection::{Connection, Operator, Role};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::rights::{BusHandle, OperatorHandle, Principal};

impl Members for OperatorMembers {
    fn defaults() -> Self {
        Self {
            name: None,
            // A missing line leaves an operator's rights as they are.
            role: None,
            tenants: None,
            role_arn: Some(None),
            disabled: None,
        }
    }

    fn faults(&self, purpose: Purpose) -> Vec<Violation> {
        let (mut faults, is_new) = (Vec::new(), purpose == Purpose::Create);
        limits::name(&mut faults, self.name.as_deref(), is_new);
        limits::only_in_change(&mut faults, "/disabled", self.disabled, is_new);
        if let Some(Some(arn)) = &self.role_arn {
            limits::role_arn(&mut faults, "/role_arn", arn);
        }
        if self
            .role
            .as_deref()
            .is_some_and(|role| OperatorRole::named(role).is_none())
        {
            faults.push(limits::fault(
                "/role",
                "must be viewer, reader, operator or admin",
            ));
        }
        if is_new && self.role.is_none() {
            faults.push(limits::fault(
                "/role",
                "is required for a new operator: viewer, reader, operator or admin",
            ));
        }
        let tenants = self.tenants.as_deref().unwrap_or_default();
        limits::list(
            &mut faults,
            "/tenants",
            tenants,
            limits::MAX_TENANTS,
            |faults, path, id| {
                if id.parse::<WorkspaceId>().is_err() {
                    faults.push(limits::fault(path, "is not the id of a workspace: w…"));
                }
            },
        );
        faults
    }

    fn faults_on(&self, limits: &Limits) -> Vec<Violation> {
        Vec::from_iter(limits::role_in("/role_arn", self.role_arn.as_ref(), limits))
    }
}

fn apply(members: &OperatorMembers, operator: &mut Operator) {
    let OperatorMembers {
        name: _,
        role,
        tenants,
        role_arn,
        disabled: _,
    } = members;
    if let Some(role_arn) = role_arn {
        operator.role_arn.clone_from(role_arn);
    }
    if let Some(role) = role.as_deref().and_then(OperatorRole::named) {
        operator.rights.role = role;
    }
    if let Some(tenants) = tenants {
        operator.rights.tenants = tenants.iter().filter_map(|id| id.parse().ok()).collect();
    }
}

impl TryFrom<Connection> for admin::Operator {
    type Error = Refusal;

    fn try_from(client: Connection) -> Result<Self, Refusal> {
        let Role::Operator(Operator { rights, role_arn }) = client.role else {
            return Err(Refusal::internal());
        };
        Ok(Self {
            client_id: client.id,
            name: client.name,
            rights,
            role_arn,
            disabled: client.disabled,
            created_at: client.created_at,
        })
    }
}

impl Bus {
    /// Refuses ids that no workspace has. Those in `kept` may be of deleted workspaces.
    async fn check_workspaces(&self, members: &OperatorMembers, kept: &[WorkspaceId]) -> Result<(), Refusal> {
        let mut faults = Vec::new();
        for (index, id) in members.tenants.iter().flatten().enumerate() {
            if kept.iter().any(|kept| kept.as_str() == id) {
                continue;
            }
            match self.tenant_get(id).await {
                Ok(_) => {}
                Err(refusal) if refusal.kind == RefusalKind::NotFound => faults.push(limits::fault(
                    format!("/tenants/{index}"),
                    "no workspace has this id; give its id, not its name",
                )),
                Err(refusal) => return Err(refusal),
            }
        }
        refuse_faults(faults)
    }
}

impl BusHandle<ManageBus> {
    /// Creates the first operator of a new bus; `None` if there is one already. Call it before the
    /// bus takes requests: two processes that call it at once create two.
    ///
    /// # Errors
    ///
    /// `503` when a store cannot be reached.
    pub async fn operator_bootstrap(&self, name: &str, fixed: Fixed<'_>) -> Result<Option<Issued>, Refusal> {
        if !self.operator_list(None, 1).await?.entries.is_empty() {
            return Ok(None);
        }
        let members = OperatorMembers {
            name: Some(name.to_owned()),
            role: Some(OperatorRole::Admin.to_string()),
            ..OperatorMembers::default()
        };
        self.operator_create_fixed(&members, fixed).await.map(Some)
    }

    /// Makes an operator with its first secret.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn operator_create(&self, members: &OperatorMembers) -> Result<Issued, Refusal> {
        self.operator_create_fixed(members, Fixed::default()).await
    }

    /// The same, with an id or a secret that the caller chooses.
    pub async fn operator_create_fixed(
        &self,
        members: &OperatorMembers,
        fixed: Fixed<'_>,
    ) -> Result<Issued, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Create)?;
        bus.check_workspaces(members, &[]).await?;
        let name = members.name.clone().unwrap_or_default();
        let mut operator = Operator::default();
        apply(members, &mut operator);
        let role = Role::Operator(operator);
        bus.connection_create(actor, None, &name, &role, details(members), fixed)
            .await
    }

    /// Up to `limit` operators behind the id `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` when `after` is not an id.
    pub async fn operator_list(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        bus.connection_list(ConnectionKind::Operator, None, after, limit)
            .await
    }
}

impl BusHandle<ViewAccount> {
    /// The operator that calls.
    pub async fn account(&self) -> Result<Connection, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.connection_find(None, ConnectionKind::Operator, actor.name())
            .await
    }
}

impl OperatorHandle {
    /// Changes an operator; what is not given stays. A change that changes nothing writes nothing.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, also at `/disabled` for the last operator that can log in.
    pub async fn operator_update(&self, members: &OperatorMembers) -> Result<Connection, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.check_members(members, Purpose::Change)?;
        if members.tenants.is_some() {
            let kept = self.operator.rights().map_or(&[][..], |rights| &rights.tenants);
            bus.check_workspaces(members, kept).await?;
        }
        let write = Write {
            action: "operator.update".to_owned(),
            part: None,
            details: details(members),
        };
        bus.connection_change(actor, &self.operator, &write, |connection| {
            if let Some(name) = &members.name {
                connection.name.clone_from(name);
            }
            if let Some(disabled) = members.disabled {
                connection.disabled = disabled;
            }
            if let Role::Operator(operator) = &mut connection.role {
                apply(members, operator);
            }
            Ok(())
        })
        .await
    }

    /// Deletes an operator.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` for the last operator that can log in.
    pub async fn operator_delete(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        bus.connection_delete(actor, &self.operator).await
    }
}
