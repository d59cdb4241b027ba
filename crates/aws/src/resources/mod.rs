//! Creates, updates and deletes the AWS resources of workspaces and consumers.
//!
//! The operations are idempotent: repeating a creation succeeds, and so does deleting a missing
//! resource. So an interrupted caller simply calls again. This module neither reads nor writes the
//! registry; the caller records unfinished work in the table (`pending.rs`).
//!
//! A workspace has one FIFO topic, to which the archive's queue is subscribed. A consumer has:
//!
//! - a FIFO queue, and its subscription to the topic;
//! - a second FIFO queue, `-undelivered`, as the dead-letter queue of that subscription. Without
//!   it, SNS would discard messages while the first queue or its policy is missing
//!   (<https://docs.aws.amazon.com/sns/latest/dg/sns-dead-letter-queues.html>);
//! - two alarms.

mod alarms;
mod policy;
mod queue;
mod subscription;
pub(crate) mod tags;
mod topic;

use std::collections::{BTreeSet, HashSet};

use storybus_core::domain::connection::{Connection, Consumer, Role};
use storybus_core::ports::StoreError;
use storybus_core::ports::workspaces::RegistryError;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::Aws;
pub(crate) use policy::ReaderAccess;

/// Why a resource could not be created or changed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ResourceError {
    /// The topic has reached its quota of subscriptions, or the account its quota of filter
    /// policies. The remaining resources were not created.
    #[error("no more subscriptions are possible")]
    TooMany,
    /// SQS rejected the queue's policy, because the IAM role that is to read the queue does not
    /// exist.
    #[error("the reader's role does not exist")]
    NoSuchRole,
    /// A call failed. Some of the resources may have been created.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The queues that are subscribed to a topic, by their ARNs.
pub(crate) struct Subscribed(HashSet<String>);

impl Subscribed {
    /// Whether the queue with this name is subscribed.
    pub(crate) fn has(&self, aws: &Aws, queue: &str) -> bool {
        self.0.contains(&aws.config.queue_arn(queue))
    }
}

impl From<ResourceError> for StoreError {
    fn from(error: ResourceError) -> Self {
        match error {
            ResourceError::Store(error) => error,
            other => Self::Internal {
                reason: other.to_string(),
            },
        }
    }
}

impl From<ResourceError> for RegistryError {
    fn from(error: ResourceError) -> Self {
        match error {
            ResourceError::TooMany => Self::ConsumerLimit,
            other => Self::Store(other.into()),
        }
    }
}

impl Aws {
    /// Creates a workspace's topic, and subscribes the archive's queue to it.
    pub async fn make_topic(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        topic::make(self, workspace).await?;
        Ok(subscription::of_archive(self, workspace).await?)
    }

    /// Removes a workspace's topic, and with it all its subscriptions.
    pub async fn remove_topic(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        topic::remove(self, workspace).await
    }

    /// Creates a consumer's queues, subscription and alarms, in this order, so that SNS never
    /// delivers to a missing queue. Existing resources get the consumer's settings.
    pub async fn make_consumer(
        &self,
        workspace: &WorkspaceId,
        connection: &Connection,
    ) -> Result<(), ResourceError> {
        let consumer = consumer_of(connection)?;
        let tags = tags::of_stack(self).await?.of_consumer(workspace, &connection.id);
        queue::make_undelivered(self, workspace, &connection.id, &tags).await?;
        queue::make(
            self,
            workspace,
            &connection.id,
            consumer,
            ReaderAccess::of(connection),
            &tags,
        )
        .await?;
        subscription::of_consumer(self, workspace, &connection.id, &consumer.filter).await?;
        Ok(alarms::make(self, connection, &tags).await?)
    }

    /// Applies a consumer's settings to its resources, and re-creates any that were deleted by
    /// hand. Queue attributes take up to 60 s to take effect, and a filter policy up to 15 minutes.
    pub async fn change_consumer(&self, connection: &Connection) -> Result<(), ResourceError> {
        self.change_resources(connection, true).await
    }

    /// Whether a consumer's queue is subscribed to its workspace's topic.
    pub(crate) async fn is_subscribed(&self, connection: &Connection) -> Result<bool, ResourceError> {
        let queue = self.config.queue_arn(&self.config.queue_name(&connection.id));
        Ok(subscription::find(self, workspace_of(connection)?, &queue)
            .await?
            .is_some())
    }

    /// Like [`change_consumer`](Self::change_consumer), but it touches the subscription only if asked to.
    pub(crate) async fn change_resources(
        &self,
        connection: &Connection,
        with_subscription: bool,
    ) -> Result<(), ResourceError> {
        let consumer = consumer_of(connection)?;
        let workspace = workspace_of(connection)?;
        let tags = tags::of_stack(self).await?.of_consumer(workspace, &connection.id);
        queue::make_undelivered(self, workspace, &connection.id, &tags).await?;
        queue::change(
            self,
            workspace,
            &connection.id,
            consumer,
            ReaderAccess::of(connection),
            &tags,
        )
        .await?;
        if with_subscription {
            subscription::of_consumer(self, workspace, &connection.id, &consumer.filter).await?;
        }
        Ok(alarms::make(self, connection, &tags).await?)
    }

    /// Subscribes a consumer's queue to its workspace's topic, with its filter. Missing queues are
    /// created first, because SNS accepts a message even if it has no queue to deliver it to.
    pub(crate) async fn subscribe_consumer(&self, connection: &Connection) -> Result<(), ResourceError> {
        let consumer = consumer_of(connection)?;
        let workspace = workspace_of(connection)?;
        let tags = tags::of_stack(self).await?.of_consumer(workspace, &connection.id);
        queue::make_undelivered(self, workspace, &connection.id, &tags).await?;
        queue::make_if_missing(
            self,
            workspace,
            &connection.id,
            consumer,
            ReaderAccess::of(connection),
            &tags,
        )
        .await?;
        subscription::of_consumer(self, workspace, &connection.id, &consumer.filter).await
    }

    /// Sets the deployment's KMS key, or none, on a workspace's topic.
    pub(crate) async fn encrypt_topic(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        topic::encrypt(self, workspace).await
    }

    /// Sets the deployment's KMS key, or SQS-managed encryption, on a consumer's queues.
    pub(crate) async fn encrypt_queues(&self, consumer: &ConnectionId) -> Result<(), StoreError> {
        Ok(queue::encrypt(self, consumer).await?)
    }

    /// Creates a consumer's alarms.
    pub(crate) async fn make_alarms(&self, connection: &Connection) -> Result<(), StoreError> {
        let workspace = workspace_of(connection)?;
        let tags = tags::of_stack(self).await?.of_consumer(workspace, &connection.id);
        alarms::make(self, connection, &tags).await
    }

    /// Re-creates a topic that was deleted by hand, and subscribes the archive's queue. The topic's
    /// policy denies publishing until [`open_topic`](Self::open_topic) is called.
    pub(crate) async fn make_topic_anew(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        topic::make_closed(self, workspace).await?;
        Ok(subscription::of_archive(self, workspace).await?)
    }

    /// Allows publishing to a re-created topic. Call it once all consumers are subscribed.
    pub(crate) async fn open_topic(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        topic::open(self, workspace).await
    }

    /// Lists the queues that are subscribed to a workspace's topic. `None` if the topic does not
    /// exist.
    pub(crate) async fn subscribed(&self, workspace: &WorkspaceId) -> Result<Option<Subscribed>, StoreError> {
        Ok(subscription::subscribed(self, workspace).await?.map(Subscribed))
    }

    /// Subscribes the archive's queue to a workspace's topic.
    pub(crate) async fn feed_archive(&self, workspace: &WorkspaceId) -> Result<(), StoreError> {
        Ok(subscription::of_archive(self, workspace).await?)
    }

    /// Lists the names of the SQS queues that begin like those of consumers, including the
    /// `-undelivered` ones. For up to a minute, the list may lack a new queue or still have a
    /// deleted one.
    pub(crate) async fn queues_there(&self) -> Result<HashSet<String>, StoreError> {
        queue::all(self).await
    }

    /// Deletes a consumer's subscription, queues, alarms and dead letters. The subscription goes
    /// first, so that SNS does not deliver to a deleted queue.
    pub async fn remove_consumer(
        &self,
        workspace: &WorkspaceId,
        consumer: &ConnectionId,
    ) -> Result<(), StoreError> {
        subscription::remove(self, workspace, consumer).await?;
        self.remove_queues(consumer).await?;
        alarms::remove(self, consumer).await?;
        crate::ports::dead_letters::remove_all(self, consumer).await
    }

    /// Removes the queues of a consumer.
    pub(crate) async fn remove_queues(&self, consumer: &ConnectionId) -> Result<(), StoreError> {
        queue::remove(self, &self.config.queue_name(consumer)).await?;
        queue::remove(self, &self.config.undelivered_name(consumer)).await
    }

    /// Removes the alarms of these consumers.
    pub(crate) async fn remove_all_alarms(
        &self,
        consumers: &BTreeSet<ConnectionId>,
    ) -> Result<(), StoreError> {
        alarms::remove_all(self, consumers).await
    }
}

fn consumer_of(connection: &Connection) -> Result<&Consumer, StoreError> {
    match &connection.role {
        Role::Consumer(consumer) => Ok(consumer),
        Role::Producer(_) | Role::Operator(_) => Err(internal("only consumers have queues")),
    }
}

fn workspace_of(connection: &Connection) -> Result<&WorkspaceId, StoreError> {
    connection
        .workspace
        .as_ref()
        .ok_or_else(|| internal("a consumer has a workspace"))
}

fn internal(reason: &str) -> StoreError {
    StoreError::Internal {
        reason: reason.to_owned(),
    }
}
