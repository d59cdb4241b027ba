//! One transaction of a worker: it settles the saves whose messages have results, and then builds the next ones.
//!
//! A save, its story and its message change together. So after a crash at any point, or next to a second relay,
//! each save is either new and has no message, or has exactly one.

use std::collections::HashMap;

use storybus_protocol::time::Millis;

use super::decide::{BuildStep, BusSnapshot, SettleStep, build, settle};
use super::save::{SaveReason, SaveRow};
use super::tables::{LoadedSave, SaveTables, SaveUpdate, UNSETTLED};
use super::{INVALID_ROW, SaveStep};
use crate::message::{Message, Target};
use crate::outbox::extension::{Arg, Session, Sql};
use crate::outbox::lock::{self, Lock};
use crate::outbox::{EnqueueError, OutboxError, SaveResult, SaveState, Trouble, enqueue_each};
use crate::ports::Random;

/// A save's id and its number of refusals. A snapshot that was read for it counts only while both are the same.
pub(super) type ReadKey = (i64, i64);

pub(super) struct TransactionRequest<'a> {
    pub(super) target: &'a Target,
    /// Selects the database's generation.
    pub(super) generation: &'a Sql,
    pub(super) clock_offset: i64,
    /// The build goes through the stories in the order of their ids, and begins with this one.
    pub(super) first_story: &'a str,
    pub(super) snapshots: HashMap<ReadKey, BusSnapshot>,
    pub(super) random: &'a dyn Random,
}

#[derive(Default)]
pub(super) struct TransactionOutcome {
    pub(super) step: SaveStep,
    /// The saves that need the bus's snapshot, with their stories.
    pub(super) reads: Vec<(ReadKey, String)>,
    /// The first story that the build has not reached.
    pub(super) next_story: Option<String>,
    /// Whether the build was left out, because too many saves are pending.
    pub(super) is_full: bool,
    /// Whether more results may wait.
    pub(super) has_more_results: bool,
    /// Whether a story is free for a save that the build has not seen.
    pub(super) has_freed_story: bool,
}

pub(super) async fn run(
    session: &mut Session,
    request: TransactionRequest<'_>,
) -> Result<TransactionOutcome, OutboxError> {
    let mut conn = session.conn();
    let target = [Arg::Text(request.target.as_str())];
    let statements = [(request.generation, &[][..]), (&*UNSETTLED, &target[..])];
    let (now, replies) = lock::begin_with(&mut conn, Lock::Saves, &statements).await?;
    let [generation, unsettled] = &replies[..] else {
        return Err(sqlx::Error::RowNotFound.into());
    };
    let mut transaction = SaveTransaction {
        tables: SaveTables {
            conn,
            target: request.target,
            generation: generation.rows.first().ok_or(sqlx::Error::RowNotFound)?.text(0)?,
        },
        now: Millis(now + request.clock_offset),
        outcome: TransactionOutcome::default(),
    };
    let (saves, has_more) = transaction.tables.load_unsettled(&unsettled.rows).await?;
    transaction.outcome.has_more_results = has_more;
    transaction.outcome.has_freed_story = !saves.is_empty() && !request.first_story.is_empty();
    transaction.settle(saves).await?;
    match transaction.tables.load_next(request.first_story).await? {
        Some((saves, next_story)) => {
            transaction.outcome.next_story = next_story;
            transaction
                .build(saves, request.snapshots, request.random)
                .await?;
        }
        None => transaction.outcome.is_full = true,
    }
    transaction.tables.conn.commit().await?;
    Ok(transaction.outcome)
}

struct SaveTransaction<'a> {
    tables: SaveTables<'a>,
    now: Millis,
    outcome: TransactionOutcome,
}

impl SaveTransaction<'_> {
    async fn settle(&mut self, saves: Vec<LoadedSave>) -> Result<(), OutboxError> {
        let (mut updates, mut stories, mut cured) = (Vec::new(), Vec::new(), Vec::new());
        for LoadedSave {
            mut save,
            mut story,
            message,
        } in saves
        {
            let (state, reason) = match settle(&save, message, &mut story) {
                SettleStep::Become(state, reason) => (state, reason),
                SettleStep::Rebuild { fault } => {
                    cured.extend(save.message_id.take());
                    // A refusal for the content needs no other snapshot.
                    save.refused_at = (fault == save.fault).then_some(self.now);
                    save.refusals += 1;
                    save.fault = fault;
                    (SaveState::New, None)
                }
            };
            if !save.is_event() {
                stories.push(self.tables.story_update(&save.story_id, story));
            }
            updates.push(self.update(save, state, reason));
        }
        self.outcome.step.settled = updates.len();
        self.tables.delete_messages(&cured).await?;
        self.tables.write(&updates, &stories).await
    }

    async fn build(
        &mut self,
        saves: Vec<LoadedSave>,
        mut snapshots: HashMap<ReadKey, BusSnapshot>,
        random: &dyn Random,
    ) -> Result<(), OutboxError> {
        let (mut updates, mut stories) = (Vec::new(), Vec::new());
        let (mut sending, mut messages) = (Vec::new(), Vec::new());
        for LoadedSave {
            mut save, mut story, ..
        } in saves
        {
            let key = (save.id, save.refusals);
            let on_bus = snapshots.remove(&key).unwrap_or(BusSnapshot::Unread);
            let (is_read, is_known) = (!matches!(on_bus, BusSnapshot::Unread), story.snapshot.is_some());
            let (story_id, is_event) = (save.story_id.clone(), save.is_event());
            // A first snapshot stores its story at once, so that a restore makes that stale too.
            let has_changed_story = match build(&save, &mut story, on_bus, self.now, random) {
                BuildStep::ReadBus => {
                    self.outcome.reads.push((key, story_id));
                    continue;
                }
                BuildStep::AwaitSnapshot => {
                    self.outcome.step.awaits_snapshot = true;
                    continue;
                }
                BuildStep::Finish(state, reason) => {
                    updates.push(self.update(save, state, reason));
                    state == SaveState::Unchanged
                }
                BuildStep::Enqueue { message, fault } => {
                    save.fault = fault;
                    match message.into_message(self.tables.target.clone()) {
                        Ok(message) => {
                            sending.push(save);
                            messages.push(message);
                        }
                        Err(error) => {
                            let reason = SaveReason::new(INVALID_ROW, error.to_string());
                            updates.push(self.update(save, SaveState::NotEnqueued, Some(reason)));
                        }
                    }
                    !is_known
                }
            };
            if !is_event && (has_changed_story || is_read) {
                stories.push(self.tables.story_update(&story_id, story));
            }
        }
        let reasons = self.enqueue(&sending, &messages).await?;
        for ((mut save, message), reason) in sending.into_iter().zip(messages).zip(reasons) {
            let state = if reason.is_some() {
                SaveState::NotEnqueued
            } else {
                save.message_id = Some(message.key.to_string());
                self.outcome.step.enqueued += 1;
                SaveState::Pending
            };
            updates.push(self.update(save, state, reason));
        }
        self.outcome.has_freed_story |= updates.iter().any(|it| it.result.state.is_final());
        self.tables.write(&updates, &stories).await
    }

    /// Returns for each message why it is not enqueued, if it is not.
    async fn enqueue(
        &mut self,
        saves: &[SaveRow],
        messages: &[Message],
    ) -> Result<Vec<Option<SaveReason>>, OutboxError> {
        let traces = Vec::from_iter(saves.iter().map(|save| save.trace.as_ref()));
        let results = match enqueue_each(&mut self.tables.conn, messages, &traces).await {
            Ok(results) => results,
            Err(EnqueueError::Outbox(error)) => return Err(error),
            Err(error) => return Err(OutboxError::Database(Trouble::new(error.to_string()))),
        };
        let reason = |error| match error {
            EnqueueError::KeyReused { .. } => SaveReason::new(
                INVALID_ROW,
                "an earlier event had this save_key: leave the column to its default",
            ),
            error => SaveReason::new(INVALID_ROW, error.to_string()),
        };
        Ok(results.into_iter().map(|it| it.err().map(reason)).collect())
    }

    fn update(&mut self, save: SaveRow, state: SaveState, reason: Option<SaveReason>) -> SaveUpdate {
        let (rule, detail) = reason.map(|it| (it.rule, it.detail)).unzip();
        let result = SaveResult {
            save_key: save.save_key,
            story_id: save.story_id,
            state,
            message_id: save.message_id,
            finished_at: state.is_final().then_some(self.now.0),
            rule,
            detail,
        };
        if state.is_final() || [state, save.state].contains(&SaveState::Parked) {
            self.outcome.step.results.push(result.clone());
        }
        SaveUpdate {
            id: save.id,
            result,
            refusals: save.refusals,
            refused_at: save.refused_at,
            fault: save.fault.filter(|_| !state.is_final()),
        }
    }
}
