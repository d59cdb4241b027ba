//! The sweep, which runs every few minutes. It restarts jobs whose message was lost, settles
//! unfinished changes of AWS resources, and re-creates resources that were deleted by hand.

use std::sync::Arc;
use std::time::Duration;

use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Clock, Connections as _, Random, StoreError, Workspaces as _};
use storybus_protocol::id::{ConnectionId, JobId, WorkspaceId};

use crate::Aws;
use crate::pending::{ABANDONED_AFTER, Doing, Pending, Whose};
use crate::ports::connections::DynamoConnections;
use crate::ports::jobs::DynamoJobs;
use crate::ports::workspaces::DynamoWorkspaces;
use crate::registry::Token;
use crate::upkeep::deleted_workspaces::WorkspacePurge;
use crate::upkeep::mender::Mender;

/// If an unfinished job has stored no progress for this long, its SQS message is sent again. A
/// running job normally stores it much sooner.
const SILENT_FOR: Duration = Duration::from_secs(3 * 60);
/// A job that has stored no progress for this long is reported as stuck: sending its message again
/// has not helped.
const STUCK_FOR: Duration = Duration::from_secs(20 * 60);
/// An unfinished creation or deletion of AWS resources (see `pending.rs`) that is this old counts as
/// abandoned, and the sweep undoes or finishes it.
const LEFT_FOR: Duration = Duration::from_secs(15 * 60);
/// The time that one sweep may spend on backfilling snapshots and updating their expiry.
const SNAPSHOT_UPKEEP: Duration = Duration::from_secs(40);
/// The time that one sweep may spend on removing the content of deleted workspaces.
const WORKSPACE_PURGE: Duration = Duration::from_secs(40);

/// Finishes or undoes work that a crashed process has left. Two sweeps can safely run at once.
#[derive(Clone)]
pub struct Sweeper {
    aws: Aws,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    jobs: DynamoJobs,
    workspaces: DynamoWorkspaces,
    connections: DynamoConnections,
    mender: Mender,
}

/// The result of a sweep.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Swept {
    /// Jobs whose message was sent again.
    pub sent_again: Vec<JobId>,
    /// Jobs that have stored no progress for 20 minutes.
    pub stuck: Vec<JobId>,
    /// How many abandoned creations, changes and deletions of resources were finished or undone.
    pub settled: usize,
    /// How many of those, and how many checks or repairs of resources, failed. The next sweep
    /// retries them.
    pub unsettled: usize,
    /// Workspaces whose topic, or its subscription for the archive, was missing and has been
    /// re-created.
    pub topics_anew: Vec<WorkspaceId>,
    /// Consumers whose queues or subscription were missing and have been re-created.
    pub consumers_anew: Vec<ConnectionId>,
}

impl Aws {
    /// Creates a sweeper. It retries each call for up to a minute.
    #[must_use]
    pub fn sweeper(&self, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> Sweeper {
        let aws = self.in_background();
        let workspaces = aws.workspaces(clock.clone(), random.clone());
        let connections = aws.connections(clock.clone(), random.clone());
        Sweeper {
            jobs: aws.jobs(clock.clone(), random.clone()),
            mender: Mender {
                aws: aws.clone(),
                clock: clock.clone(),
                workspaces: workspaces.clone(),
                connections: connections.clone(),
            },
            aws,
            workspaces,
            connections,
            clock,
            random,
        }
    }
}

impl Sweeper {
    /// Runs one sweep. A failure for one job or resource does not stop the others.
    ///
    /// It sends a new message for each unfinished job that has stored no progress for three
    /// minutes. It finishes or undoes the changes of resources that were abandoned, and re-creates
    /// resources that were deleted by hand.
    ///
    /// # Errors
    ///
    /// When the table cannot be read.
    pub async fn sweep(&self) -> Result<Swept, StoreError> {
        let mut swept = Swept::default();
        let now = self.clock.now();
        for unfinished in self.jobs.all_unfinished().await? {
            let (id, silent) = (unfinished.job.id.clone(), unfinished.written_at.until(now));
            if silent >= STUCK_FOR {
                swept.stuck.push(id.clone());
            }
            if silent >= SILENT_FOR {
                match self.jobs.wake_again(&unfinished.job).await {
                    Ok(()) => swept.sent_again.push(id),
                    Err(error) => {
                        tracing::warn!(job = %id, %error, "a job's message could not be sent again")
                    }
                }
            }
        }
        for pending in self.aws.pending().await? {
            // Take over a change sooner than other work. Until it is settled, a topic accepts no
            // message, or a subscription has a filter that the operator was refused. The archiver
            // covers for that filter only for a limited time (`settling.rs`).
            let left_for = match pending.doing {
                Doing::Changing => ABANDONED_AFTER,
                Doing::Making | Doing::Removing => LEFT_FOR,
            };
            if pending.at.until(now) < left_for {
                continue;
            }
            match self.settle(&pending).await {
                Ok(()) => swept.settled += 1,
                Err(error) => {
                    swept.unsettled += 1;
                    tracing::warn!(?pending, %error, "what was left half done could not be settled");
                }
            }
        }
        match self.mender.look().await {
            Ok(mended) => {
                swept.unsettled += mended.failed;
                (swept.topics_anew, swept.consumers_anew) = (mended.topics, mended.consumers);
            }
            Err(error) => {
                swept.unsettled += 1;
                tracing::error!(%error, "nobody could look for what was deleted by hand");
            }
        }
        if let Err(error) = self.keep_up_snapshots().await {
            tracing::error!(%error, "the upkeep of snapshots failed; the next sweep continues it");
        }
        Ok(swept)
    }

    /// Removes the content of deleted workspaces, for up to 40 seconds. The next call continues.
    ///
    /// # Errors
    ///
    /// A table cannot be read or written.
    pub async fn purge_deleted_workspaces(&self) -> Result<(), StoreError> {
        let purge = WorkspacePurge {
            aws: &self.aws,
            clock: &*self.clock,
            deadline: self.clock.now().plus(WORKSPACE_PURGE),
        };
        Box::pin(purge.run()).await
    }

    /// Applies the stack's tags, alarm topic and KMS key to the next batch of resources.
    ///
    /// # Errors
    ///
    /// The same errors as [`Aws::follow_stack`].
    pub async fn follow_stack(&self) -> Result<bool, StoreError> {
        self.aws.follow_stack(&self.connections).await
    }

    /// Backfills the last snapshots of stories from earlier releases, and applies a changed
    /// `snapshot_days` to the stored snapshots.
    async fn keep_up_snapshots(&self) -> Result<(), StoreError> {
        let (archive, deadline) = (
            self.aws.archive(self.clock.clone()),
            self.clock.now().plus(SNAPSHOT_UPKEEP),
        );
        for workspace in self.workspaces.list(None, usize::MAX).await? {
            if self.clock.now() >= deadline {
                break;
            }
            archive.keep_up_snapshots(&workspace, deadline).await?;
        }
        Ok(())
    }

    async fn settle(&self, pending: &Pending) -> Result<(), RegistryError> {
        if let (Whose::Consumer(..), Doing::Changing) = (&pending.whose, pending.doing) {
            // Take a fresh lock, so that an operator's change waits instead of being overwritten.
            return match self.connections.begin(pending.whose.clone()).await? {
                Some(mine) => self.mender.restore(&mine).await,
                None => Ok(()),
            };
        }
        let doing = match pending.doing {
            // Undo an abandoned creation. Its owner is not registered, and can no longer be once
            // this sweep has taken over the pending item.
            Doing::Making => Doing::Removing,
            other => other,
        };
        let token = Token::new(&*self.random);
        let Some(mine) = pending.take(&self.aws, doing, token).await? else {
            return Ok(());
        };
        let is_registered = match &mine.whose {
            Whose::Workspace(id) => self.workspaces.get(id).await?.is_some(),
            Whose::Consumer(_, id) => self.connections.get(id).await?.is_some(),
        };
        match (doing, is_registered) {
            (Doing::Changing, _) => self.mender.restore(&mine).await,
            (_, false) => Ok(self.aws.remove_pending(&mine).await?),
            // This should not happen. Never delete the resources of a registered workspace or
            // consumer; delete only the pending item.
            (_, true) => {
                tracing::error!(pending = ?mine, "a note of something removed that is there");
                Ok(mine.clear(&self.aws).await.map(drop)?)
            }
        }
    }
}
