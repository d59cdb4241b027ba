//! The jobs that deliver messages again: redrives and replays.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::job::{self, JobState, Work};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::jobs::{ReplayMembers, replay_faults};
use storybus_protocol::admin::{Job, JobKind};

use crate::answer::{Answer, json, list};
use crate::dead_letters::selection;
use crate::extract::{Call, Outcome, object, operator, page};
use crate::members::refuse_all;
use crate::stories::story_message;

fn job(job: job::Job) -> Job {
    let mut shown = Job {
        progress: job.progress(),
        job_id: job.id,
        kind: JobKind::Redrive,
        tenant: job.workspace,
        consumer: job.consumer,
        state: job.state,
        moved: job.moved,
        scanned: job.scanned,
        message_ids: None,
        missing: None,
        from: None,
        to: None,
        message_types: None,
        story_ids: None,
        correlation_ids: None,
        created_at: job.created_at,
        started_at: job.started_at,
        finished_at: job.finished_at,
        created_by: job.created_by,
        cancel_requested: job.cancel_requested,
        error: job.error,
    };
    match job.work {
        Work::Redrive { message_ids, .. } => {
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
        } => {
            shown.kind = JobKind::Replay;
            (shown.from, shown.to) = (Some(from), Some(to));
            shown.message_types = Some(message_types.into_iter().map(String::from).collect());
            shown.story_ids = Some(story_ids);
            shown.correlation_ids = Some(correlation_ids);
        }
    }
    shown
}

/// `POST …/redrives`.
pub(crate) async fn redrive(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let members = selection(call)?;
    let started = bus.redrive_start(&actor, tenant, consumer, &members).await?;
    json(StatusCode::ACCEPTED, &job(started))
}

fn replay_members(call: &Call) -> Result<ReplayMembers, Refusal> {
    let (members, shape) = object(call, |members| members.request())?;
    refuse_all(shape, replay_faults(&members))?;
    Ok(members)
}

/// `POST …/replay-previews`.
pub(crate) async fn replay_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let preview = bus
        .replay_preview(tenant, consumer, &replay_members(call)?)
        .await?;
    let [first, last] =
        [preview.first, preview.last].map(|heads| Vec::from_iter(heads.into_iter().map(story_message)));
    let answer = serde_json::json!({
        "count": preview.count,
        "skipped": preview.skipped,
        "complete": preview.complete,
        "message_types": preview.types,
        "first": first,
        "last": last,
    });
    json(StatusCode::OK, &answer)
}

/// `POST …/replays`.
pub(crate) async fn replay(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let members = replay_members(call)?;
    let started = bus.replay_start(&actor, tenant, consumer, &members).await?;
    json(StatusCode::ACCEPTED, &job(started))
}

/// `GET …/jobs`: newest first.
pub(crate) async fn job_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = bus.job_list(tenant, after.as_deref(), limit).await?;
    list("jobs", found.entries.into_iter().map(job), found.next)
}

/// `GET …/jobs/{job}`.
pub(crate) async fn job_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(StatusCode::OK, &job(bus.job_get(tenant, id).await?))
}

/// `DELETE …/jobs/{job}`: asks it to end.
pub(crate) async fn job_cancel(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::ACCEPTED,
        &job(bus.job_cancel(&actor, tenant, id).await?),
    )
}
