//! Saves a story in one call: from its present state to its next snapshot in the outbox.
//!
//! ```no_run
//! use serde_json::json;
//! use sqlx::{Connection, SqliteConnection};
//! use storybus_sender::{StoryOutbox, Target};
//!
//! # async fn run(mut database: SqliteConnection) -> Result<(), Box<dyn std::error::Error>> {
//! let system = json!({"system_id": "demo-ncs", "system_type": "ncs"});
//! let stories = StoryOutbox::new(Target::new("bus")?, system);
//! stories.create_table(&mut database).await?;
//!
//! let mut transaction = database.begin_with("BEGIN IMMEDIATE").await?;
//! // Write your own rows here.
//! let state = json!({"story_id": "ferry", "slug": "FERRY", "headline": "Strike", "story_type": "PLANNED"});
//! stories.save(&mut *transaction, &state).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```

mod error;
mod rows;
mod state;

use serde::Serialize;
use serde_json::Value;
use storybus_protocol::rule;

pub use error::SaveError;
pub use state::{SaveOptions, snapshot_from_state};

use crate::envelope::{Built, Draft};
use crate::message::Target;
use crate::outbox::{Conn, State, enqueue};
use crate::ports::{SystemClock, SystemRandom};
use rows::{LOCK_ROW, SaveOutcome, StoryRows};
use state::{HIGHEST_NUMBER, ParsedSnapshot, SNAPSHOT_TYPE, StoryState};

/// What has become of a story's last save.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SaveStatus {
    /// The state of its message in the outbox.
    pub state: State,
    /// Its envelope.
    pub snapshot: Vec<u8>,
    /// Why it is not delivered: the id of a rule.
    pub rule: Option<String>,
    /// The same as a text for people.
    pub detail: Option<String>,
}

/// Turns a story's present state into its next snapshot, in the program's own transaction.
///
/// Each `conn` is a connection or a transaction (`&mut *tx`), as for [`enqueue`]. Only
/// [`create_table`](Self::create_table) and [`status`](Self::status) work outside of a transaction.
#[derive(Debug, Clone)]
pub struct StoryOutbox {
    target: Target,
    system: Value,
}

impl StoryOutbox {
    /// `system` is the `originating_system` of each message, with `system_id` and `system_type`.
    #[must_use]
    pub fn new(target: Target, system: Value) -> Self {
        Self { target, system }
    }

    /// Creates the table if it is missing.
    pub async fn create_table<'c>(&self, conn: impl Into<Conn<'c>>) -> Result<(), SaveError> {
        rows::create_table(conn.into()).await
    }

    /// Enqueues the story's next snapshot and returns it, or `None` if nothing has changed.
    ///
    /// `state` is the payload of a `story.context` without `sequence_number` and `updated_at`.
    pub async fn save<'c>(
        &self,
        conn: impl Into<Conn<'c>>,
        state: &(impl Serialize + ?Sized),
    ) -> Result<Option<Built>, SaveError> {
        self.save_with(conn, state, SaveOptions::default()).await
    }

    /// Like [`save`](Self::save), with a cause, or with the topic or the correlation id of a new story.
    pub async fn save_with<'c>(
        &self,
        conn: impl Into<Conn<'c>>,
        state: &(impl Serialize + ?Sized),
        mut options: SaveOptions,
    ) -> Result<Option<Built>, SaveError> {
        let state = StoryState::from_serializable(state)?;
        let mut conn = conn.into();
        let mut rows = StoryRows::new(conn.reborrow(), &self.target, state.story_id());
        rows.lock().await?;
        let mut base = rows.last().await?;
        let refused = base.take_if(|last| last.outcome == SaveOutcome::Known(State::Refused));
        if let Some(refused) = &refused {
            base = rows.last_unrefused().await?;
            // Events may have joined a story whose first snapshot was refused.
            options.correlation_id = Some(refused.snapshot.correlation_id.clone());
        }
        let last = base.as_ref().map(|base| &base.snapshot);
        let next = state.into_snapshot(last, &self.system, &options, &SystemClock, &SystemRandom)?;
        let last_number = last.map(ParsedSnapshot::number).transpose()?;
        if refused.is_some() {
            rows.delete(last_number.map_or(0, |it| it + 1)..=HIGHEST_NUMBER)
                .await?;
        }
        let last_number = last_number.unwrap_or_default();
        if let Some(base) = &base
            && base.outcome != SaveOutcome::InDoubt
            && base.snapshot.has_state_of(&next)?
        {
            return Ok(None);
        }
        let is_delivered = base.is_some_and(|base| base.outcome == SaveOutcome::Known(State::Delivered));
        let first_kept = if is_delivered { last_number } else { 0 };
        let message = next.clone().into_message(self.target.clone())?;
        rows.insert(last_number + 1, message.key.as_str(), &next.bytes, first_kept)
            .await?;
        enqueue(rows.conn, &message).await?;
        Ok(Some(next))
    }

    /// Enqueues an event that consumers get in order with the story's snapshots. It gives the draft its
    /// system and its correlation id.
    pub async fn enqueue_event<'c>(
        &self,
        conn: impl Into<Conn<'c>>,
        story_id: &str,
        event: Draft,
    ) -> Result<Built, SaveError> {
        if event.message_type() == SNAPSHOT_TYPE {
            return Err(error::invalid(
                "a story.context is no event: save the story's state",
            ));
        }
        let mut conn = conn.into();
        let mut rows = StoryRows::new(conn.reborrow(), &self.target, story_id);
        rows.lock().await?;
        let last = rows.last().await?.ok_or_else(|| SaveError::Conflict {
            rule: rule::STORY_NOT_FOUND,
            text: "the story is unknown, so an event cannot join it: save or adopt it first".to_owned(),
        })?;
        let built = event
            .originating_system(&self.system)
            .correlation_id(last.snapshot.correlation_id)
            .build(&SystemClock, &SystemRandom)?;
        enqueue(rows.conn, &built.clone().into_message(self.target.clone())?).await?;
        Ok(built)
    }

    /// What has become of the story's last save. `None` for an unknown story.
    pub async fn status<'c>(
        &self,
        conn: impl Into<Conn<'c>>,
        story_id: &str,
    ) -> Result<Option<SaveStatus>, SaveError> {
        let mut conn = conn.into();
        // Otherwise the query would commit a transaction that the caller has begun by a statement.
        #[cfg(feature = "postgres")]
        if let Some(mut own) = conn.begin_if_outside().await? {
            let status = self.read_status(Conn::from(&mut *own), story_id).await;
            own.rollback().await?;
            return status;
        }
        self.read_status(conn.reborrow(), story_id).await
    }

    /// Continues a story from the envelope of the bus's last snapshot. False if the table is as far
    /// already.
    pub async fn adopt<'c>(&self, conn: impl Into<Conn<'c>>, envelope: &[u8]) -> Result<bool, SaveError> {
        let snapshot = ParsedSnapshot::parse(envelope)?;
        let number = snapshot.number()?;
        let mut conn = conn.into();
        let mut rows = StoryRows::new(conn.reborrow(), &self.target, snapshot.story_id());
        rows.lock().await?;
        if let Some(base) = rows.last_unrefused().await?
            && base.snapshot.number()? >= number
        {
            return Ok(false);
        }
        rows.delete(0..=HIGHEST_NUMBER).await?;
        rows.insert(number, &snapshot.message_id.to_string(), envelope, 0)
            .await?;
        Ok(true)
    }

    /// Makes the story's next save a first one. False for an unknown story.
    pub async fn forget<'c>(&self, conn: impl Into<Conn<'c>>, story_id: &str) -> Result<bool, SaveError> {
        let mut conn = conn.into();
        let mut rows = StoryRows::new(conn.reborrow(), &self.target, story_id);
        rows.lock().await?;
        let is_known = rows.last().await?.is_some();
        rows.delete(LOCK_ROW..=HIGHEST_NUMBER).await?;
        Ok(is_known)
    }

    async fn read_status(&self, conn: Conn<'_>, story_id: &str) -> Result<Option<SaveStatus>, SaveError> {
        let Some(last) = StoryRows::new(conn, &self.target, story_id).last().await? else {
            return Ok(None);
        };
        let state = match last.outcome {
            SaveOutcome::Known(state) => state,
            SaveOutcome::InDoubt => State::Refused,
        };
        Ok(Some(SaveStatus {
            state,
            snapshot: last.envelope,
            rule: last.rule.filter(|_| state != State::Delivered),
            detail: last.detail.filter(|_| state != State::Delivered),
        }))
    }
}
