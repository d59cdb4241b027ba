//! Queues, dead letters, and the jobs that deliver messages again.

use http::Method;
use serde_json::Value;
use serde_json::value::RawValue;
use storybus_protocol::admin::{
    DeadLetter, DeadLetterGroup, DeadLetterOrder, DeadLettersDeleted, Job, PurgePreview, Purged, Queue,
    RedriveMembers, RedrivePreview, ReplayMembers, ReplayPreview,
};
use storybus_protocol::health::{BusHealth, FindingList, Health, ProducerHealth};

use super::pager::Paging;
use super::{
    DELETION, Document, NO_MEMBERS, Operator, Pager, in_consumer, in_workspace, read, with_query, write,
};
use crate::error::Error;

/// Dead letters come with their envelopes, so a page is short.
pub(super) const DEAD_LETTERS: Paging = Paging {
    size: Some(("max", 100)),
    ..Paging::after("messages")
};

/// Queues and dead letters.
impl Operator {
    /// Reads how full a consumer's queue is.
    pub async fn queue(&self, workspace: &str, consumer: &str) -> Result<Document<Queue>, Error> {
        self.get(&in_consumer(workspace, consumer, &["queue"])).await
    }

    /// Says what a purge would delete, and which kills are among it.
    pub async fn preview_purge(
        &self,
        workspace: &str,
        consumer: &str,
    ) -> Result<Document<PurgePreview>, Error> {
        self.get(&in_consumer(workspace, consumer, &["purge-preview"]))
            .await
    }

    /// Reads a page of the findings of one workspace, or of all. `after` is the `next` of the page before.
    pub async fn findings(
        &self,
        workspace: Option<&str>,
        after: Option<&str>,
    ) -> Result<Document<FindingList>, Error> {
        let query = [("limit", Some("200")), ("tenant", workspace), ("after", after)];
        let given = query.into_iter().filter_map(|(name, value)| Some((name, value?)));
        self.get(&with_query("admin/findings".to_owned(), given)).await
    }

    /// Deletes the messages of a consumer's queue, but not its dead letters. It waits up to ten
    /// minutes for the answer.
    pub async fn purge(&self, workspace: &str, consumer: &str) -> Result<Document<Purged>, Error> {
        self.post_empty(&in_consumer(workspace, consumer, &["purge"]), DELETION)
            .await
    }

    /// Reads a consumer's problems, with the evidence.
    pub async fn health(&self, workspace: &str, consumer: &str) -> Result<Document<Health>, Error> {
        self.get(&in_consumer(workspace, consumer, &["health"])).await
    }

    /// Lists the health of all consumers of a workspace.
    pub fn workspace_health(&self, workspace: &str) -> Pager<Health> {
        self.pager(in_workspace(workspace, &["health"]), Paging::after("consumers"))
    }

    /// Lists the health of all producers of a workspace.
    pub fn producer_health(&self, workspace: &str) -> Pager<ProducerHealth> {
        self.pager(
            in_workspace(workspace, &["producer-health"]),
            Paging::after("producers"),
        )
    }

    /// Reads what concerns the whole bus, such as the end of its certificate.
    pub async fn bus_health(&self) -> Result<Document<BusHealth>, Error> {
        self.get("admin/health").await
    }

    /// Lists a consumer's dead letters with their envelopes, oldest first.
    pub fn dead_letters(&self, workspace: &str, consumer: &str) -> Pager<DeadLetter<Box<RawValue>>> {
        self.pager(in_consumer(workspace, consumer, &["dead-letters"]), DEAD_LETTERS)
    }

    /// Makes a message that a consumer has received and not settled a dead letter, which frees its story.
    pub async fn dead_letter_message(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: &str,
    ) -> Result<Document<DeadLetterOrder>, Error> {
        let path = in_consumer(workspace, consumer, &["messages", message_id, "dead-letter"]);
        read(&self.send_repeatable(Method::POST, &path, NO_MEMBERS).await?)
    }

    /// Counts a consumer's dead letters by cause. Each page counts a part of them, so a cause can
    /// appear on several pages.
    pub fn dead_letter_groups(&self, workspace: &str, consumer: &str) -> Pager<DeadLetterGroup> {
        let path = in_consumer(workspace, consumer, &["dead-letter-groups"]);
        self.pager(path, Paging::after("groups").without_size())
    }

    /// Deletes the selected dead letters. If the answer has a `next`, call again with it as `after`.
    pub async fn delete_dead_letters(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &RedriveMembers,
        after: Option<&str>,
    ) -> Result<Document<DeadLettersDeleted>, Error> {
        let path = in_consumer(workspace, consumer, &["dead-letter-deletions"]);
        self.post(&with_query(path, after.map(|after| ("after", after))), selection)
            .await
    }
}

impl Pager<DeadLetter<Box<RawValue>>> {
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
        self.post(&in_consumer(workspace, consumer, &["redrives"]), selection)
            .await
    }

    /// Counts what a redrive would find, and the outdated snapshots among it.
    pub async fn preview_redrive(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &RedriveMembers,
    ) -> Result<Document<RedrivePreview>, Error> {
        let path = in_consumer(workspace, consumer, &["redrive-previews"]);
        read(
            &self
                .send_repeatable(Method::POST, &path, &write(selection)?)
                .await?,
        )
    }

    /// Starts a job that delivers the selected messages of the archive again.
    pub async fn replay(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &ReplayMembers,
    ) -> Result<Document<Job>, Error> {
        self.post(&in_consumer(workspace, consumer, &["replays"]), selection)
            .await
    }

    /// Counts what a replay would deliver, and delivers nothing.
    pub async fn preview_replay(
        &self,
        workspace: &str,
        consumer: &str,
        selection: &ReplayMembers,
    ) -> Result<Document<ReplayPreview>, Error> {
        let path = in_consumer(workspace, consumer, &["replay-previews"]);
        read(
            &self
                .send_repeatable(Method::POST, &path, &write(selection)?)
                .await?,
        )
    }

    /// Lists the jobs of a workspace, newest first.
    pub fn jobs(&self, workspace: &str) -> Pager<Job> {
        self.pager(in_workspace(workspace, &["jobs"]), Paging::after("jobs"))
    }

    /// Reads a job's state and progress.
    pub async fn job(&self, workspace: &str, job: &str) -> Result<Document<Job>, Error> {
        self.get(&in_workspace(workspace, &["jobs", job])).await
    }

    /// Lists [`jobs`](Self::jobs) as plain JSON, whatever members the jobs have.
    pub fn any_jobs(&self, workspace: &str) -> Pager<Value> {
        self.pager(in_workspace(workspace, &["jobs"]), Paging::after("jobs"))
    }

    /// Reads a job of any kind as plain JSON, such as an erasure.
    pub async fn any_job(&self, workspace: &str, job: &str) -> Result<Document<Value>, Error> {
        self.get(&in_workspace(workspace, &["jobs", job])).await
    }

    /// Asks a job of any kind to end after its current step.
    pub async fn cancel_any_job(&self, workspace: &str, job: &str) -> Result<Document<Value>, Error> {
        let path = in_workspace(workspace, &["jobs", job]);
        read(&self.send_repeatable(Method::DELETE, &path, b"").await?)
    }

    /// Asks a job to end after its current step.
    pub async fn cancel_job(&self, workspace: &str, job: &str) -> Result<Document<Job>, Error> {
        let path = in_workspace(workspace, &["jobs", job]);
        read(&self.send_repeatable(Method::DELETE, &path, b"").await?)
    }
}
