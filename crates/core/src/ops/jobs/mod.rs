//! JOBS: replays, redrives and erasures. Operators and consumers make them; runners take their steps.
//!
//! `replay` and `redrive` check the request and make the job, and `self_service` has the limits for a
//! consumer that asks itself. `step` does the work, with `redrive_step`, `chosen`, `latest` and `erasure` for
//! those kinds, and `last_phase` ends it with the newest snapshots. `preview` and `listing` show what a replay selects,
//! `dry_run` counts a job's deliveries for a preview, and `manage` shows and cancels jobs.

mod chosen;
mod dry_run;
mod erasure;
mod erasure_kill;
mod erasure_survey;
mod last_phase;
mod latest;
mod listing;
mod manage;
mod needed;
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
mod unsaved_try;

use storybus_protocol::id::{ConnectionId, JobId, WorkspaceId};
use storybus_protocol::rule;

use super::admin::Actor;
use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::delivery::QueueKey;
use crate::domain::job::{Doubtful, Ending, Erasure, Job, JobState, LastPhase, Latest, Walk, Work};
use crate::domain::record::{StoryKey, story_digest};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ports::ledger::Written;
use crate::ports::{BusEvent, StoreError};

pub(crate) use dry_run::DryRun;
pub use listing::{ArchivePage, check_listing};
pub use preview::ReplayPreview;
pub use progress::{StepFailed, Stepped};
pub(crate) use redrive::redrive_work;
pub use redrive::{DeadLetterSelection, MAX_MESSAGE_IDS, check_redrive};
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

fn new_job(
    id: JobId,
    actor: &Actor,
    (workspace, consumer): (WorkspaceId, Option<ConnectionId>),
    work: Work,
    now: Millis,
) -> Job {
    let unmet = match &work {
        Work::Redrive { message_ids, .. } => message_ids.clone().unwrap_or_default(),
        Work::Replay { chosen, .. } => chosen.iter().flat_map(|it| it.message_ids.clone()).collect(),
        Work::Latest(_) | Work::Erasure(_) => Vec::new(),
    };
    Job {
        id,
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
        total: None,
        position: None,
        position_at: None,
        steps: 0,
        unremoved: Vec::new(),
        exhausted: false,
        unmet,
        last_phase: LastPhase::default(),
        version: 1,
    }
}

impl Bus {
    async fn job_find(&self, workspace: &WorkspaceId, id: &JobId) -> Result<Job, Refusal> {
        let found = self.ports.jobs.get(id).await;
        found
            .map_err(|e| refused_by_store("job_get", &e))?
            .filter(|job| job.workspace == *workspace)
            .ok_or_else(not_found)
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

    /// The unfinished jobs that the bus has not started itself. Its own must not keep operators from theirs.
    async fn count_requested_jobs(&self, workspace: &WorkspaceId) -> Result<usize, Refusal> {
        let jobs = self.jobs_running(workspace).await?;
        Ok(jobs.iter().filter(|job| !job.is_for_takedowns()).count())
    }

    /// Whether an erasure of this story is unfinished.
    pub(crate) async fn is_being_erased(&self, story: &StoryKey) -> Result<bool, StoreError> {
        Ok(self.unfinished_erasure(story).await?.is_some())
    }

    async fn unfinished_erasure(&self, story: &StoryKey) -> Result<Option<Erasure>, StoreError> {
        for id in self.ports.jobs.unfinished(Some(&story.workspace)).await? {
            if let Some(Work::Erasure(erasure)) = self.ports.jobs.get(&id).await?.map(|job| job.work)
                && story_digest(&erasure.story_id) == story.digest
            {
                return Ok(Some(erasure));
            }
        }
        Ok(None)
    }

    /// Makes a replay of the latest that has only its last phase, in which these stories are due.
    pub(crate) async fn start_last_phase(
        &self,
        id: JobId,
        queue: QueueKey,
        stories: Vec<[u8; 16]>,
        story_ids: Vec<String>,
    ) -> Result<(), StoreError> {
        let (actor, now) = (Actor::bus(), self.ports.clock.now());
        let details = serde_json::json!({"blank_takedowns": stories.len()});
        let work = Work::Latest(Latest {
            story_ids,
            walk: Walk::Over,
            ..Latest::default()
        });
        let mut job = new_job(id, &actor, (queue.workspace, Some(queue.consumer)), work, now);
        job.last_phase.ending = Some(Ending {
            state: JobState::Done,
            at: now,
        });
        job.last_phase
            .doubtful
            .extend(stories.into_iter().map(|story| Doubtful {
                is_due: true,
                ..Doubtful::new(story, None, now)
            }));
        let entry = self.audit_entry(&actor, "replay.create", job.subject(), details);
        let written = self.ports.jobs.create(&job, &entry).await;
        self.notify(BusEvent::JobCreated);
        written.map(drop)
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
        if unfinished.len() >= MAX_UNFINISHED
            && self.count_requested_jobs(&workspace).await? >= MAX_UNFINISHED
        {
            return Err(Refusal::policy(
                RefusalKind::RateExceeded,
                rule::RATE_EXCEEDED,
                format!("{MAX_UNFINISHED} jobs of this workspace are not over yet; wait for some of them, or cancel some"),
            )
            .after(TOO_MANY_AFTER));
        }
        let mut job = new_job(self.fresh_id('j')?, actor, (workspace, consumer), work, now);
        job.total = total;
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
