//! ERASURE of a story.
//!
//! The first step closes the story: the ledger keeps a tombstone in its place, and refuses its
//! messages. Then the consumers get [the kill](super::erasure_kill), before any message leaves their
//! queues. The push attempts go next, so that the engine also overwrites their bytes.
//!
//! Last, the engine erases the messages. An engine that [lags](crate::ports::Snapshots::lags)
//! does that twice: at once, and again when it has stored all that was on its way.

use std::time::Duration;

use storybus_protocol::id::MessageId;
use storybus_protocol::rights::EraseStory;
use storybus_som::story::StoryState;

use super::progress::{Progress, StepFailed, failed};
use crate::bus::Bus;
use crate::domain::job::{Erasure, ErasureStage, Job, JobState, Work};
use crate::domain::kill_notice::{PRODUCER, TOMBSTONE_HEAD, invented_correlation, kill_notice_id};
use crate::domain::record::{ContentHash, Record, RecordKey, RecordState, Story, StoryKey, story_digest};
use crate::domain::refusal::Refusal;
use crate::ops::rights::{Principal, WorkspaceHandle};
use crate::ops::story::story_key;
use crate::ports::StoreError;
use crate::ports::eraser::ErasureScope;
use crate::ports::ledger::{NewRecord, Recorded, Removal, StoryMove, Written};
use crate::ports::queue_control::Redelivered;

/// How long the first step reads the story's messages.
const SURVEY_TIME: Duration = Duration::from_secs(5);

impl Bus {
    /// One step. `None`: the turn is over.
    pub(super) async fn erase(
        &self,
        job: &Job,
        mut erasure: Erasure,
    ) -> Result<Option<Progress>, StepFailed> {
        let scope = ErasureScope {
            story: StoryKey {
                workspace: job.workspace.clone(),
                digest: story_digest(&erasure.story_id),
            },
            correlations: erasure.correlation_ids.clone(),
        };
        let mut progress = Progress::default();
        // A snapshot that was recorded before the tombstone may be published until its window ends.
        let quiet_from = erasure.closed_at.map(|at| at.plus(self.settings.window));
        match (quiet_from, erasure.stage.clone()) {
            (None, _) => self
                .begin_erasure(&scope.story, &mut erasure)
                .await
                .map_err(failed("begin_erasure"))?,
            _ if has_unpublished_kill(&erasure) => self
                .publish_and_route_kill(&scope.story, &mut erasure)
                .await
                .map_err(failed("publish_kill"))?,
            (_, ErasureStage::Notify) if erasure.recipients.is_empty() => {
                self.note_kill(&scope.story, &erasure)
                    .await
                    .map_err(failed("stories.replace"))?;
                erasure.stage = ErasureStage::PushAttempts(None);
            }
            (_, ErasureStage::Notify | ErasureStage::NotifyAgain) => {
                if self
                    .deliver_notices(job, &mut erasure)
                    .await
                    .map_err(failed("queue_control.redeliver"))?
                    == Redelivered::Overtaken
                {
                    return Ok(None);
                }
            }
            (_, ErasureStage::PushAttempts(after)) => {
                let next = self.erase_push_attempts(&scope, after.as_ref()).await;
                erasure.stage = match next.map_err(failed("erase_push_attempts"))? {
                    None => ErasureStage::Messages,
                    after => ErasureStage::PushAttempts(after),
                };
            }
            (Some(quiet_from), ErasureStage::Messages) => {
                if erasure.is_repeating
                    && erasure.after.is_none()
                    && !self.has_snapshots_until(job, quiet_from).await?
                {
                    return Ok(Some(progress));
                }
                let erased = self
                    .erase_messages(&scope, &mut erasure)
                    .await
                    .map_err(failed("eraser.erase"))?;
                (progress.scanned, progress.moved) = (erased, erased);
            }
        }
        let is_done = erasure.stage == ErasureStage::NotifyAgain
            && erasure.recipients.is_empty()
            && !has_unpublished_kill(&erasure);
        progress.end = is_done.then_some(JobState::Done);
        progress.work = Some(Work::Erasure(erasure));
        Ok(Some(progress))
    }

    /// Closes the story, and decides who gets which notice. The job saves that before it delivers.
    async fn begin_erasure(&self, key: &StoryKey, erasure: &mut Erasure) -> Result<(), StoreError> {
        if self.close_story(key, erasure).await? == Written::Lost {
            return Ok(());
        }
        let (now, mut survey) = (self.ports.clock.now(), self.survey_story(key, SURVEY_TIME).await?);
        survey.correlations.extend(&erasure.correlation_ids);
        erasure.correlation_ids = survey.correlations.iter().copied().collect();
        (erasure.closed_at, erasure.stage) = (Some(now), ErasureStage::Notify);
        erasure.may_be_overtaken = self.ports.capabilities.snapshots_lag
            || survey.correlations.len() > 1
            || self.has_delivering_job(key).await?;
        self.plan_kill(key, survey, erasure).await
    }

    /// Whether a replay or redrive is running, which may put an older snapshot behind the notice.
    async fn has_delivering_job(&self, key: &StoryKey) -> Result<bool, StoreError> {
        for id in self.ports.jobs.unfinished(Some(&key.workspace)).await? {
            if self
                .ports
                .jobs
                .get(&id)
                .await?
                .is_some_and(|job| job.consumer.is_some())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Erases the next messages, and returns their number.
    async fn erase_messages(&self, scope: &ErasureScope, erasure: &mut Erasure) -> Result<u64, StoreError> {
        erasure.may_be_overtaken = erasure.may_be_overtaken || self.has_delivering_job(&scope.story).await?;
        let part = self.ports.eraser.erase(scope, erasure.after.as_ref()).await?;
        if part.next.is_none() && (erasure.is_repeating || !self.ports.capabilities.snapshots_lag) {
            erasure.stage = ErasureStage::NotifyAgain;
            self.renew_lost_kill(&scope.story, erasure).await?;
            if erasure.may_be_overtaken {
                erasure.recipients.clone_from(&erasure.told);
            }
        }
        erasure.is_repeating |= part.next.is_none();
        erasure.after = part.next;
        Ok(part.messages)
    }

    /// Replaces a story by its tombstone. `Lost` if snapshots keep coming in between.
    async fn close_story(&self, key: &StoryKey, erasure: &Erasure) -> Result<Written, StoreError> {
        for _ in 0..super::MAX_ATTEMPTS {
            let found = self.ports.stories.get(key).await?.map(|named| named.story);
            let Some(read) = found else {
                return self.close_unknown_story(key, erasure).await;
            };
            if read.state.is_erased() {
                return Ok(Written::Done);
            }
            let tombstone = Story {
                state: read.state.erased(),
                head: MessageId::from_bytes(TOMBSTONE_HEAD),
                version: self.fresh_token(),
            };
            if self
                .ports
                .stories
                .replace(key, read.version, &tombstone, None)
                .await?
                == Written::Done
            {
                return Ok(Written::Done);
            }
        }
        Ok(Written::Lost)
    }

    /// Adds the tombstone of a story that has had no snapshot, or that a restore has lost. Only RECORD adds a story,
    /// so this records a message that does not exist, and removes that record again.
    async fn close_unknown_story(&self, key: &StoryKey, erasure: &Erasure) -> Result<Written, StoreError> {
        let workspace = self.ports.workspaces.get(&key.workspace).await?;
        let (Some(workspace), Ok(producer)) = (workspace, PRODUCER.parse()) else {
            return Ok(Written::Done);
        };
        let mut state = StoryState::default().erased();
        // Consumers may have snapshots that the restore has lost. The kill outranks those by its epoch.
        if workspace.open_restore().is_some() {
            let unknown = || invented_correlation(self.random_uuid());
            let correlation = erasure.correlation_ids.first().copied().unwrap_or_else(unknown);
            state = StoryState::erased_after_loss(correlation.to_string());
        }
        let (now, attempt, window) = (self.ports.clock.now(), self.fresh_token(), self.settings.window);
        let new = NewRecord {
            key: RecordKey {
                workspace: workspace.id,
                message_id: kill_notice_id(self.random_uuid()),
            },
            record: Record {
                content_hash: ContentHash([0; 32]),
                state: RecordState::Recorded,
                recorded_at: now,
                first_recorded_at: None,
                attempt,
                story: Some(key.digest),
                producer,
                published_at: None,
                expires_at: now.plus(window),
            },
            story: Some(StoryMove {
                key: key.clone(),
                story_id: erasure.story_id.clone(),
                read: None,
                state,
                version: attempt,
            }),
            now,
            window,
        };
        if self.ports.ledger.record(&new).await? != Recorded::Done {
            return Ok(Written::Lost);
        }
        let removal = Removal {
            key: new.key,
            attempt,
            story: None,
            now,
            window,
        };
        self.ports.ledger.remove(&removal).await.map(|_| Written::Done)
    }
}

fn has_unpublished_kill(erasure: &Erasure) -> bool {
    erasure.notice.is_some() && !erasure.is_published
}

impl WorkspaceHandle<EraseStory> {
    /// Begins the erasure of a story. A story can be erased again, to catch messages that came later. While a restore
    /// is open, the bus need not know the story.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`, `429 rate.exceeded` when too many jobs are unfinished.
    pub async fn erasure_start(&self, story_id: &str) -> Result<Job, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let workspace = &self.workspace;
        let key = story_key(workspace, story_id);
        let survey = bus.survey_erasable_story(workspace, &key, Duration::ZERO).await?;
        let work = Work::Erasure(Erasure {
            story_id: story_id.to_owned(),
            correlation_ids: survey.correlations.into_iter().collect(),
            ..Erasure::default()
        });
        let (details, now) = (serde_json::json!({"story_id": story_id}), bus.ports.clock.now());
        bus.job_start(actor, (key.workspace, None), work, None, details, now)
            .await
    }
}
