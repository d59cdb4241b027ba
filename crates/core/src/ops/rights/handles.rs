//! The lookups that check a right, and the handles that they return.
//!
//! `R` is the right that was checked. An operation is a method of the handle with the right that it needs, in the
//! module of its verb. A handle has what was stored at its lookup, so keep it no longer than a request.

use std::marker::PhantomData;

use storybus_protocol::id::{ConnectionKind, WorkspaceId};
use storybus_protocol::rights::{ManageBus, ManageWorkspace, Right};

use super::Principal;
use crate::domain::connection::{Connection, Workspace};
use crate::domain::delivery::QueueKey;
use crate::domain::refusal::Refusal;

/// The whole bus.
pub struct BusHandle<R> {
    pub(crate) caller: Principal,
    right: PhantomData<R>,
}

/// A workspace.
pub struct WorkspaceHandle<R> {
    pub(crate) caller: Principal,
    pub(crate) workspace: Workspace,
    right: PhantomData<R>,
}

/// A consumer with its queue.
pub struct QueueHandle<R> {
    pub(crate) caller: Principal,
    pub(crate) workspace: Workspace,
    pub(crate) consumer: Connection,
    pub(crate) key: QueueKey,
    right: PhantomData<R>,
}

/// A producer.
pub struct ProducerHandle<R> {
    pub(crate) caller: Principal,
    pub(crate) workspace: Workspace,
    pub(crate) producer: Connection,
    right: PhantomData<R>,
}

/// An operator, for a caller who may manage the bus.
pub struct OperatorHandle {
    pub(crate) caller: Principal,
    pub(crate) operator: Connection,
}

/// The secrets of any kind of client. It is made from the handle with which that client is managed.
pub struct SecretsHandle {
    pub(crate) caller: Principal,
    pub(crate) client: Connection,
}

/// Each lookup refuses with `403` before it reads anything, and then with `404` for the first id that is
/// unknown or malformed.
impl Principal {
    /// The whole bus.
    pub fn whole_bus<R: Right>(&self, _: R) -> Result<BusHandle<R>, Refusal> {
        self.authorize(R::ACTION, "", "")?;
        Ok(BusHandle::unchecked(self.clone()))
    }

    /// Looks up a workspace.
    pub async fn workspace<R: Right>(&self, id: &str, right: R) -> Result<WorkspaceHandle<R>, Refusal> {
        self.authorize(R::ACTION, id, "")?;
        self.within(self.bus.tenant_get(id).await?, right)
    }

    /// The same for a workspace that was just read.
    pub fn within<R: Right>(&self, workspace: Workspace, _: R) -> Result<WorkspaceHandle<R>, Refusal> {
        self.authorize(R::ACTION, workspace.id.as_str(), "")?;
        Ok(WorkspaceHandle {
            caller: self.clone(),
            workspace,
            right: PhantomData,
        })
    }

    /// Looks up a consumer.
    pub async fn queue<R: Right>(&self, workspace: &str, id: &str, _: R) -> Result<QueueHandle<R>, Refusal> {
        self.authorize(R::ACTION, workspace, id)?;
        let (workspace, consumer) = self.member(workspace, ConnectionKind::Consumer, id).await?;
        Ok(QueueHandle {
            caller: self.clone(),
            key: QueueKey {
                workspace: workspace.id.clone(),
                consumer: consumer.id.clone(),
            },
            workspace,
            consumer,
            right: PhantomData,
        })
    }

    /// Looks up a producer. A caller that is a producer always gets itself.
    pub async fn producer<R: Right>(
        &self,
        workspace: &str,
        id: &str,
        _: R,
    ) -> Result<ProducerHandle<R>, Refusal> {
        self.authorize(R::ACTION, workspace, "")?;
        let id = self.producer_id().map_or(id, |own| own.as_str());
        let (workspace, producer) = self.member(workspace, ConnectionKind::Producer, id).await?;
        Ok(ProducerHandle {
            caller: self.clone(),
            workspace,
            producer,
            right: PhantomData,
        })
    }

    /// Looks up an operator.
    pub async fn operator(&self, id: &str) -> Result<OperatorHandle, Refusal> {
        let BusHandle { caller, .. } = self.whole_bus(ManageBus)?;
        let operator = self
            .bus
            .connection_find(None, ConnectionKind::Operator, id)
            .await?;
        Ok(OperatorHandle { caller, operator })
    }

    /// Looks up a client of this kind for its secrets. An operator has no workspace, so that id is ignored.
    pub async fn secrets(
        &self,
        kind: ConnectionKind,
        workspace: &str,
        id: &str,
    ) -> Result<SecretsHandle, Refusal> {
        Ok(match kind {
            ConnectionKind::Producer => self.producer(workspace, id, ManageWorkspace).await?.into(),
            ConnectionKind::Consumer => self.queue(workspace, id, ManageWorkspace).await?.into(),
            ConnectionKind::Operator => self.operator(id).await?.into(),
        })
    }

    async fn member(
        &self,
        workspace: &str,
        kind: ConnectionKind,
        id: &str,
    ) -> Result<(Workspace, Connection), Refusal> {
        let workspace = self.bus.tenant_get(workspace).await?;
        let client = self.bus.connection_find(Some(&workspace.id), kind, id).await?;
        Ok((workspace, client))
    }
}

impl<R> BusHandle<R> {
    pub(super) fn unchecked(caller: Principal) -> Self {
        Self {
            caller,
            right: PhantomData,
        }
    }

    /// Whose handle it is.
    pub fn caller(&self) -> &Principal {
        &self.caller
    }
}

impl<R> WorkspaceHandle<R> {
    /// Whose handle it is.
    pub fn caller(&self) -> &Principal {
        &self.caller
    }

    /// The workspace's id.
    pub fn id(&self) -> &WorkspaceId {
        &self.workspace.id
    }

    /// The workspace as it is stored.
    pub fn stored(&self) -> &Workspace {
        &self.workspace
    }

    /// The same workspace with another right, if the caller has that too.
    pub fn with<Other: Right>(&self, right: Other) -> Result<WorkspaceHandle<Other>, Refusal> {
        self.caller.within(self.workspace.clone(), right)
    }
}

impl<R> QueueHandle<R> {
    /// Whose handle it is.
    pub fn caller(&self) -> &Principal {
        &self.caller
    }

    /// The consumer, without what the caller may not see.
    pub fn consumer(&self) -> Connection {
        self.caller.redacted(self.consumer.clone())
    }
}

impl<R> ProducerHandle<R> {
    /// The producer, without what the caller may not see.
    pub fn producer(&self) -> Connection {
        self.caller.redacted(self.producer.clone())
    }
}

impl OperatorHandle {
    /// The operator.
    #[must_use]
    pub fn operator(self) -> Connection {
        self.operator
    }
}

impl From<QueueHandle<ManageWorkspace>> for SecretsHandle {
    fn from(QueueHandle { caller, consumer, .. }: QueueHandle<ManageWorkspace>) -> Self {
        Self {
            caller,
            client: consumer,
        }
    }
}

impl From<ProducerHandle<ManageWorkspace>> for SecretsHandle {
    fn from(ProducerHandle { caller, producer, .. }: ProducerHandle<ManageWorkspace>) -> Self {
        Self {
            caller,
            client: producer,
        }
    }
}

impl From<OperatorHandle> for SecretsHandle {
    fn from(OperatorHandle { caller, operator }: OperatorHandle) -> Self {
        Self {
            caller,
            client: operator,
        }
    }
}
