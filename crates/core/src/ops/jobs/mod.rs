//! JOBS: replays, redrives and erasures. Operators and consumers make them; runners take their steps.
//!
//! `replay` and `redrive` check the request and make the job, and `self_service` has the limits for a
//! consumer that asks itself. `step` does the work, with `redrive_step`, `chosen`, `latest` and `erasure` for
//! those kinds, and `last_phase` ends it with the newest snapshots. `preview` and `listing` show what a replay selects.

mod chosen;
mod erasure;
mod erasure_kill;
mod erasure_survey;
mod last_phase;
mod latest;
mod listing;
mod preview;
mod progress;
mod purge;
mod redrive;
mod redrive_step;
mod replay;
mod second_reading;
mod self_service;
mod step;
mod touched;

use storybus_protocol::id::{ConnectionId, JobId, WorkspaceId};
use storybus_protocol::rule;

use super::admin::{Actor, Page, PageBuilder};
use super::refused_by_store;
use super::scan::Scan;
use crate::bus::Bus;
use crate::domain::job::{Job, JobState, LastPhase, Work};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ports::BusEvent;
use crate::ports::ledger::Written;

pub use listing::ArchivePage;
pub use preview::ReplayPreview;
pub use progress::{StepFailed, Stepped};
pub use redrive::{DeadLetterSelection, MAX_MESSAGE_IDS};
pub use replay::{MAX_SELECTED, replay_faults};
pub use storybus_protocol::admin::{RedriveMembers, ReplayMembers};

/// The most unfinished jobs of a workspace.
pub const MAX_UNFINISHED: usize = 100;
/// How often a write is tried when others are faster.
const MAX_ATTEMPTS: usize = 8;
/// The `Retry-After` for a workspace with too many jobs, in seconds.
const TOO_MANY_AFTER: u64 = 10;

fn not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::JOB_NOT_FOUND,
        "there is no such job in this workspace, or it ended more than 30 days ago",
    )
}

impl Bus {
    /// One job.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`, `404 job.not_found`.
    pub(crate) async fn job_get(&self, tenant: &str, job: &str) -> Result<Job, Refusal> {
        let workspace = self.tenant_get(tenant).await?.id;
        let id: JobId = job.parse().map_err(|_| not_found())?;
        self.job_find(&workspace, &id).await
    }

    async fn job_find(&self, workspace: &WorkspaceId, id: &JobId) -> Result<Job, Refusal> {
        let found = self.ports.jobs.get(id).await;
        found
            .map_err(|e| refused_by_store("job_get", &e))?
            .filter(|job| job.workspace == *workspace)
            .ok_or_else(not_found)
    }

    /// Up to `limit` jobs of a workspace, newest first, behind the place `after`.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`; `400 request.invalid` at `/after`.
    pub(crate) async fn job_list(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Job>, Refusal> {
        let workspace = self.tenant_get(tenant).await?.id;
        let after = after.map(place).transpose()?;
        let from = after.as_ref().map(|(at, id)| (*at, id));
        let mut page = PageBuilder::new(limit);
        while let Some(count) = page.next() {
            let behind = page.last().map(|job: &Job| (job.created_at, &job.id));
            let found = self.ports.jobs.list(&workspace, behind.or(from), count).await;
            page.add(found.map_err(|e| refused_by_store("job_list", &e))?, weight);
        }
        Ok(page.page(|job| format!("{}.{}", job.created_at.0, job.id)))
    }

    /// The same, limited to the jobs that are wanted. A page may be short and still have a `next`.
    ///
    /// # Errors
    ///
    /// The same.
    pub(crate) async fn job_search(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
        is_wanted: impl Fn(&Job) -> bool,
    ) -> Result<Page<Job>, Refusal> {
        let (mut after, mut scan) = (after.map(str::to_owned), Scan::begin(&*self.ports.clock));
        loop {
            let mut page = self.job_list(tenant, after.as_deref(), limit).await?;
            let continues = scan.continues_after(page.entries.len());
            page.entries.retain(&is_wanted);
            if !page.entries.is_empty() || page.next.is_none() || !continues {
                return Ok(page);
            }
            after = page.next;
        }
    }

    /// The unfinished jobs of a workspace, the oldest first.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn jobs_running(&self, workspace: &WorkspaceId) -> Result<Vec<Job>, Refusal> {
        let refused = |e| refused_by_store("jobs_running", &e);
        let mut jobs = Vec::new();
        for id in self
            .ports
            .jobs
            .unfinished(Some(workspace))
            .await
            .map_err(refused)?
        {
            jobs.extend(self.ports.jobs.get(&id).await.map_err(refused)?);
        }
        Ok(jobs)
    }

    /// Cancels a job. The messages of a step that is under way still count, and its last phase still runs.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`, `404 job.not_found`, `409 job.finished`.
    pub(crate) async fn job_cancel(&self, actor: &Actor, tenant: &str, job: &str) -> Result<Job, Refusal> {
        let mut job = self.job_get(tenant, job).await?;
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
            let entry = self.audit_entry(actor, "job.cancel", job.subject(), serde_json::json!({}));
            match self.ports.jobs.update(&job, Some(&entry)).await {
                Ok(Written::Done) => return Ok(job),
                Ok(Written::Lost) => job = self.job_find(&job.workspace, &job.id).await?,
                Err(error) => return Err(super::admin::refused_by_registry("job_cancel", &error)),
            }
        }
        Err(super::admin::overtaken())
    }

    /// Makes a job, for a consumer unless it is an erasure.
    async fn job_start(
        &self,
        actor: &Actor,
        (workspace, consumer): (WorkspaceId, Option<ConnectionId>),
        work: Work,
        total: Option<u64>,
        details: serde_json::Value,
        now: Millis,
    ) -> Result<Job, Refusal> {
        let unfinished = self.ports.jobs.unfinished(Some(&workspace)).await;
        let unfinished = unfinished.map_err(|e| refused_by_store("job_start", &e))?;
        if unfinished.len() >= MAX_UNFINISHED {
            return Err(Refusal::policy(
                RefusalKind::RateExceeded,
                rule::RATE_EXCEEDED,
                format!("{MAX_UNFINISHED} jobs of this workspace are not over yet; wait for some of them, or cancel some"),
            )
            .after(TOO_MANY_AFTER));
        }
        let unmet = match &work {
            Work::Redrive { message_ids, .. } => message_ids.clone().unwrap_or_default(),
            Work::Replay { chosen, .. } => chosen.iter().flat_map(|it| it.message_ids.clone()).collect(),
            Work::Latest(_) | Work::Erasure(_) => Vec::new(),
        };
        let mut job = Job {
            id: self.fresh_id('j')?,
            workspace,
            consumer,
            work,
            created_by: actor.name().to_owned(),
            created_at: now,
            started_at: None,
            finished_at: None,
            state: JobState::Queued,
            error: None,
            cancel_requested: false,
            scanned: 0,
            moved: 0,
            total,
            position: None,
            position_at: None,
            steps: 0,
            unremoved: Vec::new(),
            exhausted: false,
            unmet,
            last_phase: LastPhase::default(),
            version: 1,
        };
        for _ in 0..MAX_ATTEMPTS {
            let action = format!("{}.create", job.kind());
            let entry = self.audit_entry(actor, &action, job.subject(), details.clone());
            let written = self.ports.jobs.create(&job, &entry).await;
            self.notify(BusEvent::JobCreated);
            match written {
                Ok(Written::Done) => return Ok(job),
                Ok(Written::Lost) => job.id = self.fresh_id('j')?,
                Err(error) => return Err(super::admin::refused_by_registry("job_start", &error)),
            }
        }
        Err(super::admin::overtaken())
    }

    /// The unfinished jobs of all workspaces, the oldest first, for a runner.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn jobs_unfinished(&self) -> Result<Vec<JobId>, Refusal> {
        let unfinished = self.ports.jobs.unfinished(None).await;
        unfinished.map_err(|e| refused_by_store("jobs_unfinished", &e))
    }
}

/// Parses the `next` of a page of jobs.
fn place(text: &str) -> Result<(Millis, JobId), Refusal> {
    text.split_once('.')
        .and_then(|(at, id)| Some((Millis(at.parse().ok()?), id.parse().ok()?)))
        .ok_or_else(super::admin::not_a_place)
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
