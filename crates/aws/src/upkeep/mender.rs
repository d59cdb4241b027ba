//! Re-creates topics, queues and subscriptions that were deleted by hand.
//!
//! It compares the registered workspaces and consumers with the queues in SQS and the subscriptions
//! of each topic. A missing resource may also just be in the middle of its creation or deletion. So
//! a repair first takes the same lock as those operations ([`pending`](crate::pending)), and then
//! reads the registry again. Subscribing the archive's queue takes no lock, and the repair of a topic
//! takes only that of the workspace. If a consumer changes during a repair, its settings are applied
//! again afterwards.
//!
//! - *A queue or a subscription* is re-created with the consumer's settings. Messages that were
//!   published meanwhile are in the consumer's `-undelivered` queue, or in no queue of the
//!   consumer. They can be replayed.
//! - *A topic* loses its subscriptions when it is deleted, and a message published to the new topic
//!   would be lost until they are back. So the new topic's policy denies publishing until all
//!   queues are subscribed. The bus answers 503 meanwhile, as it did without a topic. The lock (the
//!   *pending item*) stays in the table until then, so the next sweep continues if this one
//!   crashes.
//!
//! A sweep may still run while the stack is deleted. So a repair of a topic or a consumer first
//! checks that this deletion (the *teardown*) has not begun.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use storybus_core::domain::time::Millis;
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Clock, Connections as _, StoreError, Workspaces as _};
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::pending::{Pending, Whose};
use crate::ports::workspaces;
use crate::ports::workspaces::DynamoWorkspaces;
use crate::{Aws, DynamoConnections};

/// How many workspaces are checked or repaired concurrently.
const AT_ONCE: usize = 8;
/// The pause between two topics. SNS allows an account 30 `ListSubscriptionsByTopic` calls a
/// second, and operators' requests need some of them.
const BETWEEN_TOPICS: Duration = Duration::from_millis(100);
/// Workspaces and consumers younger than this are skipped, because SQS and SNS may not list their
/// resources yet.
const LISTED_AFTER: Duration = Duration::from_secs(5 * 60);

/// Finds and re-creates resources that were deleted by hand.
#[derive(Clone)]
pub(crate) struct Mender {
    pub(crate) aws: Aws,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) workspaces: DynamoWorkspaces,
    pub(crate) connections: DynamoConnections,
}

/// The result of checking all workspaces and consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mended {
    /// Workspaces whose topic, or its subscription for the archive, was re-created.
    pub(crate) topics: Vec<WorkspaceId>,
    /// Consumers whose queues or subscription were re-created.
    pub(crate) consumers: Vec<ConnectionId>,
    /// How many checks or repairs failed. The next sweep retries them.
    pub(crate) failed: usize,
}

impl Mended {
    fn and(mut self, other: Self) -> Self {
        self.topics.extend(other.topics);
        self.consumers.extend(other.consumers);
        self.failed += other.failed;
        self
    }
}

impl Mender {
    /// Checks and repairs all workspaces and consumers. A failure in one does not stop the others.
    pub(crate) async fn look(&self) -> Result<Mended, StoreError> {
        // Read the registry before listing the queues. Resources are created before their owner is
        // registered, so every consumer that is read here already had its queues.
        let mut registered = Vec::new();
        for item in self.aws.range(Range::of(keys::WORKSPACES)).await? {
            let workspace = workspaces::read(&item)?;
            if self.is_listed(workspace.created_at) {
                let consumers = self.consumers_of(&workspace.id).await?;
                registered.push((workspace.id, consumers));
            }
        }
        let queues = self.aws.queues_there().await?;
        let looked = crate::pace::spaced(registered, BETWEEN_TOPICS)
            .map(|(workspace, consumers)| self.look_at(workspace, consumers, &queues))
            .buffer_unordered(AT_ONCE)
            .collect::<Vec<_>>();
        Ok(looked.await.into_iter().fold(Mended::default(), Mended::and))
    }

    /// Whether a resource that was created at `made_at` is old enough to appear in the lists of SQS
    /// and SNS.
    fn is_listed(&self, made_at: Millis) -> bool {
        made_at.until(self.clock.now()) >= LISTED_AFTER
    }

    async fn consumers_of(&self, workspace: &WorkspaceId) -> Result<Vec<ConnectionId>, StoreError> {
        let members = Range::of(keys::connections_of(Some(workspace), ConnectionKind::Consumer));
        let items = self.aws.range(members).await?;
        items.iter().map(|item| item.need_parsed("sk")).collect()
    }

    async fn look_at(
        &self,
        workspace: WorkspaceId,
        consumers: Vec<ConnectionId>,
        queues: &HashSet<String>,
    ) -> Mended {
        let mut mended = Mended::default();
        let config = &self.aws.config;
        let subscribed = match self.aws.subscribed(&workspace).await {
            Ok(Some(subscribed)) => subscribed,
            Ok(None) => {
                match self.topic_anew(&workspace).await {
                    Ok(false) => {}
                    Ok(true) => mended.topics.push(workspace),
                    Err(error) => {
                        mended.failed += 1;
                        tracing::error!(%workspace, topic = config.topic_name(&workspace), %error, "a topic that is not there could not be made anew");
                    }
                }
                return mended;
            }
            Err(error) => {
                mended.failed += 1;
                tracing::warn!(%workspace, %error, "a topic could not be looked at");
                return mended;
            }
        };
        if !subscribed.has(&self.aws, &config.archive_queue_name()) {
            match self.aws.feed_archive(&workspace).await {
                Ok(()) => {
                    tracing::error!(%workspace, "the archive was not subscribed to a topic, and is again; what was published meanwhile is in no archive: see docs/aws-recover.md#messages-have-reached-no-queue");
                    mended.topics.push(workspace.clone());
                }
                Err(error) => {
                    mended.failed += 1;
                    tracing::error!(%workspace, %error, "the archive is not subscribed to a topic");
                }
            }
        }
        for consumer in consumers {
            let (queue, undelivered) = (config.queue_name(&consumer), config.undelivered_name(&consumer));
            if queues.contains(&queue) && queues.contains(&undelivered) && subscribed.has(&self.aws, &queue) {
                continue;
            }
            match self.consumer_anew(&workspace, &consumer).await {
                Ok(false) => {}
                Ok(true) => {
                    tracing::error!(%workspace, %consumer, "a queue or subscription of a consumer was not there, and was made anew; see docs/aws-recover.md#a-consumer-has-missed-messages");
                    mended.consumers.push(consumer);
                }
                Err(error) => {
                    mended.failed += 1;
                    tracing::error!(%workspace, %consumer, %error, "a queue or subscription of a consumer is not there and could not be made anew");
                }
            }
        }
        mended
    }

    /// Re-creates a consumer's missing resources. Returns `false` without doing so if the consumer
    /// is new or deleted, a teardown has begun, or another process holds its pending item.
    async fn consumer_anew(
        &self,
        workspace: &WorkspaceId,
        consumer: &ConnectionId,
    ) -> Result<bool, RegistryError> {
        match self.connections.get(consumer).await? {
            Some(stored) if self.is_listed(stored.created_at) => {}
            _ => return Ok(false),
        }
        if self.aws.is_closing().await? {
            return Ok(false);
        }
        let whose = Whose::Consumer(workspace.clone(), consumer.clone());
        let Some(pending) = self.connections.begin(whose).await? else {
            return Ok(false);
        };
        self.connections.restore(&pending).await?;
        Ok(true)
    }

    /// Re-creates a workspace's topic. Returns `false` if the workspace is deleted, a teardown has
    /// begun, or another process holds its pending item.
    async fn topic_anew(&self, workspace: &WorkspaceId) -> Result<bool, RegistryError> {
        if self.aws.is_closing().await? {
            return Ok(false);
        }
        let whose = Whose::Workspace(workspace.clone());
        let Some(pending) = self.connections.begin(whose).await? else {
            return Ok(false);
        };
        self.restore_topic(&pending, workspace).await
    }

    /// Re-creates a topic with all its subscriptions, allows publishing, and deletes the pending
    /// item. Returns `false` if the workspace has been deleted.
    pub(crate) async fn restore_topic(
        &self,
        pending: &Pending,
        workspace: &WorkspaceId,
    ) -> Result<bool, RegistryError> {
        if self.workspaces.get(workspace).await?.is_none() {
            self.aws.remove_pending(pending).await?;
            return Ok(false);
        }
        self.aws.make_topic_anew(workspace).await?;
        // A consumer that is created from now on subscribes to the new topic by itself.
        let mut subscribed = Vec::new();
        for consumer in self.consumers_of(workspace).await? {
            subscribed.extend(self.connections.subscribe_again(workspace, &consumer).await?);
        }
        self.aws.open_topic(workspace).await?;
        // The alarms come last, because CloudWatch creates only three a second.
        for consumer in &subscribed {
            self.aws.make_alarms(consumer).await?;
        }
        tracing::error!(%workspace, topic = self.aws.config.topic_name(workspace), "a topic was not there, and was made anew with its subscriptions");
        if !pending.clear(&self.aws).await? && self.workspaces.get(workspace).await?.is_none() {
            // The workspace was deleted during the repair, so remove the new topic again.
            self.aws.remove_topic(workspace).await?;
            return Ok(false);
        }
        Ok(true)
    }
}

impl Mender {
    /// Finishes an abandoned change: makes the resources of its pending item match the registry.
    pub(crate) async fn restore(&self, pending: &Pending) -> Result<(), RegistryError> {
        if self.aws.is_closing().await? {
            return Ok(());
        }
        match &pending.whose {
            Whose::Workspace(workspace) => self.restore_topic(pending, workspace).await.map(drop),
            Whose::Consumer(..) => self.connections.restore(pending).await,
        }
    }
}
