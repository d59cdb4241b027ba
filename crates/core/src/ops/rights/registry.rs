//! The rights to workspaces, clients, secrets and the audit.

use storybus_protocol::id::ConnectionKind;
use storybus_protocol::push::PushSecret;
use storybus_protocol::restore::RestoreStatus;

use super::{Action, Principal};
use crate::domain::connection::{Connection, Role, Secret, Workspace};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::admin::{
    AuditPage, ConnectionPath, ConsumerMembers, Fixed, Issued, NewSecret, OperatorMembers, Page,
    ProducerMembers, Settling, TenantMembers, without_key,
};

checked! {
    /// Creates a workspace.
    fn tenant_create(members: &TenantMembers) -> Workspace,
        needs ManageBus, with actor;
    /// Creates a workspace with a given id.
    fn tenant_create_fixed(members: &TenantMembers, fixed: Fixed<'_>) -> Workspace,
        needs ManageBus, with actor;
    /// Reads a workspace.
    fn tenant_get(tenant: &str) -> Workspace,
        needs ViewWorkspace in tenant;
    /// Changes a workspace.
    fn tenant_update(tenant: &str, members: &TenantMembers) -> Workspace,
        needs ManageWorkspace in tenant, with actor;
    /// Reads what is left to do after a restore, without the refused stories.
    fn restore_progress(tenant: &str) -> RestoreStatus,
        needs ViewWorkspace in tenant;
    /// Ends the hold after a restore.
    fn restore_resume() -> (),
        needs ManageBus, with actor;
    /// Closes a restore.
    fn restore_close(tenant: &str) -> (),
        needs ManageWorkspace in tenant, with actor;
    /// Deletes a workspace that has no clients.
    fn tenant_delete(tenant: &str) -> (),
        needs ManageBus, with actor;
    /// Creates a producer.
    fn producer_create(tenant: &str, members: &ProducerMembers) -> Issued,
        needs ManageWorkspace in tenant, with actor;
    /// Creates a producer with a given id or secret.
    fn producer_create_fixed(tenant: &str, members: &ProducerMembers, fixed: Fixed<'_>) -> Issued,
        needs ManageBus, with actor;
    /// Changes a producer.
    fn producer_update(tenant: &str, id: &str, members: &ProducerMembers) -> Connection,
        needs ManageWorkspace in tenant, with actor;
    /// Deletes a producer.
    fn producer_delete(tenant: &str, id: &str) -> (),
        needs ManageWorkspace in tenant, with actor;
    /// Creates a consumer.
    fn consumer_create(tenant: &str, members: &ConsumerMembers) -> Settling<Issued>,
        needs ManageWorkspace in tenant, with actor;
    /// Creates a consumer with a given id or secret.
    fn consumer_create_fixed(tenant: &str, members: &ConsumerMembers, fixed: Fixed<'_>) -> Settling<Issued>,
        needs ManageBus, with actor;
    /// Deletes a consumer with its queue.
    fn consumer_delete(tenant: &str, id: &str) -> (),
        needs ManageWorkspace in tenant, with actor;
    /// Lists the secrets that sign a consumer's webhooks.
    fn push_secret_list(tenant: &str, id: &str) -> Vec<PushSecret>,
        needs ManageWorkspace in tenant;
    /// Adds a second signing secret.
    fn push_secret_create(tenant: &str, id: &str) -> PushSecret,
        needs ManageWorkspace in tenant, with actor;
    /// Deletes one of two signing secrets.
    fn push_secret_delete(tenant: &str, id: &str, secret: &str) -> (),
        needs ManageWorkspace in tenant, with actor;
    /// Creates an operator.
    fn operator_create(members: &OperatorMembers) -> Issued,
        needs ManageBus, with actor;
    /// Creates an operator with a given id or secret.
    fn operator_create_fixed(members: &OperatorMembers, fixed: Fixed<'_>) -> Issued,
        needs ManageBus, with actor;
    /// Creates the first operator, unless there is one.
    fn operator_bootstrap(name: &str, fixed: Fixed<'_>) -> Option<Issued>,
        needs ManageBus;
    /// Reads an operator.
    fn operator_get(id: &str) -> Connection,
        needs ManageBus;
    /// Lists the operators.
    fn operator_list(after: Option<&str>, limit: usize) -> Page<Connection>,
        needs ManageBus;
    /// Changes an operator.
    fn operator_update(id: &str, members: &OperatorMembers) -> Connection,
        needs ManageBus, with actor;
    /// Deletes an operator.
    fn operator_delete(id: &str) -> (),
        needs ManageBus, with actor;
    /// Replaces a client's secrets by a given one.
    fn secret_replace(path: &ConnectionPath<'_>, secret: &str) -> (),
        needs ManageBus, with actor;
    /// Ends every session of the console.
    fn sessions_end_all() -> (),
        needs ManageBus, with actor;
}

impl Principal {
    /// Removes what only an admin may see of a client.
    fn redacted(&self, tenant: &str, mut client: Connection) -> Connection {
        if self.may(Action::ManageWorkspace, tenant) {
            return client;
        }
        client.secrets.iter_mut().for_each(|secret| secret.hash.clear());
        if let Role::Consumer(consumer) = &mut client.role {
            consumer
                .pause
                .take_if(|_| !self.may(Action::ViewWorkspace, tenant));
            if let Some(push) = &mut consumer.push {
                push.url = without_key(&push.url);
                push.secrets.clear();
                push.headers.iter_mut().for_each(|header| header.value.0.clear());
            }
        }
        client
    }

    fn redacted_page(&self, tenant: &str, page: Page<Connection>) -> Page<Connection> {
        let entries = page
            .entries
            .into_iter()
            .map(|client| self.redacted(tenant, client));
        Page {
            entries: entries.collect(),
            next: page.next,
        }
    }

    /// Lists the workspaces in which the operator has a role.
    pub async fn tenant_list(&self, after: Option<&str>, limit: usize) -> Result<Page<Workspace>, Refusal> {
        self.authorize(Action::ViewAccount, "", "")?;
        self.bus.tenant_list_for(self.grants()?, after, limit).await
    }

    /// Reads a producer.
    pub async fn producer_get(&self, tenant: &str, id: &str) -> Result<Connection, Refusal> {
        self.authorize(Action::ViewWorkspace, tenant, "")?;
        Ok(self.redacted(tenant, self.bus.producer_get(tenant, id).await?))
    }

    /// Lists the producers of a workspace.
    pub async fn producer_list(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        self.authorize(Action::ViewWorkspace, tenant, "")?;
        Ok(self.redacted_page(tenant, self.bus.producer_list(tenant, after, limit).await?))
    }

    /// Reads a consumer.
    pub async fn consumer_get(&self, tenant: &str, id: &str) -> Result<Connection, Refusal> {
        self.authorize(Action::ViewQueue, tenant, id)?;
        Ok(self.redacted(tenant, self.bus.consumer_get(tenant, id).await?))
    }

    /// Lists the consumers of a workspace.
    pub async fn consumer_list(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        self.authorize(Action::ViewWorkspace, tenant, "")?;
        Ok(self.redacted_page(tenant, self.bus.consumer_list(tenant, after, limit).await?))
    }

    /// Changes a consumer. Pausing and resuming need a weaker right than other changes.
    pub async fn consumer_update(
        &self,
        tenant: &str,
        id: &str,
        members: &ConsumerMembers,
    ) -> Result<Settling<Connection>, Refusal> {
        let only_pauses = ConsumerMembers {
            paused: members.paused,
            ..ConsumerMembers::default()
        };
        let action = if *members == only_pauses {
            Action::ControlQueue
        } else {
            Action::ManageWorkspace
        };
        self.authorize(action, tenant, id)?;
        let mut changed = self.bus.consumer_update(&self.actor, tenant, id, members).await?;
        changed.written = self.redacted(tenant, changed.written);
        Ok(changed)
    }

    fn authorize_secrets(&self, path: &ConnectionPath<'_>) -> Result<(), Refusal> {
        match path.tenant.filter(|_| path.kind != ConnectionKind::Operator) {
            Some(tenant) => self.authorize(Action::ManageWorkspace, tenant, ""),
            None => self.authorize(Action::ManageBus, "", ""),
        }
    }

    /// Creates a secret for a client.
    pub async fn secret_create(&self, path: &ConnectionPath<'_>) -> Result<NewSecret, Refusal> {
        self.authorize_secrets(path)?;
        self.bus.secret_create(&self.actor, path).await
    }

    /// Lists a client's secrets.
    pub async fn secret_list(&self, path: &ConnectionPath<'_>) -> Result<Vec<Secret>, Refusal> {
        self.authorize_secrets(path)?;
        self.bus.secret_list(path).await
    }

    /// Deletes a client's secret.
    pub async fn secret_delete(&self, path: &ConnectionPath<'_>, secret: &str) -> Result<(), Refusal> {
        self.authorize_secrets(path)?;
        self.bus.secret_delete(&self.actor, path, secret).await
    }

    /// Searches the audit of the admin's workspaces. `time` writes a time as the caller reads it.
    pub async fn audit_search(
        &self,
        search: &str,
        time: &(dyn Fn(Millis) -> String + Sync),
        before: Option<&str>,
        limit: usize,
    ) -> Result<AuditPage, Refusal> {
        self.authorize(Action::AuditBus, "", "")?;
        self.bus
            .audit_search(self.grants()?, search, time, before, limit)
            .await
    }
}
