//! Replays, redrives and erasures: their progress and results.

use askama::Template;
use storybus_core::domain::job::{Job, JobState, Work};
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::demo::{DEMO_CONSUMERS, DEMO_WORKSPACE};
use storybus_protocol::finding::NextStep;
use storybus_protocol::rights::{CancelJob, ViewJobs, ViewQueue, ViewWorkspace};

use super::names::Names;
use super::story::holders::{SnapshotHolders, TELL_BY_HAND};
use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::{PAGE, Visit};

fn state(job: &Job) -> (&'static str, &'static str) {
    match job.state {
        JobState::Done => ("Done", "good"),
        JobState::Failed => ("Failed", "bad"),
        JobState::Cancelled => ("Cancelled", "plain"),
        _ if job.cancel_requested => ("Cancelling", "warn"),
        JobState::Queued => ("Queued", "info"),
        JobState::Running => ("Running", "info"),
    }
}

fn title(job: &Job, names: &Names) -> String {
    let consumer = names.get(consumer(job));
    match &job.work {
        Work::Replay { .. } => format!("Replay to {consumer}"),
        Work::Latest(_) => format!("Replay of the last snapshots to {consumer}"),
        Work::Redrive { .. } => format!("Redrive to {consumer}"),
        Work::Erasure(erasure) => format!("Erasure of {}", text::cut(&erasure.story_id, 80)),
    }
}

/// Empty for an erasure.
fn consumer(job: &Job) -> &str {
    job.consumer.as_ref().map_or("", |id| id.as_str())
}

/// For a form that starts a job, if the page's consumer has an unfinished one.
pub(super) async fn overlap_warning(v: &Visit) -> Result<Option<String>, Refusal> {
    let running = v.queue(ViewQueue).await?.consumer_jobs_running().await?;
    Ok(running.last().map(|job| {
        format!(
            "The job {} for this consumer has not finished. Two jobs keep no order between their events. If that matters, wait until Jobs shows no unfinished job for it.",
            job.id
        )
    }))
}

fn may_cancel(v: &Visit, job: &Job) -> bool {
    let is_own = v
        .consumer()
        .is_some_and(|caller| job.created_by == caller.connection.id.as_str());
    (v.may_operate() || is_own) && job.consumer.is_some() && !job.cancel_requested
}

#[derive(Template)]
#[template(path = "job_table.html")]
pub(super) struct JobTable<'a> {
    v: &'a Visit,
    pub(super) jobs: Vec<Job>,
    names: Names,
}

impl<'a> JobTable<'a> {
    pub(super) async fn of(v: &'a Visit, jobs: Vec<Job>) -> Self {
        let ids = jobs
            .iter()
            .flat_map(|job| [consumer(job), &job.created_by])
            .collect();
        Self {
            v,
            names: Names::of(v, ids).await,
            jobs,
        }
    }
}

#[derive(Template)]
#[template(path = "jobs.html")]
struct List<'a> {
    v: &'a Visit,
    table: JobTable<'a>,
    next: Option<String>,
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let found = v
        .workspace(ViewJobs)
        .await?
        .job_search(v.cursor(), PAGE, |_| true)
        .await?;
    page(
        "Jobs",
        &List {
            v,
            table: JobTable::of(v, found.entries).await,
            next: found.next,
        },
    )
}

#[derive(Template)]
#[template(path = "job.html")]
struct Details<'a> {
    v: &'a Visit,
    job: &'a Job,
    names: &'a Names,
    /// Of an erasure whose kill is still the story's last snapshot.
    holders: Option<SnapshotHolders<'a>>,
    /// Whether the story of an erasure is no longer erased.
    is_reset: bool,
    is_demo: bool,
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let job = &v.workspace(ViewJobs).await?.job_get(v.id().parse()).await?;
    let mut named = Vec::new();
    if let Work::Erasure(erasure) = &job.work {
        named.extend(erasure.told.iter().chain(erasure.tell_by_hand.iter().flatten()));
    }
    let ids = named
        .into_iter()
        .map(|id| id.as_str())
        .chain([consumer(job), &job.created_by])
        .collect();
    let names = &Names::of(v, ids).await;
    let (mut holders, mut is_reset) = (None, false);
    if let Work::Erasure(erasure) = &job.work
        && erasure.is_published
    {
        let status = v
            .views(ViewWorkspace)
            .await?
            .story_status(&erasure.story_id)
            .await?;
        is_reset = !status.erased;
        holders = status.erased.then(|| SnapshotHolders::new(v, &status));
    }
    page(
        title(job, names),
        &Details {
            v,
            job,
            names,
            holders,
            is_reset,
            is_demo: v.workspace_name(v.tenant()) == DEMO_WORKSPACE
                && DEMO_CONSUMERS.contains(&names.get(consumer(job))),
        },
    )
}

pub(crate) async fn cancel(v: &Visit) -> Answer {
    let job = v.workspace(ViewJobs).await?.job_get(v.id().parse()).await?;
    let form = Form::new(
        v,
        format!("Cancel this {}?", job.kind()),
        format!("Cancel the {}", job.kind()),
        v.about("job"),
    );
    let form = form.says(format!(
        "It has delivered {} so far. They stay in the queue.",
        text::count(job.delivered(), "message")
    ));
    let write = async {
        v.workspace(CancelJob).await?.job_cancel(v.id().parse()).await?;
        redirect(v.about("job"))
    };
    form.handle(v, write).await
}
