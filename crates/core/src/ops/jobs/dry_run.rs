//! Counts the deliveries of a job by taking its steps without their writes.
//!
//! The job is [not saved](Job::is_saved). For such a job, the steps append nothing to the queue and wait for no
//! archive. Its changes of open takedowns stay in memory, because later steps read them. A redrive cannot take its
//! dead letters, so the preview hands them in.
//!
//! A job whose list of doubtful stories is full repairs some early, and may then outdate them again. Where the archive
//! lags, timing decides which. There the dry run repairs each story once, at the end, and its total is a lower bound.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use storybus_protocol::admin::DeliveryTotal;
use storybus_protocol::id::WorkspaceId;

use super::new_job;
use super::progress::{Progress, StepFailed};
use crate::bus::Bus;
use crate::domain::archived::Position;
use crate::domain::blank_takedown::BlankTakedown;
use crate::domain::connection::Connection;
use crate::domain::dead_letter::DeadLetter;
use crate::domain::job::{Job, JobState, LastPhase, Work};
use crate::domain::open_takedown::OpenTakedown;
use crate::domain::record::{StoryKey, Token};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::admin::Actor;
use crate::ops::losses::{PREVIEW_MESSAGES, PREVIEW_TIME};
use crate::ops::token_cache::locked;
use crate::ports::ledger::Written;
use crate::ports::queue_control::MAX_REDELIVERIES;
use crate::ports::takedowns::TakedownQuery;
use crate::ports::{StoreError, Takedowns};

/// Open takedowns whose changes only the dry run sees.
struct UnsavedTakedowns {
    stored: Arc<dyn Takedowns>,
    changed: Mutex<BTreeMap<[u8; 16], OpenTakedown>>,
}

impl UnsavedTakedowns {
    fn with_changes(&self, entries: Vec<OpenTakedown>) -> Vec<OpenTakedown> {
        let changed = locked(&self.changed);
        let newest = |entry: OpenTakedown| changed.get(&entry.story.digest).cloned().unwrap_or(entry);
        entries.into_iter().map(newest).collect()
    }
}

#[async_trait]
impl Takedowns for UnsavedTakedowns {
    async fn list(&self, query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError> {
        Ok(self.with_changes(self.stored.list(query).await?))
    }

    async fn get(&self, stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError> {
        Ok(self.with_changes(self.stored.get(stories).await?))
    }

    async fn write(&self, entries: &[OpenTakedown], _: Token) -> Result<Vec<Written>, StoreError> {
        locked(&self.changed).extend(entries.iter().map(|entry| (entry.story.digest, entry.clone())));
        Ok(vec![Written::Done; entries.len()])
    }

    async fn archive(&self, _: &WorkspaceId, blanks: &[BlankTakedown]) -> Result<Vec<Position>, StoreError> {
        Ok(vec![Position(String::new()); blanks.len()])
    }
}

/// A job that only counts.
pub(crate) struct DryRun<'a> {
    bus: Bus,
    consumer: &'a Connection,
    job: Job,
    deadline: Millis,
    /// Whether it has run out of time or messages, or a step has failed.
    is_cut_short: bool,
    /// Whether the real job would repair stories early, and this one does not.
    has_put_off_repairs: bool,
    /// The stories of which the last phase delivers something.
    followed: BTreeSet<[u8; 16]>,
    /// The dead letters that do not fill a step yet.
    letters: Vec<DeadLetter>,
}

impl<'a> DryRun<'a> {
    pub(crate) fn begin(
        bus: &Bus,
        actor: &Actor,
        consumer: &'a Connection,
        work: Work,
    ) -> Result<Self, Refusal> {
        let workspace = consumer.workspace.clone().ok_or_else(Refusal::internal)?;
        let (queue, now) = ((workspace, Some(consumer.id.clone())), bus.ports.clock.now());
        let job = Job {
            version: 0,
            last_phase: LastPhase {
                is_unbounded: bus.ports.capabilities.snapshots_lag,
                ..LastPhase::default()
            },
            ..new_job(bus.fresh_id('j')?, actor, queue, work, now)
        };
        let mut bus = bus.clone();
        bus.ports.stores.takedowns = Arc::new(UnsavedTakedowns {
            stored: Arc::clone(&bus.ports.takedowns),
            changed: Mutex::default(),
        });
        Ok(Self {
            bus,
            consumer,
            job,
            deadline: now.plus(PREVIEW_TIME),
            is_cut_short: false,
            has_put_off_repairs: false,
            followed: BTreeSet::new(),
            letters: Vec::new(),
        })
    }

    fn may_go_on(&mut self) -> bool {
        let is_spent =
            self.job.moved > PREVIEW_MESSAGES as u64 || self.bus.ports.clock.now() >= self.deadline;
        self.is_cut_short |= is_spent;
        !self.is_cut_short
    }

    async fn apply(&mut self, step: Result<Option<Progress>, StepFailed>) {
        let noted = async {
            let mut progress = step?.unwrap_or_default();
            self.bus.note_doubtful(&self.job, &mut progress).await?;
            Ok::<_, StepFailed>(progress)
        };
        match noted.await {
            Ok(progress) => {
                progress.apply(&mut self.job, self.bus.ports.clock.now());
                self.job.version = 0;
                let phase = &self.job.last_phase;
                self.has_put_off_repairs |= phase.is_full() && !phase.has_turn();
            }
            Err(error) => {
                tracing::warn!(consumer = %self.consumer.id, %error, "cannot count all deliveries of a job");
                self.is_cut_short = true;
            }
        }
    }

    async fn step_while(&mut self, has_step: impl Fn(&Job) -> bool) {
        while !self.job.is_over() && has_step(&self.job) && self.may_go_on() {
            let due = self.job.last_phase.doubtful.iter().filter(|it| it.is_due);
            self.followed.extend(due.map(|it| it.story));
            let step = self.bus.next_delivery(&self.job, self.consumer).await;
            self.apply(step).await;
        }
    }

    /// Takes all steps of a replay. Returns its total and, unless it was cut short, the stories whose newest
    /// snapshots follow.
    pub(super) async fn replay(mut self) -> (DeliveryTotal, Option<BTreeSet<[u8; 16]>>) {
        self.step_while(|_| true).await;
        (self.total(), (!self.is_cut_short).then_some(self.followed))
    }

    /// Hands a redrive its next dead letters.
    pub(crate) async fn add_letters(&mut self, letters: Vec<DeadLetter>) {
        let free = letters.into_iter().filter(|letter| letter.taken_by.is_none());
        self.letters.extend(free);
        self.redrive_letters(MAX_REDELIVERIES).await;
    }

    /// Takes steps while so many letters are left.
    async fn redrive_letters(&mut self, least: usize) {
        while self.letters.len() >= least && self.may_go_on() {
            let letters = self.letters.drain(..self.letters.len().min(MAX_REDELIVERIES));
            let (job, letters) = (&self.job, Vec::from_iter(letters));
            let step = self.bus.deliver_letters(job, self.consumer, letters, None).await;
            self.apply(step).await;
            self.step_while(|job| job.last_phase.has_turn()).await;
        }
    }

    /// Ends a redrive, and returns its total. `has_all_letters` is false if the preview could not list them all.
    pub(crate) async fn end_redrive(mut self, has_all_letters: bool) -> DeliveryTotal {
        self.redrive_letters(1).await;
        self.apply(Ok(Some(Progress::end(JobState::Done)))).await;
        self.step_while(|_| true).await;
        self.is_cut_short |= !has_all_letters;
        self.total()
    }

    fn total(&self) -> DeliveryTotal {
        DeliveryTotal {
            messages: self.job.delivered(),
            exact: !self.is_cut_short && !self.has_put_off_repairs,
        }
    }
}
