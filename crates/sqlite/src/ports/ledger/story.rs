//! Rows of stories.

use bytes::Bytes;
use rusqlite::Row;
use storybus_core::domain::open_takedown::Unexamined;
use storybus_core::domain::record::{Story, Token};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::NewRecord;
use storybus_protocol::id::MessageId;
use storybus_som::story::StoryState;

use crate::error::{Damage, Failure};
use crate::rows::Rows;

#[derive(Debug, Clone)]
pub(crate) struct StoryRow {
    pub(crate) head: MessageId,
    pub(crate) version: Token,
    /// JSON.
    pub(crate) state: Bytes,
    /// `None` leaves the name as it is.
    pub(crate) story_id: Option<String>,
    /// Only for a row that is to be added.
    pub(crate) begun_at: Option<Millis>,
}

impl StoryRow {
    /// The new value of a row that exists.
    pub(super) fn of(head: MessageId, version: Token, state: Bytes) -> Self {
        Self {
            head,
            version,
            state,
            story_id: None,
            begun_at: None,
        }
    }

    pub(crate) fn find(rows: &impl Rows, key: (i64, [u8; 16])) -> Result<Option<Self>, Failure> {
        let sql = "SELECT head, version, state FROM story WHERE workspace = ?1 AND digest = ?2";
        rows.find(sql, key, Self::read)
    }

    pub(crate) fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let state: Vec<u8> = row.get(2)?;
        Ok(Self::of(
            MessageId::from_bytes(row.get(0)?),
            Token(row.get(1)?),
            state.into(),
        ))
    }

    pub(crate) fn decode(&self) -> Result<Story, Failure> {
        let damaged = |error| {
            let head = self.head;
            Failure::Damaged(Damage(format!(
                "the story whose last snapshot is {head} is damaged: {error}"
            )))
        };
        Ok(Story {
            state: serde_json::from_slice(&self.state).map_err(damaged)?,
            head: self.head,
            version: self.version,
        })
    }
}

/// A story's new state, as the writer needs it for RECORD.
pub(crate) struct EncodedMove {
    pub(crate) state: Bytes,
    pub(crate) opens_takedown: Option<Unexamined>,
}

impl EncodedMove {
    /// `None` unless the message is a snapshot.
    pub(crate) fn of(new: &NewRecord) -> Result<Option<Self>, Failure> {
        let state = new.story.as_ref().map(|moved| encode(&moved.state)).transpose()?;
        let opens_takedown = new.opens_takedown();
        Ok(state.map(|state| Self {
            state,
            opens_takedown,
        }))
    }
}

pub(crate) fn encode(state: &StoryState) -> Result<Bytes, Failure> {
    Ok(serde_json::to_vec(state)?.into())
}
