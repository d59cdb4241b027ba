//! Workspaces, clients, their secrets, and access to the console.

use storybus_protocol::admin::{
    self, Consumer, ConsumerMembers, Issued, IssuedSecret, Limits, OperatorMembers, Producer,
    ProducerMembers, Secret, Tenant, TenantMembers, Ticket,
};
use storybus_protocol::endpoint::{self, Endpoint as _, NoMembers};

use super::{Document, GATEWAY, Operator, Pager};
use crate::connection::Call;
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

/// Workspaces and clients.
impl Operator {
    /// Lists the workspaces. [`Pager::find`] looks one up by its name.
    pub fn workspaces(&self) -> Pager<Tenant> {
        self.list::<endpoint::TenantList, _>(&[], &Default::default())
    }

    /// Reads a workspace.
    pub async fn workspace(&self, workspace: &str) -> Result<Document<Tenant>, Error> {
        self.call::<endpoint::TenantGet>(&[workspace], &(), &()).await
    }

    /// Creates a workspace.
    pub async fn create_workspace(&self, settings: &TenantMembers) -> Result<Document<Tenant>, Error> {
        self.call::<endpoint::TenantCreate>(&[], &(), settings).await
    }

    /// Changes the given settings of a workspace.
    pub async fn update_workspace(
        &self,
        workspace: &str,
        settings: &TenantMembers,
    ) -> Result<Document<Tenant>, Error> {
        self.call::<endpoint::TenantUpdate>(&[workspace], &(), settings)
            .await
    }

    /// Deletes a workspace without clients, with its stories and its archive.
    pub async fn delete_workspace(&self, workspace: &str) -> Result<(), Error> {
        self.call::<endpoint::TenantDelete>(&[workspace], &(), &())
            .await
            .map(drop)
    }

    /// Lists the producers of a workspace. [`Pager::find`] looks one up by its name.
    pub fn producers(&self, workspace: &str) -> Pager<Producer> {
        self.list::<endpoint::ProducerList, _>(&[workspace], &Default::default())
    }

    /// Reads a producer.
    pub async fn producer(&self, workspace: &str, producer: &str) -> Result<Document<Producer>, Error> {
        self.call::<endpoint::ProducerGet>(&[workspace, producer], &(), &())
            .await
    }

    /// Creates a producer. Only this answer shows its secret.
    pub async fn create_producer(
        &self,
        workspace: &str,
        settings: &ProducerMembers,
    ) -> Result<Document<Issued<Producer>>, Error> {
        self.call::<endpoint::ProducerCreate>(&[workspace], &(), settings)
            .await
    }

    /// Changes the given settings of a producer.
    pub async fn update_producer(
        &self,
        workspace: &str,
        producer: &str,
        settings: &ProducerMembers,
    ) -> Result<Document<Producer>, Error> {
        self.call::<endpoint::ProducerUpdate>(&[workspace, producer], &(), settings)
            .await
    }

    /// Deletes a producer. Its messages are kept.
    pub async fn delete_producer(&self, workspace: &str, producer: &str) -> Result<(), Error> {
        self.call::<endpoint::ProducerDelete>(&[workspace, producer], &(), &())
            .await
            .map(drop)
    }

    /// Checks an envelope as if this producer published it, and publishes nothing.
    pub async fn validate_as(
        &self,
        workspace: &str,
        producer: &str,
        envelope: impl AsRef<[u8]> + Send,
    ) -> Result<Published, Error> {
        let path = self.path(endpoint::ProducerValidate::DECLARATION, &[workspace, producer]);
        let envelope = envelope.as_ref();
        let call = Call::new(http::Method::POST, &path, envelope).work(GATEWAY);
        let reply = self.0.until_final(&call, true).await?;
        published(&reply, message_id_of(envelope).as_deref(), true).map_err(|failed| failed.error)
    }

    /// Lists the consumers of a workspace. [`Pager::find`] looks one up by its name.
    pub fn consumers(&self, workspace: &str) -> Pager<Consumer> {
        self.list::<endpoint::ConsumerList, _>(&[workspace], &Default::default())
    }

    /// Reads a consumer.
    pub async fn consumer(&self, workspace: &str, consumer: &str) -> Result<Document<Consumer>, Error> {
        self.call::<endpoint::ConsumerGet>(&[workspace, consumer], &(), &())
            .await
    }

    /// Creates a consumer with its queue. Only this answer shows its secret.
    pub async fn create_consumer(
        &self,
        workspace: &str,
        settings: &ConsumerMembers,
    ) -> Result<Document<Issued<Consumer>>, Error> {
        self.call::<endpoint::ConsumerCreate>(&[workspace], &(), settings)
            .await
    }

    /// Changes the given settings of a consumer.
    pub async fn update_consumer(
        &self,
        workspace: &str,
        consumer: &str,
        settings: &ConsumerMembers,
    ) -> Result<Document<Consumer>, Error> {
        self.call::<endpoint::ConsumerUpdate>(&[workspace, consumer], &(), settings)
            .await
    }

    /// Deletes a consumer with its queue and its dead letters.
    pub async fn delete_consumer(&self, workspace: &str, consumer: &str) -> Result<(), Error> {
        self.call::<endpoint::ConsumerDelete>(&[workspace, consumer], &(), &())
            .await
            .map(drop)
    }

    /// Lists the operators. [`Pager::find`] looks one up by its name.
    pub fn operators(&self) -> Pager<admin::Operator> {
        self.list::<endpoint::OperatorList, _>(&[], &Default::default())
    }

    /// Reads an operator.
    pub async fn operator(&self, operator: &str) -> Result<Document<admin::Operator>, Error> {
        self.call::<endpoint::OperatorGet>(&[operator], &(), &()).await
    }

    /// Creates an operator. Only this answer shows its secret.
    pub async fn create_operator(
        &self,
        settings: &OperatorMembers,
    ) -> Result<Document<Issued<admin::Operator>>, Error> {
        self.call::<endpoint::OperatorCreate>(&[], &(), settings).await
    }

    /// Changes the given settings of an operator.
    pub async fn update_operator(
        &self,
        operator: &str,
        settings: &OperatorMembers,
    ) -> Result<Document<admin::Operator>, Error> {
        self.call::<endpoint::OperatorUpdate>(&[operator], &(), settings)
            .await
    }

    /// Deletes an operator, except the last one that can log in.
    pub async fn delete_operator(&self, operator: &str) -> Result<(), Error> {
        self.call::<endpoint::OperatorDelete>(&[operator], &(), &())
            .await
            .map(drop)
    }

    /// Reads the operator that this client logs in as.
    pub async fn me(&self) -> Result<Document<admin::Operator>, Error> {
        self.call::<endpoint::OperatorSelf>(&[], &(), &()).await
    }

    /// Reads the limits that this bus puts on workspaces and clients.
    pub async fn limits(&self) -> Result<Document<Limits>, Error> {
        self.call::<endpoint::LimitsGet>(&[], &(), &()).await
    }
}

/// Secrets and console sessions.
impl Operator {
    /// Lists the ids of the secrets with which a client can log in.
    pub fn secrets(&self, client: ClientRef<'_>) -> Pager<Secret> {
        match client {
            ClientRef::Producer(workspace, id) => {
                self.list::<endpoint::ProducerSecretList, _>(&[workspace, id], &())
            }
            ClientRef::Consumer(workspace, id) => {
                self.list::<endpoint::ConsumerSecretList, _>(&[workspace, id], &())
            }
            ClientRef::Operator(id) => self.list::<endpoint::OperatorSecretList, _>(&[id], &()),
        }
    }

    /// Creates another secret for a client. Only this answer shows it.
    pub async fn create_secret(&self, client: ClientRef<'_>) -> Result<Document<IssuedSecret>, Error> {
        match client {
            ClientRef::Producer(workspace, id) => {
                self.call::<endpoint::ProducerSecretCreate>(&[workspace, id], &(), &NoMembers {})
                    .await
            }
            ClientRef::Consumer(workspace, id) => {
                self.call::<endpoint::ConsumerSecretCreate>(&[workspace, id], &(), &NoMembers {})
                    .await
            }
            ClientRef::Operator(id) => {
                self.call::<endpoint::OperatorSecretCreate>(&[id], &(), &NoMembers {})
                    .await
            }
        }
    }

    /// Deletes a client's secret, by its id.
    pub async fn delete_secret(&self, client: ClientRef<'_>, secret_id: &str) -> Result<(), Error> {
        match client {
            ClientRef::Producer(workspace, id) => {
                self.call::<endpoint::ProducerSecretDelete>(&[workspace, id, secret_id], &(), &())
                    .await
            }
            ClientRef::Consumer(workspace, id) => {
                self.call::<endpoint::ConsumerSecretDelete>(&[workspace, id, secret_id], &(), &())
                    .await
            }
            ClientRef::Operator(id) => {
                self.call::<endpoint::OperatorSecretDelete>(&[id, secret_id], &(), &())
                    .await
            }
        }
        .map(drop)
    }

    /// Creates a ticket that signs this operator in to the console once.
    pub async fn create_ticket(&self) -> Result<Document<Ticket>, Error> {
        self.call::<endpoint::TicketCreate>(&[], &(), &NoMembers {}).await
    }

    /// Ends every session of the console.
    pub async fn sign_out_everyone(&self) -> Result<(), Error> {
        self.call::<endpoint::SessionsDelete>(&[], &(), &())
            .await
            .map(drop)
    }
}
