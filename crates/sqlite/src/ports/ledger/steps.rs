//! The steps of the publish protocol, as decisions. Each reads all that it needs before its first change.

use storybus_core::domain::kill_notice::is_head_of_erased;
use storybus_core::domain::record::{Record, RecordKey, RecordState, StoryKey, Token};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::{
    GiveBack, Marking, NewClaim, NewRecord, Reading, Recorded, Removal, Supersession, Written,
};
use storybus_core::ports::topic::DEDUPLICATION;
use storybus_protocol::id::{MessageId, WorkspaceId};

use super::record::{REMOVED, RecordRow};
use super::story::{self, EncodedMove, StoryRow};
use crate::error::Failure;
use crate::write::log::change::{Change, Key, Opening};
use crate::write::writer::State;

/// A workspace without a number has no rows.
fn key(state: &State, workspace: &WorkspaceId, id: [u8; 16]) -> Key {
    (state.registry().number(workspace).unwrap_or_default(), id)
}

fn record_key(state: &State, of: &RecordKey) -> Key {
    key(state, &of.workspace, *of.message_id.as_bytes())
}

fn story_key(state: &State, of: &StoryKey) -> Key {
    key(state, &of.workspace, of.digest)
}

/// A record, removed or not.
fn any_record(state: &State, key: Key) -> Result<Option<RecordRow>, Failure> {
    match state.unapplied(|batch| batch.records.get(&key)) {
        Some(row) => Ok(row.clone()),
        None => RecordRow::find(state, key),
    }
}

pub(crate) fn live_record(state: &State, key: Key) -> Result<Option<RecordRow>, Failure> {
    Ok(any_record(state, key)?.filter(RecordRow::is_live))
}

fn find_story(state: &State, key: Key) -> Result<Option<StoryRow>, Failure> {
    match state.unapplied(|batch| batch.stories.get(&key)) {
        Some(row) => Ok(row
            .as_ref()
            .map(|row| StoryRow::of(row.head, row.version, row.state.clone()))),
        None => StoryRow::find(state, key),
    }
}

/// Whether a story is erased. Its head tells for nearly all, so the writer need not decode their states.
pub(crate) fn is_erased(state: &State, key: Key) -> Result<bool, Failure> {
    match find_story(state, key)? {
        Some(row) if is_head_of_erased(row.head) => Ok(row.decode()?.state.is_erased()),
        _ => Ok(false),
    }
}

/// The story, if it is still of that version.
fn story_of(state: &State, story: &StoryKey, version: Token) -> Result<Option<StoryRow>, Failure> {
    Ok(find_story(state, story_key(state, story))?.filter(|row| row.version == version))
}

pub(crate) fn put_record(state: &mut State, key: Key, row: RecordRow) {
    if row.record.state == RecordState::Recorded {
        let last = state.last_recorded();
        *last = row.record.recorded_at.max(*last);
    }
    state.change(Change::Record(key, Some(row)));
}

/// Changes a live record if `change` says `Some(true)`. `Some(false)` is done without a change, and `None` is lost.
fn update(
    state: &mut State,
    of: &RecordKey,
    change: impl FnOnce(&mut State, &mut RecordRow) -> Result<Option<bool>, Failure>,
) -> Result<Written, Failure> {
    let key = record_key(state, of);
    let Some(mut row) = live_record(state, key)? else {
        return Ok(Written::Lost);
    };
    let changed = change(state, &mut row)?;
    if changed == Some(true) {
        put_record(state, key, row);
    }
    Ok(changed.map_or(Written::Lost, |_| Written::Done))
}

/// A [`Reading`] whose story the caller decodes, so that the writer need not.
pub(super) fn read(
    state: &State,
    of: &RecordKey,
    story: Option<&StoryKey>,
) -> Result<(Reading, Option<StoryRow>), Failure> {
    let record = |id: MessageId| -> Result<Option<Record>, Failure> {
        Ok(live_record(state, key(state, &of.workspace, *id.as_bytes()))?.map(RecordRow::into_record))
    };
    let story = story
        .map(|story| find_story(state, story_key(state, story)))
        .transpose()?
        .flatten();
    let head = story
        .as_ref()
        .map(|story| story.head)
        .filter(|head| *head != of.message_id);
    let reading = Reading {
        record: record(of.message_id)?,
        story: None,
        head: head.map(record).transpose()?.flatten(),
    };
    Ok((reading, story))
}

/// RECORD, in a workspace of this number. If the conditions hold and the topic does not have the message, `publish` may
/// publish it and say when. `encoded` is the story's new state.
pub(crate) fn record(
    state: &mut State,
    workspace: i64,
    new: NewRecord,
    encoded: Option<EncodedMove>,
    publish: impl FnOnce(&mut State) -> Option<Millis>,
) -> Result<Recorded, Failure> {
    let (id, now) = (new.key.message_id, new.now);
    let key = (workspace, *id.as_bytes());
    let found = any_record(state, key)?;
    let topic_at = found.as_ref().and_then(|row| row.topic_at);
    if let Some(known) = found.filter(RecordRow::is_live) {
        return Ok(if known.record.attempt == new.record.attempt {
            Recorded::Done
        } else {
            Recorded::Known(known.into_record())
        });
    }
    if let Some((moved, encoded)) = new.story.zip(encoded) {
        let key = (workspace, moved.key.digest);
        let current = find_story(state, key)?;
        if current.as_ref().map(|row| row.version) != moved.read.map(|(version, _)| version) {
            return Ok(Recorded::StoryMoved);
        }
        if let Some(current) = current.as_ref().filter(|current| current.head != id)
            && now < state.last_recorded().plus(new.window)
            && let Some(head) = live_record(state, (workspace, *current.head.as_bytes()))?
            && head.record.in_flight(now, new.window)
        {
            return Ok(Recorded::StoryMoved);
        }
        let row = StoryRow {
            story_id: Some(moved.story_id),
            begun_at: current.is_none().then_some(now),
            ..StoryRow::of(id, moved.version, encoded.state)
        };
        state.change(Change::Story(key, Some(row)));
        if let Some(unexamined) = encoded.opens_takedown {
            let (version, unexamined) = (moved.version, unexamined.code().into());
            state.change(Change::Takedown(key, Opening { version, unexamined }));
        }
    }
    let topic_at = topic_at
        .filter(|at| state.now() < at.plus(DEDUPLICATION))
        .or_else(|| publish(state));
    let record = new.record;
    put_record(state, key, RecordRow { record, topic_at });
    Ok(Recorded::Done)
}

pub(super) fn claim(state: &mut State, claim: &NewClaim) -> Result<Written, Failure> {
    update(state, &claim.key, |state, row| {
        if row.record.attempt == claim.attempt {
            return Ok(Some(false));
        }
        if let Some((story, version)) = &claim.story
            && story_of(state, story, *version)?.is_none()
        {
            return Ok(None);
        }
        let is_held = row.is_held_by(claim.read);
        row.record.recorded_at = claim.now;
        row.record.attempt = claim.attempt;
        row.record.expires_at = claim.expires_at;
        Ok(is_held.then_some(true))
    })
}

pub(super) fn supersede(state: &mut State, supersession: &Supersession) -> Result<Written, Failure> {
    update(state, &supersession.key, |state, row| {
        let (story, version) = &supersession.story;
        match row.record.state {
            _ if row.record.attempt != supersession.read => Ok(None),
            RecordState::Superseded => Ok(Some(false)),
            RecordState::Published => Ok(None),
            RecordState::Recorded => Ok(story_of(state, story, *version)?.map(|mut renewed| {
                row.record.state = RecordState::Superseded;
                renewed.version = supersession.version;
                state.change(Change::Story(story_key(state, story), Some(renewed)));
                true
            })),
        }
    })
}

pub(super) fn remove(state: &mut State, removal: &Removal) -> Result<Written, Failure> {
    // the caller may have been paused since it looked at its clock
    let now = removal.now.max(state.now());
    update(state, &removal.key, |state, row| {
        if row.record.attempt != removal.attempt || !row.record.in_flight(now, removal.window) {
            return Ok(None);
        }
        if let Some(back) = &removal.story {
            if story_of(state, &back.key, back.version)?.is_none() {
                return Ok(None);
            }
            let was = match &back.story {
                Some(was) => Some(StoryRow::of(was.head, was.version, story::encode(&was.state)?)),
                None => None,
            };
            state.change(Change::Story(story_key(state, &back.key), was));
        }
        // If the topic ever took the message, the row stays, so that the topic goes on knowing it.
        row.record.expires_at = REMOVED;
        if row.topic_at.is_none() {
            state.change(Change::Record(record_key(state, &removal.key), None));
        }
        Ok(Some(row.topic_at.is_some()))
    })
}

pub(super) fn give_back(state: &mut State, give_back: &GiveBack) -> Result<Written, Failure> {
    update(state, &give_back.key, |_, row| {
        if row.record.attempt == give_back.new_attempt {
            return Ok(Some(false));
        }
        let is_held = row.is_held_by(give_back.attempt);
        row.record.recorded_at = give_back.recorded_at;
        row.record.attempt = give_back.new_attempt;
        Ok(is_held.then_some(true))
    })
}

pub(super) fn mark(state: &mut State, marking: &Marking) -> Result<Written, Failure> {
    update(state, &marking.key, |_, row| {
        row.record.state = RecordState::Published;
        row.record.published_at = Some(marking.published_at);
        row.record.expires_at = marking.expires_at;
        Ok((row.record.attempt == marking.attempt).then_some(true))
    })
}
