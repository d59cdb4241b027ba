//! Stands in for the Lambda function `archive`: it archives all queued messages before a test reads
//! the archive or changes a consumer.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::MessageSystemAttributeName as System;
use futures::future::join_all;
use storybus_aws::{Archiver, Arrived, Config, DynamoArchive};
use storybus_core::domain::archived::{Archived, Head, Part, Position, Selection, TimeRange};
use storybus_core::domain::connection::Connection;
use storybus_core::domain::time::Millis;
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Archive, Connections, StoreError};
use storybus_protocol::id::{ConnectionId, ConnectionKind, MessageId, WorkspaceId};

/// Moves messages from the archive's queue into its table.
pub(crate) struct Filing {
    sqs: Client,
    url: String,
    archiver: Archiver,
    /// Allows only one caller at a time. Otherwise one could receive nothing and return while
    /// another has not yet stored the messages that it received.
    busy: tokio::sync::Mutex<()>,
}

impl Filing {
    pub(crate) fn new(shared: &SdkConfig, config: &Config, archiver: Archiver) -> Self {
        Self {
            sqs: Client::new(shared),
            url: config.queue_url(&config.archive_queue_name()),
            archiver,
            busy: tokio::sync::Mutex::default(),
        }
    }

    /// Archives every message in the queue. A FIFO queue delivers a group's next messages only
    /// after the earlier ones are deleted, so this loops until a receive is empty.
    pub(crate) async fn all(&self) {
        let _busy = self.busy.lock().await;
        loop {
            let receive = self.sqs.receive_message().queue_url(&self.url);
            let receive = receive
                .max_number_of_messages(10)
                .message_system_attribute_names(System::All)
                .message_attribute_names("All");
            let messages = receive.send().await.unwrap().messages.unwrap_or_default();
            if messages.is_empty() {
                return;
            }
            let batch: Vec<Arrived> = messages
                .into_iter()
                .map(|m| Arrived::try_from(m).unwrap())
                .collect();
            assert_eq!(self.archiver.archive(&batch).await, Vec::<String>::new());
            join_all(batch.into_iter().map(async |message| {
                let delete = self.sqs.delete_message().queue_url(&self.url);
                let handle = message.receipt_handle.unwrap();
                delete.receipt_handle(handle).send().await.unwrap();
            }))
            .await;
        }
    }
}

/// An [`Archive`] that archives all queued messages before each read of messages.
pub(crate) struct Filed {
    pub(crate) archive: Arc<DynamoArchive>,
    pub(crate) filing: Arc<Filing>,
}

impl Filed {
    async fn archive(&self) -> &DynamoArchive {
        self.filing.all().await;
        &self.archive
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Archive for Filed {
    fn retention(&self) -> Duration {
        self.archive.retention()
    }

    async fn expired_before(&self) -> Result<Option<Millis>, StoreError> {
        self.archive.expired_before().await
    }

    async fn deleted_until(&self, workspace: &WorkspaceId) -> Result<Option<Millis>, StoreError> {
        self.archive.deleted_until(workspace).await
    }

    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let archive = self.archive().await;
        archive.read(workspace, range, after, selection, limits).await
    }

    async fn read_stored(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let archive = self.archive().await;
        archive
            .read_stored(workspace, range, after, selection, limits)
            .await
    }

    async fn incomplete_since(&self) -> Result<Option<Millis>, StoreError> {
        self.archive().await.incomplete_since().await
    }

    async fn find(&self, workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError> {
        self.archive().await.find(workspace, message_id).await
    }

    async fn publication_since(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        since: Millis,
        timeout: Duration,
    ) -> Result<Option<Archived>, StoreError> {
        let archive = self.archive().await;
        archive
            .publication_since(workspace, message_id, since, timeout)
            .await
    }

    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError> {
        self.archive().await.heads(workspace, query, limit).await
    }

    async fn get(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        self.archive().await.get(workspace, position).await
    }

    fn is_position(&self, position: &Position) -> bool {
        self.archive.is_position(position)
    }
}

/// [`Connections`] that archive all queued messages before each creation and update. The fake clock
/// dates those earlier than the emulator's messages, so the archiver would otherwise copy messages
/// from before the change.
pub(crate) struct FiledConnections {
    pub(crate) port: Arc<dyn Connections>,
    pub(crate) filing: Arc<Filing>,
}

#[async_trait]
impl Connections for FiledConnections {
    async fn create(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.filing.all().await;
        self.port.create(connection, audit).await
    }

    async fn update(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.filing.all().await;
        self.port.update(connection, audit).await
    }

    async fn get(&self, id: &ConnectionId) -> Result<Option<Connection>, StoreError> {
        self.port.get(id).await
    }

    async fn list(
        &self,
        workspace: Option<&WorkspaceId>,
        kind: ConnectionKind,
        after: Option<&ConnectionId>,
        limit: usize,
    ) -> Result<Vec<Connection>, StoreError> {
        self.port.list(workspace, kind, after, limit).await
    }

    async fn delete(&self, id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError> {
        self.port.delete(id, audit).await
    }

    async fn producer_of_role(
        &self,
        workspace: &WorkspaceId,
        account: &str,
        role_name: &str,
    ) -> Result<Option<Connection>, StoreError> {
        self.port.producer_of_role(workspace, account, role_name).await
    }
}
