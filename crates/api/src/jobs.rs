//! Replays, erasures, and the state of all jobs.

use serde::Serialize;
use storybus_core::domain::job::{self, JobState, Work};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::{QueueHandle, WorkspaceHandle};
use storybus_protocol::admin::{Erasure, ErasurePreview, Job, JobKind, ReplayPreview};
use storybus_protocol::endpoint;
use storybus_protocol::endpoint::{Declaration, List};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{CancelJob, EraseStory, Redeliver, ViewJobs, ViewQueue};

use crate::answer::{Answer, Reply};
use crate::route::{Handled, Input, typed};
use crate::stories::story_message;

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(replay),
        typed(replay_preview),
        typed(job_list),
        typed(job_get),
        typed(job_cancel),
        typed(erasure_list),
        typed(erasure_preview),
        typed(erase),
    ]
}

/// A job on the wire.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum JobResponse {
    Delivery(Box<Job>),
    /// It has every member of a job, so that generated clients read both with one class.
    Erasure {
        #[serde(flatten)]
        erasure: Box<Erasure>,
        kind: &'static str,
        consumer: &'static str,
        scanned: u64,
        progress: f64,
        started_at: Option<String>,
        cancel_requested: bool,
    },
}

/// The declarations name `Job` or `Erasure`, and a client reads either from the same members.
macro_rules! reply_as {
    ($($type:ty),*) => {$(
        impl Reply<$type> for JobResponse {
            fn reply(self, endpoint: &Declaration) -> Answer {
                Reply::<Self>::reply(self, endpoint)
            }
        }

        impl Reply<List<$type>> for Page<JobResponse> {
            fn reply(self, endpoint: &Declaration) -> Answer {
                Reply::<List<JobResponse>>::reply(self, endpoint)
            }
        }
    )*};
}
reply_as!(Job, Erasure);

pub(crate) fn job(job: job::Job) -> JobResponse {
    match job.consumer.clone() {
        Some(consumer) => JobResponse::Delivery(Box::new(delivery(job, consumer))),
        None => erasure(job),
    }
}

fn erasure(job: job::Job) -> JobResponse {
    let (kind, progress) = (job.kind(), job.progress());
    let work = match job.work {
        Work::Erasure(work) => work,
        _ => job::Erasure::default(),
    };
    let kill = work.notice.filter(|_| work.is_published);
    let mut erasure = Erasure::new(
        job.id,
        job.workspace,
        work.story_id,
        job.created_at,
        job.created_by,
    );
    (erasure.state, erasure.finished_at) = (job.state, job.finished_at);
    (erasure.erased, erasure.told) = (job.moved, work.told);
    erasure.tell_by_hand = work.tell_by_hand.unwrap_or_default();
    erasure.kill_message_id = kill.map(|kill| kill.message_id);
    JobResponse::Erasure {
        erasure: Box::new(erasure),
        kind,
        consumer: "",
        scanned: job.scanned,
        progress,
        started_at: job.started_at.map(Millis::to_rfc3339),
        cancel_requested: false,
    }
}

fn delivery(job: job::Job, consumer: ConnectionId) -> Job {
    let mut shown = Job {
        progress: job.progress(),
        job_id: job.id,
        kind: JobKind::Redrive,
        tenant: job.workspace,
        consumer,
        state: job.state,
        moved: job.moved,
        newest_snapshots: job.last_phase.delivered,
        scanned: job.scanned,
        message_ids: None,
        missing: None,
        from: None,
        to: None,
        message_types: None,
        story_ids: None,
        correlation_ids: None,
        latest: false,
        skip_ended: false,
        skip_outdated: false,
        created_at: job.created_at,
        started_at: job.started_at,
        finished_at: job.finished_at,
        created_by: job.created_by,
        cancel_requested: job.cancel_requested,
        error: job.error,
    };
    match job.work {
        Work::Erasure(_) => {}
        Work::Latest(latest) => {
            (shown.kind, shown.latest, shown.skip_ended) = (JobKind::Replay, true, latest.skip_ended);
            shown.story_ids = Some(latest.story_ids);
            shown.correlation_ids = Some(latest.correlation_ids);
        }
        Work::Redrive {
            message_ids,
            skip_outdated,
            ..
        } => {
            shown.skip_outdated = skip_outdated;
            let is_done = message_ids.is_some() && job.state == JobState::Done;
            shown.missing = is_done.then_some(job.unmet);
            shown.message_ids = message_ids;
        }
        Work::Replay {
            from,
            to,
            message_types,
            story_ids,
            correlation_ids,
            chosen,
            ..
        } => {
            shown.kind = JobKind::Replay;
            shown.missing = (chosen.is_some() && job.state == JobState::Done).then_some(job.unmet);
            shown.message_ids = chosen.map(|chosen| chosen.message_ids);
            (shown.from, shown.to) = (Some(from), Some(to));
            shown.message_types = Some(message_types.into_iter().map(String::from).collect());
            shown.story_ids = Some(story_ids);
            shown.correlation_ids = Some(correlation_ids);
        }
    }
    shown
}

async fn replay(
    queue: QueueHandle<Redeliver>,
    input: Input<endpoint::ReplayCreate>,
) -> Result<JobResponse, Refusal> {
    queue.replay_start(&input.body).await.map(job)
}

async fn replay_preview(
    queue: QueueHandle<ViewQueue>,
    input: Input<endpoint::ReplayPreview>,
) -> Result<ReplayPreview, Refusal> {
    let preview = queue.replay_preview(&input.body).await?;
    let mut answer = ReplayPreview::default();
    (answer.count, answer.skipped) = (preview.count as u64, preview.skipped as u64);
    (answer.total, answer.complete) = (Some(preview.total), preview.complete);
    answer.outdated_story_ids = preview.outdated_story_ids;
    answer.message_types = (preview.types.into_iter())
        .map(|(name, count)| (name, count as u64))
        .collect();
    answer.first = preview.first.into_iter().map(story_message).collect();
    answer.last = preview.last.into_iter().map(story_message).collect();
    Ok(answer)
}

/// Erasures have their own list, because clients of earlier releases cannot read a job without a consumer.
async fn job_list(
    workspace: WorkspaceHandle<ViewJobs>,
    input: Input<endpoint::JobList>,
) -> Result<Page<JobResponse>, Refusal> {
    let is_delivery = |job: &job::Job| job.consumer.is_some();
    Ok(workspace
        .job_search(input.query.after.as_deref(), input.query.limit.0, is_delivery)
        .await?
        .map(job))
}

async fn job_get(
    workspace: WorkspaceHandle<ViewJobs>,
    input: Input<endpoint::JobGet>,
) -> Result<JobResponse, Refusal> {
    workspace.job_get(input.parsed_id()).await.map(job)
}

async fn job_cancel(
    workspace: WorkspaceHandle<CancelJob>,
    input: Input<endpoint::JobCancel>,
) -> Result<JobResponse, Refusal> {
    workspace.job_cancel(input.parsed_id()).await.map(job)
}

async fn erasure_list(
    workspace: WorkspaceHandle<ViewJobs>,
    input: Input<endpoint::ErasureList>,
) -> Result<Page<JobResponse>, Refusal> {
    let is_erasure = |job: &job::Job| job.consumer.is_none();
    Ok(workspace
        .job_search(input.query.after.as_deref(), input.query.limit.0, is_erasure)
        .await?
        .map(job))
}

async fn erasure_preview(
    workspace: WorkspaceHandle<EraseStory>,
    input: Input<endpoint::ErasurePreview>,
) -> Result<ErasurePreview, Refusal> {
    workspace.erasure_preview(&input.id).await
}

async fn erase(
    workspace: WorkspaceHandle<EraseStory>,
    input: Input<endpoint::StoryErase>,
) -> Result<JobResponse, Refusal> {
    workspace.erasure_start(&input.id).await.map(job)
}
