//! Covers for a purge that goes on deleting after it has returned, as SQS's does.
//!
//! No job delivers into such a queue, because a redrive would lose its dead letters for good. What the topic
//! delivers meanwhile comes again by a replay, which waits like any other job.

use storybus_protocol::admin::ReplayMembers;

use crate::bus::Bus;
use crate::domain::archived::TimeRange;
use crate::domain::connection::Workspace;
use crate::domain::delivery::QueueKey;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::admin::{Actor, details};
use crate::ports::StoreError;

impl Bus {
    /// Starts the replay of what a purge at this time may delete although it is accepted later. Call it
    /// before the purge: if either fails, messages then come twice instead of never.
    pub(crate) async fn replay_behind_purge(
        &self,
        actor: &Actor,
        workspace: &Workspace,
        queue: &QueueKey,
        purged_at: Millis,
    ) -> Result<(), Refusal> {
        let lasts = self.ports.capabilities.purge_lasts;
        if lasts.is_zero() {
            return Ok(());
        }
        let range = TimeRange {
            from: purged_at,
            to: purged_at.plus(lasts),
        };
        let members = ReplayMembers {
            from: Some(range.from.to_rfc3339()),
            to: Some(range.to.to_rfc3339()),
            ..ReplayMembers::default()
        };
        let work = self.replay_work(workspace, &members, range, None).await?;
        let queue = (queue.workspace.clone(), Some(queue.consumer.clone()));
        self.job_start(actor, queue, work, None, details(&members), purged_at)
            .await?;
        Ok(())
    }

    /// Whether a purge may still delete what enters the queue.
    pub(super) async fn is_being_purged(&self, queue: &QueueKey) -> Result<bool, StoreError> {
        let lasts = self.ports.capabilities.purge_lasts;
        if lasts.is_zero() {
            return Ok(false);
        }
        let purged_at = self.ports.queue_control.purged_at(queue).await?;
        Ok(purged_at.is_some_and(|at| self.ports.clock.now() < at.plus(lasts)))
    }
}
