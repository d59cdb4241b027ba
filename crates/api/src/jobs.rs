//! Jobs: redrives, replays and erasures.

use http::StatusCode;
use serde::Serialize;
use storybus_core::Bus;
use storybus_core::domain::job::{self, JobState, Work};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::jobs::{ReplayMembers, replay_faults};
use storybus_core::ops::rights::Principal;
use storybus_protocol::admin::{Erasure, Job, JobKind, ReplayPreview};
use storybus_protocol::id::ConnectionId;

use crate::answer::{Answer, json, list};
use crate::dead_letters::selection;
use crate::extract::{Call, Outcome, authorized, object, page};
use crate::members::refuse_all;
use crate::stories::story_message;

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

/// `POST …/redrive-previews`.
pub(crate) async fn redrive_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;

    let [tenant, consumer] = call.path();
    json(
        StatusCode::OK,
        &principal
            .redrive_preview(tenant, consumer, &selection(call)?)
            .await?,
    )
}

/// `POST …/redrives`.
pub(crate) async fn redrive(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let members = selection(call)?;
    let started = principal.redrive_start(tenant, consumer, &members).await?;
    json(StatusCode::ACCEPTED, &job(started))
}

fn replay_members(call: &Call) -> Result<ReplayMembers, Refusal> {
    let (members, shape) = object(call, |members| members.selection(call.query_pairs()))?;
    refuse_all(shape, replay_faults(&members))?;
    Ok(members)
}

/// `POST …/replay-previews`.
pub(crate) async fn replay_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let preview = principal
        .replay_preview(tenant, consumer, &replay_members(call)?)
        .await?;
    let mut answer = ReplayPreview::default();
    (answer.count, answer.skipped) = (preview.count as u64, preview.skipped as u64);
    answer.complete = preview.complete;
    answer.outdated_story_ids = preview.outdated_story_ids;
    answer.message_types = (preview.types.into_iter())
        .map(|(name, count)| (name, count as u64))
        .collect();
    answer.first = preview.first.into_iter().map(story_message).collect();
    answer.last = preview.last.into_iter().map(story_message).collect();
    json(StatusCode::OK, &answer)
}

/// `POST …/replays`.
pub(crate) async fn replay(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let members = replay_members(call)?;
    let started = principal.replay_start(tenant, consumer, &members).await?;
    json(StatusCode::ACCEPTED, &job(started))
}

/// `GET …/stories/{story}/erasure-preview`.
pub(crate) async fn erasure_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    json(
        StatusCode::OK,
        &principal.erasure_preview(tenant, story_id).await?,
    )
}

/// `DELETE …/stories/{story}`.
pub(crate) async fn erase(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, story_id] = call.path();
    json(
        StatusCode::ACCEPTED,
        &job(principal.erasure_start(tenant, story_id).await?),
    )
}

/// `GET …/jobs`: newest first. Erasures have their own list, because clients of earlier releases
/// cannot read a job without a consumer.
pub(crate) async fn job_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    list_page(&principal, call, "jobs", |job| job.consumer.is_some()).await
}

/// `GET …/erasures`: newest first.
pub(crate) async fn erasure_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    list_page(&principal, call, "erasures", |job| job.consumer.is_none()).await
}

async fn list_page(
    principal: &Principal,
    call: &Call,
    name: &'static str,
    is_wanted: fn(&job::Job) -> bool,
) -> Answer {
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = principal
        .job_search(tenant, after.as_deref(), limit, is_wanted)
        .await?;
    list(name, found.entries.into_iter().map(job), found.next)
}

/// `GET …/jobs/{job}`.
pub(crate) async fn job_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let (tenant, id) = job_path(call);
    json(StatusCode::OK, &job(principal.job_get(tenant, id).await?))
}

/// `DELETE …/jobs/{job}`: asks it to end.
pub(crate) async fn job_cancel(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let (tenant, id) = job_path(call);
    json(
        StatusCode::ACCEPTED,
        &job(principal.job_cancel(tenant, id).await?),
    )
}

/// The workspace and the job. A consumer's own routes have its id between them.
fn job_path(call: &Call) -> (&str, &str) {
    let [tenant] = call.path();
    (tenant, call.path.last().map_or("", String::as_str))
}
