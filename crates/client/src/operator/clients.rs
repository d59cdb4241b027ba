//! Workspaces, clients, their secrets, and access to the console.

use http::Method;
use storybus_protocol::admin::{
    self, Consumer, ConsumerMembers, Issued, IssuedSecret, Limits, OperatorMembers, Producer,
    ProducerMembers, Secret, Tenant, TenantMembers, Ticket,
};

use super::pager::Paging;
use super::{Document, GATEWAY, Operator, Pager, in_consumer, in_workspace, path};
use crate::error::Error;
use crate::producer::{Published, message_id_of, published};

/// The client whose secrets are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientRef<'a> {
    /// The ids of a workspace and of its producer.
    Producer(&'a str, &'a str),
    /// The ids of a workspace and of its consumer.
    Consumer(&'a str, &'a str),
    /// The id of an operator.
    Operator(&'a str),
}

impl ClientRef<'_> {
    fn path(self, below: &[&str]) -> String {
        match self {
            Self::Producer(workspace, id) => in_workspace(workspace, &[&["producers", id], below].concat()),
            Self::Consumer(workspace, id) => in_consumer(workspace, id, below),
            Self::Operator(id) => path(&[&["operators", id], below].concat()),
        }
    }
}

pub(super) const SECRETS: Paging = Paging::after("secrets").without_size();

/// Workspaces and clients.
impl Operator {
    /// Lists the workspaces. [`Pager::find`] looks one up by its name.
    pub fn workspaces(&self) -> Pager<Tenant> {
        self.pager(path(&["tenants"]), Paging::after("tenants"))
    }

    /// Reads a workspace.
    pub async fn workspace(&self, workspace: &str) -> Result<Document<Tenant>, Error> {
        self.get(&path(&["tenants", workspace])).await
    }

    /// Creates a workspace.
    pub async fn create_workspace(&self, settings: &TenantMembers) -> Result<Document<Tenant>, Error> {
        self.post(&path(&["tenants"]), settings).await
    }

    /// Changes the given settings of a workspace.
    pub async fn update_workspace(
        &self,
        workspace: &str,
        settings: &TenantMembers,
    ) -> Result<Document<Tenant>, Error> {
        self.patch(&path(&["tenants", workspace]), settings).await
    }

    /// Deletes a workspace without clients, with its stories and its archive.
    pub async fn delete_workspace(&self, workspace: &str) -> Result<(), Error> {
        self.delete(&path(&["tenants", workspace])).await
    }

    /// Lists the producers of a workspace. [`Pager::find`] looks one up by its name.
    pub fn producers(&self, workspace: &str) -> Pager<Producer> {
        self.pager(
            in_workspace(workspace, &["producers"]),
            Paging::after("producers"),
        )
    }

    /// Reads a producer.
    pub async fn producer(&self, workspace: &str, producer: &str) -> Result<Document<Producer>, Error> {
        self.get(&in_workspace(workspace, &["producers", producer])).await
    }

    /// Creates a producer. Only this answer shows its secret.
    pub async fn create_producer(
        &self,
        workspace: &str,
        settings: &ProducerMembers,
    ) -> Result<Document<Issued<Producer>>, Error> {
        self.post(&in_workspace(workspace, &["producers"]), settings)
            .await
    }

    /// Changes the given settings of a producer.
    pub async fn update_producer(
        &self,
        workspace: &str,
        producer: &str,
        settings: &ProducerMembers,
    ) -> Result<Document<Producer>, Error> {
        self.patch(&in_workspace(workspace, &["producers", producer]), settings)
            .await
    }

    /// Deletes a producer. Its messages are kept.
    pub async fn delete_producer(&self, workspace: &str, producer: &str) -> Result<(), Error> {
        self.delete(&in_workspace(workspace, &["producers", producer]))
            .await
    }

    /// Checks an envelope as if this producer published it, and publishes nothing.
    pub async fn validate_as(
        &self,
        workspace: &str,
        producer: &str,
        envelope: impl AsRef<[u8]> + Send,
    ) -> Result<Published, Error> {
        let path = in_workspace(workspace, &["producers", producer, "validate"]);
        let envelope = envelope.as_ref();
        let reply = self.send_repeatable(Method::POST, &path, envelope).await?;
        published(&reply, message_id_of(envelope).as_deref(), true).map_err(|failed| failed.error)
    }

    /// Lists the consumers of a workspace. [`Pager::find`] looks one up by its name.
    pub fn consumers(&self, workspace: &str) -> Pager<Consumer> {
        self.pager(
            in_workspace(workspace, &["consumers"]),
            Paging::after("consumers"),
        )
    }

    /// Reads a consumer.
    pub async fn consumer(&self, workspace: &str, consumer: &str) -> Result<Document<Consumer>, Error> {
        self.get(&in_workspace(workspace, &["consumers", consumer])).await
    }

    /// Creates a consumer with its queue. Only this answer shows its secret.
    pub async fn create_consumer(
        &self,
        workspace: &str,
        settings: &ConsumerMembers,
    ) -> Result<Document<Issued<Consumer>>, Error> {
        self.post(&in_workspace(workspace, &["consumers"]), settings)
            .await
    }

    /// Changes the given settings of a consumer.
    pub async fn update_consumer(
        &self,
        workspace: &str,
        consumer: &str,
        settings: &ConsumerMembers,
    ) -> Result<Document<Consumer>, Error> {
        self.patch(&in_workspace(workspace, &["consumers", consumer]), settings)
            .await
    }

    /// Deletes a consumer with its queue and its dead letters.
    pub async fn delete_consumer(&self, workspace: &str, consumer: &str) -> Result<(), Error> {
        self.delete(&in_workspace(workspace, &["consumers", consumer]))
            .await
    }

    /// Lists the operators. [`Pager::find`] looks one up by its name.
    pub fn operators(&self) -> Pager<admin::Operator> {
        self.pager(path(&["operators"]), Paging::after("operators"))
    }

    /// Reads an operator.
    pub async fn operator(&self, operator: &str) -> Result<Document<admin::Operator>, Error> {
        self.get(&path(&["operators", operator])).await
    }

    /// Creates an operator. Only this answer shows its secret.
    pub async fn create_operator(
        &self,
        settings: &OperatorMembers,
    ) -> Result<Document<Issued<admin::Operator>>, Error> {
        self.post(&path(&["operators"]), settings).await
    }

    /// Changes the given settings of an operator.
    pub async fn update_operator(
        &self,
        operator: &str,
        settings: &OperatorMembers,
    ) -> Result<Document<admin::Operator>, Error> {
        self.patch(&path(&["operators", operator]), settings).await
    }

    /// Deletes an operator, except the last one that can log in.
    pub async fn delete_operator(&self, operator: &str) -> Result<(), Error> {
        self.delete(&path(&["operators", operator])).await
    }

    /// Reads the operator that this client logs in as.
    pub async fn me(&self) -> Result<Document<admin::Operator>, Error> {
        self.get(&path(&["me"])).await
    }

    /// Reads the limits that this bus puts on workspaces and clients.
    pub async fn limits(&self) -> Result<Document<Limits>, Error> {
        self.get(&path(&["limits"])).await
    }
}

/// Secrets and console sessions.
impl Operator {
    /// Lists the ids of the secrets with which a client can log in.
    pub fn secrets(&self, client: ClientRef<'_>) -> Pager<Secret> {
        self.pager(client.path(&["secrets"]), SECRETS)
    }

    /// Creates another secret for a client. Only this answer shows it.
    pub async fn create_secret(&self, client: ClientRef<'_>) -> Result<Document<IssuedSecret>, Error> {
        self.post_empty(&client.path(&["secrets"]), GATEWAY).await
    }

    /// Deletes a client's secret, by its id.
    pub async fn delete_secret(&self, client: ClientRef<'_>, secret_id: &str) -> Result<(), Error> {
        self.delete(&client.path(&["secrets", secret_id])).await
    }

    /// Creates a ticket that signs this operator in to the console once.
    pub async fn create_ticket(&self) -> Result<Document<Ticket>, Error> {
        self.post_empty(&path(&["tickets"]), GATEWAY).await
    }

    /// Ends every session of the console.
    pub async fn sign_out_everyone(&self) -> Result<(), Error> {
        self.send_repeatable(Method::DELETE, &path(&["sessions"]), b"")
            .await
            .map(drop)
    }
}
