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
#[cfg(all(feature = "relay", feature = "validate"))]
pub mod saves;
mod state;
mod status;
#[cfg(feature = "validate")]
mod validate;

use serde::Serialize;
use serde_json::Value;
use storybus_protocol::rule;

pub use error::SaveError;
#[cfg(feature = "relay")]
pub(crate) use state::watched_entries;
pub use state::{SaveOptions, snapshot_from_state};
pub use status::{ProblemKind, SaveStatus, StoryProblem};
#[cfg(feature = "validate")]
pub use validate::validate;

use crate::envelope::{Built, Draft};
use crate::message::Target;
use crate::outbox::{Conn, State, enqueue};
use crate::ports::{SystemClock, SystemRandom};
use rows::{EVENT_ROW, SaveOutcome, SavedSnapshot, SnapshotOrigin, StoryRows};
use state::{
    HIGHEST_NUMBER, ParsedSnapshot, SNAPSHOT_TYPE, StoryState, Validator, is_illegal_in_attribute, quoted,
};

#[cfg(feature = "validate")]
const DEFAULT_VALIDATOR: Option<Validator> = Some(validate);
#[cfg(not(feature = "validate"))]
const DEFAULT_VALIDATOR: Option<Validator> = None;

/// Turns a story's present state into its next snapshot, in the program's own transaction.
///
/// Each `conn` is a connection or a transaction (`&mut *tx`), as for [`enqueue`]. Only
/// [`create_table`](Self::create_table), [`status`](Self::status) and [`problems`](Self::problems) work
/// outside of a transaction.
#[derive(Debug, Clone)]
pub struct StoryOutbox {
    target: Target,
    system: Value,
    validator: Option<Validator>,
}

impl StoryOutbox {
    /// `system` is the `originating_system` of each message, with `system_id` and `system_type`.
    ///
    /// With the default feature `validate`, it refuses a snapshot or an event that a bus would refuse.
    #[must_use]
    pub fn new(target: Target, system: Value) -> Self {
        Self {
            target,
            system,
            validator: DEFAULT_VALIDATOR,
        }
    }

    /// Enqueues snapshots and events that a bus may refuse.
    #[must_use]
    pub fn without_validation(mut self) -> Self {
        self.validator = None;
        self
    }

    /// Checks each snapshot and event with [`validate()`] before it is enqueued, as it does by default.
    #[cfg(feature = "validate")]
    #[must_use]
    pub fn with_validation(mut self) -> Self {
        self.validator = Some(validate);
        self
    }

    /// Creates the table if it is missing.
    pub async fn create_table<'c>(&self, conn: impl Into<Conn<'c>>) -> Result<(), SaveError> {
        rows::create_table(conn.into()).await
    }

    /// Enqueues the story's next snapshot and returns it, or `None` if nothing has changed. After a
    /// refusal it always enqueues one.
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
        let needs_successor = base.as_ref().is_some_and(SavedSnapshot::needs_successor);
        let refused = base.take_if(|last| last.outcome == SaveOutcome::Known(State::Refused));
        if let Some(refused) = &refused {
            base = rows.last_unrefused().await?;
            // Events may have joined a story whose first snapshot was refused.
            options.correlation_id = Some(refused.snapshot.correlation_id.clone());
            let topic = &refused.snapshot.topic;
            if options.topic.is_none() && !topic.contains(is_illegal_in_attribute) {
                options.topic = Some(topic.clone());
            }
        }
        let adopted = base.as_ref().filter(|base| base.origin != SnapshotOrigin::Saved);
        let removed = adopted
            .map(|base| state.removed_from(&base.snapshot))
            .unwrap_or_default();
        let last = base.as_ref().map(|base| &base.snapshot);
        let next = state.into_snapshot(
            last,
            &self.system,
            &options,
            self.validator,
            &SystemClock,
            &SystemRandom,
        )?;
        let last_number = last.map(ParsedSnapshot::number).transpose()?;
        if refused.is_some() {
            rows.delete(last_number.map_or(0, |it| it + 1)..=HIGHEST_NUMBER)
                .await?;
        }
        let last_number = last_number.unwrap_or_default();
        if let Some(base) = &base
            && !needs_successor
            && base.snapshot.has_state_of(&next)?
        {
            return Ok(None);
        }
        let is_delivered = base
            .as_ref()
            .is_some_and(|base| base.outcome == SaveOutcome::Known(State::Delivered));
        let first_kept = if is_delivered { last_number } else { 0 };
        let message = next.clone().into_message(self.target.clone())?;
        rows.insert(last_number + 1, message.key.as_str(), &next.bytes, first_kept)
            .await?;
        enqueue(rows.conn, &message).await?;
        if let Some(last) = last
            && !removed.is_empty()
        {
            tracing::warn!(
                "the save removes {} from the adopted story {}: a save replaces the whole story, so merge the \
                 other system's parts into your state",
                removed.join(", "),
                quoted(last.story_id())
            );
        }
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
        if let Some(validate) = self.validator {
            validate(&built.bytes)?;
        }
        let message = built.clone().into_message(self.target.clone())?;
        enqueue(rows.conn.reborrow(), &message).await?;
        rows.note_event(message.key.as_str()).await?;
        Ok(built)
    }

    /// What has become of the story's last save. `None` for an unknown story.
    pub async fn status<'c>(
        &self,
        conn: impl Into<Conn<'c>>,
        story_id: &str,
    ) -> Result<Option<SaveStatus>, SaveError> {
        status::status(conn.into(), &self.target, story_id).await
    }

    /// Lists each story's last save and last event, if it is refused, is parked, or waits for a parked
    /// message.
    pub async fn problems<'c>(&self, conn: impl Into<Conn<'c>>) -> Result<Vec<StoryProblem>, SaveError> {
        status::problems(conn.into(), &self.target).await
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
        let origin = match rows.last().await? {
            Some(last) if last.outcome != SaveOutcome::Known(State::Delivered) || last.needs_successor() => {
                SnapshotOrigin::AdoptedOverUndelivered
            }
            _ => SnapshotOrigin::Adopted,
        };
        rows.delete(0..=HIGHEST_NUMBER).await?;
        rows.insert_adopted(&snapshot, envelope, origin).await?;
        Ok(true)
    }

    /// Makes the story's next save a first one. False for an unknown story.
    pub async fn forget<'c>(&self, conn: impl Into<Conn<'c>>, story_id: &str) -> Result<bool, SaveError> {
        let mut conn = conn.into();
        let mut rows = StoryRows::new(conn.reborrow(), &self.target, story_id);
        rows.lock().await?;
        let is_known = rows.last().await?.is_some();
        rows.delete(EVENT_ROW..=HIGHEST_NUMBER).await?;
        Ok(is_known)
    }
}
