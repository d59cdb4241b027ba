//! Shows and cancels jobs.

use storybus_protocol::id::{JobId, Parsed};
use storybus_protocol::rights::{CancelJob, ViewJobs, ViewQueue, ViewWorkspace};
use storybus_protocol::rule;

use super::{MAX_ATTEMPTS, not_found};
use crate::domain::job::{Job, Work};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::admin::{Page, PageBuilder, not_a_place, overtaken, refused_by_registry};
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle, WorkspaceHandle};
use crate::ops::scan::Scan;
use crate::ports::ledger::Written;

impl WorkspaceHandle<ViewJobs> {
    /// Reads a job. A consumer finds only those that deliver into its queue, whoever started them.
    pub async fn job_get(&self, id: Parsed<JobId>) -> Result<Job, Refusal> {
        let job = self
            .caller
            .bus
            .job_find(self.id(), &id.map_err(|_| not_found())?)
            .await?;
        self.may_see(&job).then_some(job).ok_or_else(not_found)
    }

    fn may_see(&self, job: &Job) -> bool {
        let own = self.caller.consumer();
        own.is_none_or(|own| job.consumer.as_ref() == Some(&own.connection.id))
    }

    /// Up to `limit` jobs of a workspace, newest first, behind the place `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    async fn job_list(&self, after: Option<&str>, limit: usize) -> Result<Page<Job>, Refusal> {
        let Principal { bus, .. } = &self.caller;

        let after = after.map(place).transpose()?;
        let from = after.as_ref().map(|(at, id)| (*at, id));
        let mut page = PageBuilder::new(limit);
        while let Some(count) = page.next() {
            let behind = page.last().map(|job: &Job| (job.created_at, &job.id));
            let found = bus.ports.jobs.list(self.id(), behind.or(from), count).await;
            page.add(found.map_err(|e| refused_by_store("job_list", &e))?, weight);
        }
        Ok(page.page(|job| format!("{}.{}", job.created_at.0, job.id)))
    }

    /// Lists the jobs that are wanted, the newest first. A page may be short and still have a `next`.
    pub async fn job_search(
        &self,
        after: Option<&str>,
        limit: usize,
        is_wanted: impl Fn(&Job) -> bool,
    ) -> Result<Page<Job>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let (mut after, mut scan) = (after.map(str::to_owned), Scan::begin(&*bus.ports.clock));
        loop {
            let mut page = self.job_list(after.as_deref(), limit).await?;
            let continues = scan.continues_after(page.entries.len());
            page.entries.retain(|job| is_wanted(job) && self.may_see(job));
            if !page.entries.is_empty() || page.next.is_none() || !continues {
                return Ok(page);
            }
            after = page.next;
        }
    }
}

impl WorkspaceHandle<ViewWorkspace> {
    /// Lists the unfinished jobs, the oldest first.
    pub async fn jobs_running(&self) -> Result<Vec<Job>, Refusal> {
        self.caller.bus.jobs_running(self.id()).await
    }
}

impl QueueHandle<ViewQueue> {
    /// Lists the unfinished jobs that deliver into the queue, the oldest first.
    pub async fn consumer_jobs_running(&self) -> Result<Vec<Job>, Refusal> {
        let mut jobs = self.caller.bus.jobs_running(&self.key.workspace).await?;
        jobs.retain(|job| job.consumer.as_ref() == Some(&self.key.consumer));
        Ok(jobs)
    }
}

impl WorkspaceHandle<CancelJob> {
    /// Cancels a job. The messages of a step that is under way still count, and its last phase still runs.
    ///
    /// # Errors
    ///
    /// `404 job.not_found`, `409 job.finished`; `403` for a consumer that has not started it.
    pub async fn job_cancel(&self, id: Parsed<JobId>) -> Result<Job, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let mut job = self.with(ViewJobs)?.job_get(id).await?;
        if self.caller.consumer().is_some() && job.created_by != actor.name() {
            let why = "an operator has started this job; ask an operator to cancel it";
            return Err(Refusal::policy(
                RefusalKind::Forbidden,
                rule::CONSUMER_NOT_REGISTERED,
                why,
            ));
        }
        for _ in 0..MAX_ATTEMPTS {
            if job.is_over() {
                return Err(Refusal::policy(
                    RefusalKind::Conflict,
                    rule::JOB_FINISHED,
                    "the job is over; there is nothing to cancel",
                ));
            }
            if matches!(job.work, Work::Erasure(_)) {
                return Err(Refusal::policy(
                    RefusalKind::Conflict,
                    rule::REQUEST_INVALID,
                    "an erasure cannot be cancelled, because half of the story would stay",
                ));
            }
            if job.cancel_requested {
                return Ok(job);
            }
            job.cancel_requested = true;
            job.version += 1;
            let entry = bus.audit_entry(actor, "job.cancel", job.subject(), serde_json::json!({}));
            match bus.ports.jobs.update(&job, Some(&entry)).await {
                Ok(Written::Done) => return Ok(job),
                Ok(Written::Lost) => job = bus.job_find(&job.workspace, &job.id).await?,
                Err(error) => return Err(refused_by_registry("job_cancel", &error)),
            }
        }
        Err(overtaken())
    }
}

/// Parses the `next` of a page of jobs.
fn place(text: &str) -> Result<(Millis, JobId), Refusal> {
    text.split_once('.')
        .and_then(|(at, id)| Some((Millis(at.parse().ok()?), id.parse().ok()?)))
        .ok_or_else(not_a_place)
}

/// The size of a job in a page, in bytes: its lists may be long.
fn weight(job: &Job) -> usize {
    const ID: usize = 40;
    let lists = match &job.work {
        Work::Redrive { message_ids, .. } => {
            ID * (message_ids.as_ref().map_or(0, Vec::len) + job.unmet.len())
        }
        Work::Replay {
            message_types,
            story_ids,
            correlation_ids,
            event_correlations,
            chosen,
            ..
        } => {
            let stories: usize = story_ids.iter().map(|id| id.len() + 3).sum();
            let messages = chosen.as_ref().map_or(0, |it| it.message_ids.len()) + job.unmet.len();
            stories + ID * (correlation_ids.len() + event_correlations.len() + message_types.len() + messages)
        }
        Work::Latest(latest) => {
            let stories: usize = latest.story_ids.iter().map(|id| id.len() + 3).sum();
            stories + ID * latest.correlation_ids.len()
        }
        Work::Erasure(erasure) => {
            let by_hand = erasure.tell_by_hand.as_ref().map_or(0, Vec::len);
            let consumers = erasure.recipients.len() + erasure.told.len() + by_hand;
            erasure.story_id.len() + ID * (erasure.correlation_ids.len() + consumers)
        }
    };
    600 + lists + 4 * ID * job.last_phase.doubtful.len()
}
