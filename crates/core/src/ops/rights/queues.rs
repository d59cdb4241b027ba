//! The rights to queues, dead letters, push attempts and jobs.

use futures::future::try_join_all;
use storybus_json::Document;
use storybus_protocol::admin::{DeadLetterOrder, DeadLettersDeleted, PurgePreview, RedrivePreview, Takedown};
use storybus_protocol::id::{MessageId, WorkspaceId};
use storybus_protocol::push::PushAttempt;
use storybus_som::story::Title;

use super::{Action, Principal};
use crate::domain::archived::Archived;
use crate::domain::dead_letter::{DeadLetter, DeadLetterHead};
use crate::domain::job::Job;
use crate::domain::refusal::Refusal;
use crate::ops::admin::{Page, QueueStatus};
use crate::ops::dead_letter_list::DeadLetterPage;
use crate::ops::jobs::{RedriveMembers, ReplayMembers, ReplayPreview};
use crate::ops::push::Order;

/// A dead letter in a list.
pub struct DeadLetterSummary {
    /// Its id and cause.
    pub letter: DeadLetterHead,
    /// The type of its message.
    pub message_type: String,
    /// Its headline, if the caller may read it.
    pub headline: Option<String>,
    /// Whether a redrive has taken it.
    pub is_moving: bool,
    /// Whether its story has accepted a newer snapshot.
    pub is_outdated: bool,
    /// Whether it kills or spikes its story.
    pub takedown: Option<Takedown>,
}

checked! {
    /// Counts the messages of a queue.
    fn consumer_queue(tenant: &str, id: &str) -> QueueStatus,
        needs ViewQueue in tenant for id;
    /// Empties a queue, and returns how many messages it had.
    fn consumer_purge(tenant: &str, id: &str) -> u64,
        needs ControlQueue in tenant, with actor;
    /// Lists dead letters without their messages.
    fn dead_letter_scan(tenant: &str, id: &str, after: Option<&str>) -> Page<DeadLetterHead>,
        needs ViewQueue in tenant for id;
    /// Lists dead letters with their messages.
    fn dead_letter_list(
        tenant: &str, id: &str, message: Option<MessageId>, after: Option<&str>, limit: usize
    ) -> DeadLetterPage,
        needs ReadQueue in tenant for id;
    /// Reads up to 4 MB of the selected dead letters.
    fn dead_letter_export(
        tenant: &str, id: &str, members: &RedriveMembers, after: Option<&str>
    ) -> Page<DeadLetter>,
        needs ReadQueue in tenant for id;
    /// Deletes the selected dead letters.
    fn dead_letter_delete(tenant: &str, id: &str, members: &RedriveMembers, after: Option<&str>) -> DeadLettersDeleted,
        needs ControlQueue in tenant, with actor;
    /// Says what a purge would delete.
    fn purge_preview(tenant: &str, id: &str) -> PurgePreview,
        needs ViewQueue in tenant for id;
    /// Counts what a redrive would find.
    fn redrive_preview(tenant: &str, id: &str, members: &RedriveMembers) -> RedrivePreview,
        needs ViewQueue in tenant for id;
    /// Starts a redrive.
    fn redrive_start(tenant: &str, id: &str, members: &RedriveMembers) -> Job,
        needs Redeliver in tenant for id, with actor;
    /// Counts what a replay would deliver.
    fn replay_preview(tenant: &str, id: &str, members: &ReplayMembers) -> ReplayPreview,
        needs ViewQueue in tenant for id, with actor;
    /// Starts a replay.
    fn replay_start(tenant: &str, id: &str, members: &ReplayMembers) -> Job,
        needs Redeliver in tenant for id, with actor;
    /// Makes a message that holds back its story a dead letter.
    fn message_dead_letter(tenant: &str, id: &str, message: &str) -> DeadLetterOrder,
        needs Redeliver in tenant for id, with actor;
    /// Retries or gives up a push that has failed.
    fn push_order(tenant: &str, id: &str, message: &str, order: Order) -> (),
        needs Redeliver in tenant for id, with actor;
    /// Sends a test request to a consumer's endpoint.
    fn push_test(tenant: &str, id: &str) -> PushAttempt,
        needs Redeliver in tenant for id, with actor;
}

impl Principal {
    /// Describes some of a consumer's dead letters.
    pub async fn dead_letter_summaries(
        &self,
        tenant: &str,
        id: &str,
        letters: Vec<DeadLetterHead>,
    ) -> Result<Vec<DeadLetterSummary>, Refusal> {
        self.authorize(Action::ViewQueue, tenant, id)?;
        let queue = &self.bus.queue_key(tenant, id).await?;
        let summaries = letters.into_iter().map(|letter| async move {
            // On AWS this asks an index, which may lack a letter for a second.
            let whole = self.bus.dead_letters_of(queue, letter.message_id).await?.pop();
            let outdated = self
                .bus
                .dead_letters_outdated(&queue.workspace, whole.as_slice())
                .await?;
            let readable = whole.as_ref().filter(|_| self.may(Action::ReadQueue, tenant));
            let document = readable.and_then(|whole| Document::parse(&whole.body).ok());
            Ok(DeadLetterSummary {
                letter,
                message_type: whole
                    .as_ref()
                    .map_or("message", |whole| &whole.attributes.message_type)
                    .to_owned(),
                headline: document.and_then(|document| Title::of(document.root().get("payload")?).headline),
                is_moving: whole.as_ref().is_some_and(|whole| whole.taken_by.is_some()),
                is_outdated: outdated.contains(&true),
                takedown: whole.as_ref().and_then(DeadLetter::takedown),
            })
        });
        try_join_all(summaries).await
    }

    /// Lists push attempts. An answer can quote a message, so a viewer gets none.
    pub async fn push_attempt_list(
        &self,
        tenant: &str,
        id: &str,
        message: Option<MessageId>,
    ) -> Result<Vec<PushAttempt>, Refusal> {
        self.authorize(Action::ViewQueue, tenant, id)?;
        let mut attempts = self.bus.push_attempt_list(tenant, id, message).await?;
        if !self.may(Action::ReadQueue, tenant) {
            attempts.iter_mut().for_each(|attempt| attempt.answer = None);
        }
        Ok(attempts)
    }

    /// Reads a message that the bus has tried to push to this consumer, if it still has it.
    pub async fn pushed_message(
        &self,
        tenant: &str,
        id: &str,
        message: MessageId,
    ) -> Result<Option<Archived>, Refusal> {
        self.authorize(Action::ReadQueue, tenant, id)?;
        let attempts = self.bus.push_attempt_list(tenant, id, Some(message)).await?;
        if attempts.is_empty() {
            return Ok(None);
        }
        let workspace = self.bus.tenant_get(tenant).await?;
        let archived = self.bus.message_find(&workspace.id, message).await?;
        // A story's last snapshot may outlive the archive.
        let (None, Some(story)) = (&archived, attempts.iter().find_map(|it| it.story_id.as_ref())) else {
            return Ok(archived);
        };
        let last = self.bus.snapshot(&workspace, story).await.ok();
        Ok(last.filter(|last| last.head.message_id == message))
    }

    /// Reads a job. A consumer finds only those that deliver into its queue.
    pub async fn job_get(&self, tenant: &str, job: &str) -> Result<Job, Refusal> {
        self.authorize(Action::ViewJobs, tenant, "")?;
        match self.consumer() {
            Some(own) => self.bus.own_job_get(own, job).await,
            None => self.bus.job_get(tenant, job).await,
        }
    }

    /// Lists jobs, the newest first. A page may be short and still have a `next`.
    pub async fn job_search(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
        is_wanted: fn(&Job) -> bool,
    ) -> Result<Page<Job>, Refusal> {
        self.authorize(Action::ViewJobs, tenant, "")?;
        let own = self.consumer().map(|own| &own.connection.id);
        let is_listed = |job: &Job| is_wanted(job) && (own.is_none() || job.consumer.as_ref() == own);
        self.bus.job_search(tenant, after, limit, is_listed).await
    }

    /// Lists the unfinished jobs, the oldest first.
    pub async fn jobs_running(&self, workspace: &WorkspaceId) -> Result<Vec<Job>, Refusal> {
        self.authorize(Action::ViewWorkspace, workspace.as_str(), "")?;
        self.bus.jobs_running(workspace).await
    }

    /// The same, limited to the jobs that deliver into one consumer's queue.
    pub async fn consumer_jobs_running(&self, tenant: &str, id: &str) -> Result<Vec<Job>, Refusal> {
        self.authorize(Action::ViewQueue, tenant, id)?;
        let workspace = self.bus.tenant_get(tenant).await?.id;
        let mut jobs = self.bus.jobs_running(&workspace).await?;
        jobs.retain(|job| job.consumer.as_ref().is_some_and(|it| it.as_str() == id));
        Ok(jobs)
    }

    /// Cancels a job. A consumer may cancel only one that it has started.
    pub async fn job_cancel(&self, tenant: &str, job: &str) -> Result<Job, Refusal> {
        self.authorize(Action::CancelJob, tenant, "")?;
        match self.consumer() {
            Some(own) => self.bus.own_job_cancel(&self.actor, own, job).await,
            None => self.bus.job_cancel(&self.actor, tenant, job).await,
        }
    }
}
