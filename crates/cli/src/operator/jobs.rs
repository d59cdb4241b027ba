//! `storybus jobs`, and the wait for one.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Subcommand;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use storybus_client::Document;
use storybus_protocol::admin::{Consumer, Job, JobKind, JobState, Operator};

use super::any_job::AnyJob;
use super::api::{Api, note_more};
use super::flags::{Noun, Paging};
use super::job_suggestions;
use crate::exit::{self, Failure};
use crate::output::{self, Cell, Table, Tone};

/// The first pause between two looks at a job, which grows to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub enum JobsVerb {
    /// List the jobs of the workspace, newest first
    #[command(after_help = "Example:\n  storybus jobs list")]
    List {
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a job
    #[command(after_help = "Example:\n  storybus jobs show j3kq8")]
    Show {
        /// Job ID
        job: String,
    },
    /// Cancel a job; messages that it has moved stay moved
    #[command(after_help = "The current step is finished first.\n\nExample:\n  storybus jobs cancel j3kq8")]
    Cancel {
        /// Job ID
        job: String,
    },
    /// Wait until a job has finished
    #[command(after_help = "Ctrl-C ends only the wait; the job continues.

Exit codes: 0 done; 8 done, but no message was moved; 6 failed or cancelled; 3 no such job.

Example:
  storybus jobs wait j3kq8")]
    Wait {
        /// Job ID
        job: String,
    },
}

pub(super) fn run(noun: &Noun<JobsVerb>) -> Result<u8, Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        JobsVerb::List { paging } => list(&api, api.workspace_id()?, paging, json)?,
        JobsVerb::Show { job } => show(&api, &api.job(job, false)?, json)?,
        JobsVerb::Cancel { job } => show(&api, &api.job(job, true)?, json)?,
        JobsVerb::Wait { job } => return wait(&api, api.job(job, false)?, json),
    }
    Ok(exit::DONE)
}

fn list(api: &Api, workspace: &str, paging: &Paging, json: bool) -> Result<(), Failure> {
    let all = api.list(api.operator.any_jobs(workspace), paging)?;

    let mut jobs: Vec<_> = all
        .entries
        .iter()
        .map(AnyJob::from_answer)
        .collect::<Result<_, _>>()?;
    let erasures = api.list(api.operator.erasures(workspace), paging)?;
    for erasure in &erasures.entries {
        jobs.push(AnyJob::from_answer(erasure)?);
    }
    jobs.sort_by(|a, b| (b.created_at, &b.job_id).cmp(&(a.created_at, &a.job_id)));
    let most = paging.most().unwrap_or(usize::MAX);
    let has_more = jobs.len() > most || all.next.or(erasures.next).is_some();
    jobs.truncate(most);
    // Both lists continue after a time and an id.
    let next = jobs
        .last()
        .filter(|_| has_more)
        .map(|last| format!("{}.{}", last.created_at.0, last.job_id));
    if json {
        let entries = jobs.iter().map(AnyJob::json).collect::<Vec<_>>().join(",");
        let next = next
            .map(|next| format!(r#","next":"{next}""#))
            .unwrap_or_default();
        return output::answer(&format!(r#"{{"jobs":[{entries}]{next}}}"#));
    }
    let mut table = Table::new(&[
        "JOB", "KIND", "CONSUMER", "STATE", "PROGRESS", "MOVED", "SCANNED", "CREATED", "BY", "OF", "ERROR",
    ]);
    let (consumers, operators) = (api.names::<Consumer>(), api.names::<Operator>());
    for job in &jobs {
        table.row(vec![
            Cell::value(&job.job_id),
            Cell::value(&job.text("kind")),
            job.text("consumer")
                .map_or_else(|| Cell::new("-"), |id| consumers.cell(&id)),
            state(job),
            Cell::new(percent(job)),
            Cell::value(&job.moved),
            Cell::value(&job.scanned),
            Cell::time(job.created_at),
            operators.cell(&job.created_by),
            Cell::new(selection(job)),
            error(job).unwrap_or_else(|| Cell::new("")),
        ]);
    }
    table.print("no jobs; storybus redrive and storybus replay create them")?;
    note_more(next.as_deref());
    Ok(())
}

/// The entries of a list that only one kind of job has.
fn entries<T>(list: &Option<Vec<T>>) -> &[T] {
    list.as_deref().unwrap_or_default()
}

/// Which messages the job selects, on one line.
fn selection(job: &AnyJob) -> String {
    let Some(job) = &job.delivery else {
        return job.text("story_id").unwrap_or_else(|| "all".to_owned());
    };
    let mut parts = Vec::from_iter(job.latest.then(|| "last snapshots".to_owned()));
    if let (Some(from), Some(to)) = (job.from, job.to) {
        parts.push(format!("{} to {}", from.to_rfc3339(), to.to_rfc3339()));
    }
    parts.extend_from_slice(entries(&job.message_types));
    parts.extend_from_slice(entries(&job.story_ids));
    parts.extend(entries(&job.correlation_ids).iter().map(ToString::to_string));
    match entries(&job.message_ids) {
        [] => {}
        [only] => parts.push(only.to_string()),
        several => parts.push(format!("{} messages", several.len())),
    }
    if parts.is_empty() {
        "all".to_owned()
    } else {
        parts.join(" ")
    }
}

fn state(job: &AnyJob) -> Cell {
    let word = job.text("state").unwrap_or_default();
    let cell = Cell::new(&word);
    match job.state {
        JobState::Done => cell.toned(Tone::Good),
        JobState::Failed => cell.toned(Tone::Bad),
        JobState::Cancelled => cell.toned(Tone::Warn),
        JobState::Queued | JobState::Running if job.cancel_requested => {
            Cell::new(format!("{word}, cancelling")).toned(Tone::Warn)
        }
        JobState::Queued | JobState::Running => cell,
    }
}

fn share(job: &AnyJob) -> f64 {
    job.progress.clamp(0.0, 1.0)
}

fn percent(job: &AnyJob) -> String {
    format!("{:.0} %", (share(job) * 100.0).floor())
}

fn error(job: &AnyJob) -> Option<Cell> {
    let error = job.error.as_ref()?;
    Some(Cell::new(format!("{}: {}", error.rule, error.message)).toned(Tone::Bad))
}

fn unless_empty<T: Serialize>(list: &Option<Vec<T>>) -> Option<Cell> {
    (!entries(list).is_empty()).then(|| Cell::value(list))
}

/// The fields that say which messages a replay or a redrive selects.
fn selection_fields(job: &Job) -> [(&'static str, Option<Cell>); 10] {
    let Job {
        message_ids,
        missing,
        from,
        to,
        message_types,
        story_ids,
        correlation_ids,
        latest,
        skip_ended,
        skip_outdated,
        // `show` has these.
        job_id: _,
        kind: _,
        tenant: _,
        consumer: _,
        moved: _,
        newest_snapshots: _,
        scanned: _,
        created_at: _,
        started_at: _,
        finished_at: _,
        created_by: _,
        state: _,
        cancel_requested: _,
        progress: _,
        error: _,
    } = job;
    [
        ("from", from.map(Cell::time)),
        ("to", to.map(Cell::time)),
        ("of", latest.then(|| Cell::new("the last snapshots"))),
        (
            "left out",
            skip_ended.then(|| Cell::new("killed, spiked and archived stories")),
        ),
        ("left out", skip_outdated.then(|| Cell::new("outdated snapshots"))),
        ("types", unless_empty(message_types)),
        ("stories", unless_empty(story_ids)),
        ("correlations", unless_empty(correlation_ids)),
        ("messages", unless_empty(message_ids)),
        ("missing", unless_empty(missing)),
    ]
}

fn show(api: &Api, job: &AnyJob, json: bool) -> Result<(), Failure> {
    if json {
        return output::answer(job.json());
    }
    let newest_snapshots = job.delivery.as_ref().map_or(0, |it| it.newest_snapshots);
    let mut fields = vec![
        ("job", Some(Cell::value(&job.job_id))),
        ("kind", job.text("kind").map(Cell::new)),
        (
            "consumer",
            job.text("consumer").map(|id| api.names::<Consumer>().field(&id)),
        ),
        ("story", job.text("story_id").map(Cell::new)),
        ("state", Some(state(job))),
        ("progress", Some(Cell::new(percent(job)))),
        ("moved", Some(Cell::value(&job.moved))),
        (
            "newest snapshots",
            (newest_snapshots > 0).then(|| Cell::value(&newest_snapshots)),
        ),
        ("scanned", Some(Cell::value(&job.scanned))),
    ];
    fields.extend(job.delivery.iter().flat_map(selection_fields));
    fields.extend([
        ("created", Some(Cell::time(job.created_at))),
        ("by", Some(api.names::<Operator>().field(&job.created_by))),
        ("started", job.time("started_at").map(Cell::time)),
        ("finished", job.time("finished_at").map(Cell::time)),
        ("error", error(job)),
        ("kill", job.text("kill_message_id").map(Cell::new)),
    ]);
    let consumers = std::cell::LazyCell::new(|| api.names::<Consumer>());
    let present: Vec<_> = fields
        .into_iter()
        .filter_map(|(name, cell)| Some((name, cell?)))
        .chain(job.consumers("told").map(|id| ("sent to", consumers.field(id))))
        .chain(
            job.consumers("tell_by_hand")
                .map(|id| ("tell by hand", consumers.field(id))),
        )
        .collect();
    output::fields(&present)
}

/// Shows the job's progress until it ends, and prints it. The exit code says how it ended.
fn wait(api: &Api, mut job: AnyJob, json: bool) -> Result<u8, Failure> {
    let mut pause = FIRST_PAUSE;
    let mut progress = Progress::new();
    let code = loop {
        match job.state {
            JobState::Done => break exit::DONE,
            JobState::Failed | JobState::Cancelled => break exit::JOB_NOT_DONE,
            // It has ended in a state that only a newer bus knows.
            _ if job.time("finished_at").is_some() => break exit::JOB_NOT_DONE,
            JobState::Queued | JobState::Running => progress.update(&job),
        }
        api.pause(pause);
        pause = (pause * 2).min(LONGEST_PAUSE);
        job = api.job(job.job_id.as_str(), false)?;
    };
    progress.end();
    show(api, &job, json)?;
    let Some(job) = job.delivery else {
        return Ok(code);
    };
    if code == exit::DONE && job.moved + job.newest_snapshots == 0 {
        output::note(&why_nothing_moved(&job, &api.carried));
        if !json {
            output::next(&job_suggestions::for_skipped_letters(api, &job))?;
        }
        return Ok(exit::NOTHING_MOVED);
    }
    if let missing @ 1.. = entries(&job.missing).len() as u64 {
        let why = match job.kind {
            JobKind::Redrive => {
                "not a dead letter (any more), or part of another redrive; storybus replay --message delivers an acknowledged one again"
            }
            JobKind::Replay => "not in the archive, or left out by the request or the consumer's filter",
        };
        output::note(&format!(
            "{} {why}",
            output::count(missing, "message is", "messages are")
        ));
    }
    if let skipped @ 1.. = job.scanned.saturating_sub(job.moved) * u64::from(job.skip_outdated) {
        let snapshots = output::count(
            skipped,
            "outdated snapshot stays a dead letter",
            "outdated snapshots stay dead letters",
        );
        output::note(&snapshots);
    }
    if job.moved > 0 && !json && !job.latest {
        job_suggestions::print(api, &job)?;
    }
    Ok(code)
}

fn why_nothing_moved(job: &Job, carried: &str) -> String {
    let consumer = &job.consumer;
    let why = match job.kind {
        JobKind::Replay if job.latest => {
            "the bus keeps no snapshot that matches the request and the consumer's filter".to_owned()
        }
        JobKind::Redrive if job.scanned > 0 => format!(
            "all selected dead letters are outdated snapshots. If the consumer has lost the newer ones, as by a purge: storybus replay {consumer} --latest{carried}"
        ),
        JobKind::Replay if !entries(&job.message_ids).is_empty() => format!(
            "the request or the consumer's filter leaves these messages out: storybus consumers show {consumer}{carried}"
        ),
        JobKind::Replay => format!(
            "no message of this time range matches the request and the consumer's filter: storybus consumers show {consumer}{carried}{}",
            if entries(&job.story_ids).is_empty() {
                String::new()
            } else {
                format!(". To check the story ID: storybus stories list{carried}")
            }
        ),
        JobKind::Redrive if entries(&job.message_ids).is_empty() => {
            format!("{consumer} has no dead letters, or another redrive has them")
        }
        JobKind::Redrive => format!(
            "none of these messages is a dead letter of {consumer} (any more), or another redrive has them: storybus dead-letters list {consumer}{carried}\n\
             To deliver an acknowledged message again: storybus replay {consumer} --message {} --wait{carried}",
            match entries(&job.message_ids) {
                [only] => only.to_string(),
                _ => "ID".to_owned(),
            }
        ),
    };
    format!("no message was moved: {why}")
}

/// Waits for a new job, or says how to.
pub(super) fn started(api: &Api, job: Document<Job>, wait_for_it: bool, json: bool) -> Result<u8, Failure> {
    let job = AnyJob::from_answer(&job)?;
    let id = &job.job_id;
    if wait_for_it {
        output::note(&format!(
            "{id} is running; Ctrl-C ends only the wait. To wait again: storybus jobs wait {id}{}",
            api.carried
        ));
        return wait(api, job, json);
    }
    show(api, &job, json)?;
    if !json {
        output::next(&[
            (
                format!("storybus jobs wait {id}{}", api.carried),
                "wait for the end",
            ),
            (format!("storybus jobs cancel {id}{}", api.carried), "cancel it"),
        ])?;
    }
    Ok(exit::DONE)
}

/// How far a job is: a bar on a terminal, a line for each tenth elsewhere.
struct Progress {
    bar: Option<ProgressBar>,
    printed: Option<(String, u8)>,
}

impl Progress {
    fn new() -> Self {
        let bar = io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::with_draw_target(Some(1000), ProgressDrawTarget::stderr());
            let style = ProgressStyle::with_template("{prefix} [{bar:40}] {percent:>3} %  {msg}");
            bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
        });
        Self { bar, printed: None }
    }

    fn update(&mut self, job: &AnyJob) {
        let (state, share) = (job.text("state").unwrap_or_default(), share(job));
        if let Some(bar) = &self.bar {
            bar.set_prefix(format!("{} {state}", job.job_id));
            bar.set_message(format!("{} moved", job.moved));
            bar.set_position((share * 1000.0) as u64);
            bar.tick();
            return;
        }
        let step = (state, (share * 10.0) as u8);
        if self.printed.as_ref() != Some(&step) {
            output::note(&format!(
                "{} {}: {}, {} moved, {} scanned",
                job.job_id,
                step.0,
                percent(job),
                job.moved,
                job.scanned
            ));
            self.printed = Some(step);
        }
    }

    fn end(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
