//! Queues, dead letters, and the jobs that deliver messages again.

use serde_json::Value;
use storybus_protocol::admin::{
    DeadLetter, DeadLetterGroup, DeadLetterOrder, DeadLettersDeleted, Job, PurgePreview, Purged, Queue,
    RedriveMembers, RedrivePreview, ReplayMembers, ReplayPreview,
};
use storybus_protocol::endpoint::{self, NoMembers};
use storybus_protocol::health::{BusHealth, FindingList, Health, ProducerHealth};

use super::{Document, Operator, Pager, document};
use crate::error::Error;
use crate::raw_json::RawJson;

/// Queues and dead letters.
impl Operator {
    /// Reads how full a consumer's queue is.
    pub async fn queue(&self, workspace: &str, consumer: &str) -> Result<Document<Queue>, Error> {
        self.queue_of(workspace, consumer).counts().await
    }

    /// Says what a purge would delete, and which kills are among it.
    pub async fn preview_purge(
        &self,
        workspace: &str,
        consumer: &str,
    ) -> Result<Document<PurgePreview>, Error> {
        self.call::<endpoint::PurgePreview>(&[workspace, consumer], &(), &())
            .await
    }

    /// Reads a page of the findings of one workspace, or of all. `after` is the `next` of the page before.
    pub async fn findings(
        &self,
        workspace: Option<&str>,
        after: Option<&str>,
    ) -> Result<Document<FindingList>, Error> {
        let query = endpoint::FindingQuery {
            tenant: workspace.map(str::to_owned),
            after: after.map(str::to_owned),
            limit: endpoint::PageSize(200),
        };
        self.call::<endpoint::FindingList>(&[], &query, &()).await
    }

    /// Deletes the messages of a consumer's queue, but not its dead letters. It waits up to ten
    /// minutes for the answer.
    pub async fn purge(&self, workspace: &str, consumer: &str) -> Result<Document<Purged>, Error> {
        self.call::<endpoint::QueuePurge>(&[workspace, consumer], &(), &NoMembers {})
            .await
    }

    /// Reads a consumer's problems, with the evidence.
    pub async fn health(&self, workspace: &str, consumer: &str) -> Result<Document<Health>, Error> {
        self.queue_of(workspace, consumer).health().await
    }

    /// Lists the health of all consumers of a workspace.
    pub fn workspace_health(&self, workspace: &str) -> Pager<Health> {
        self.list::<endpoint::HealthList, _>(&[workspace], &Default::default())
    }

    /// Lists the health of all producers of a workspace.
    pub fn producer_health(&self, workspace: &str) -> Pager<ProducerHealth> {
        self.list::<endpoint::ProducerHealthList, _>(&[workspace], &Default::default())
    }

    /// Reads what concerns the whole bus, such as the end of its certificate.
    pub async fn bus_health(&self) -> Result<Document<BusHealth>, Error> {
        self.call::<endpoint::BusHealth>(&[], &(), &()).await
    }

    /// Lists a consumer's dead letters with their envelopes, oldest first.
    pub fn dead_letters(&self, workspace: &str, consumer: &str) -> Pager<DeadLetter<RawJson>> {
        self.queue_of(workspace, consumer).dead_letters()
    }

    /// Makes a message that a consumer has received and not settled a dead letter, which frees its story.
    pub async fn dead_letter_message(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: &str,
    ) -> Result<Document<DeadLetterOrder>, Error> {
        self.queue_of(workspace, consumer)
            .dead_letter_message(message_id)
            .await
    }

    /// Counts a consumer's dead letters by cause. Each page counts a part of them, so a cause can
    /// appear on several pages.
    pub fn dead_letter_groups(&self, workspace: &str, consumer: &str) -> Pager<DeadLetterGroup> {
        self.list::<endpoint::DeadLetterGroups, _>(&[workspace, consumer], &Default::default())
    }

    /// Deletes the selected dead letters. If the answer has a `next`, call again with it as `after`.
    pub async fn delete_dead_letters(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &RedriveMembers,
        after: Option<&str>,
    ) -> Result<Document<DeadLettersDeleted>, Error> {
        let query = endpoint::AfterQuery {
            after: after.map(str::to_owned),
        };
        self.call::<endpoint::DeadLettersDelete>(&[workspace, consumer], &query, selection)
            .await
    }
}

impl Pager<DeadLetter<RawJson>> {
    /// Only the dead letters of this message.
    pub fn message(self, message_id: &str) -> Self {
        self.filter("message_id", message_id)
    }
}

/// Redrives and replays.
impl Operator {
    /// Starts a job that moves the selected dead letters back to the queue.
    pub async fn redrive(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &RedriveMembers,
    ) -> Result<Document<Job>, Error> {
        self.queue_of(workspace, consumer).redrive(selection).await
    }

    /// Counts what a redrive would find, and the outdated snapshots among it.
    pub async fn preview_redrive(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &RedriveMembers,
    ) -> Result<Document<RedrivePreview>, Error> {
        self.queue_of(workspace, consumer)
            .preview_redrive(selection)
            .await
    }

    /// Starts a job that delivers the selected messages of the archive again.
    pub async fn replay(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &ReplayMembers,
    ) -> Result<Document<Job>, Error> {
        self.queue_of(workspace, consumer).replay(selection).await
    }

    /// Counts what a replay would deliver, and delivers nothing.
    pub async fn preview_replay(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &ReplayMembers,
    ) -> Result<Document<ReplayPreview>, Error> {
        self.queue_of(workspace, consumer).preview_replay(selection).await
    }

    /// Lists the jobs of a workspace, newest first.
    pub fn jobs(&self, workspace: &str) -> Pager<Job> {
        self.list::<endpoint::JobList, _>(&[workspace], &Default::default())
    }

    /// Reads a job's state and progress.
    pub async fn job(&self, workspace: &str, job: &str) -> Result<Document<Job>, Error> {
        self.call::<endpoint::JobGet>(&[workspace, job], &(), &()).await
    }

    /// Lists [`jobs`](Self::jobs) as plain JSON, whatever members the jobs have.
    pub fn any_jobs(&self, workspace: &str) -> Pager<Value> {
        self.pager::<endpoint::JobList, _>(&[workspace], &Default::default())
    }

    /// Reads a job of any kind as plain JSON, such as an erasure.
    pub async fn any_job(&self, workspace: &str, job: &str) -> Result<Document<Value>, Error> {
        document(&self.send::<endpoint::JobGet>(&[workspace, job], &(), &()).await?)
    }

    /// Asks a job of any kind to end after its current step.
    pub async fn cancel_any_job(&self, workspace: &str, job: &str) -> Result<Document<Value>, Error> {
        document(
            &self
                .send::<endpoint::JobCancel>(&[workspace, job], &(), &())
                .await?,
        )
    }

    /// Asks a job to end after its current step.
    pub async fn cancel_job(&self, workspace: &str, job: &str) -> Result<Document<Job>, Error> {
        self.call::<endpoint::JobCancel>(&[workspace, job], &(), &())
            .await
    }
}
