//! The rules for a save, as pure functions: [`build`] for a new one, and [`settle`] when its message has a result.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_protocol::time::Millis;
use storybus_protocol::{StoryType, rule};

use super::ids::{SnapshotIdRandom, event_id};
use super::merge::{merge, story_type};
use super::save::{SaveReason, SaveRow};
use super::story::{AcceptedSnapshot, KnownStory};
use super::{ENDED_LAST_SNAPSHOT, SUPERSEDED};
use crate::envelope::{Built, Draft};
use crate::outbox::{MEMORY, SaveState, State};
use crate::ports::{Clock, Random};
use crate::stories::state::{Members, StoryState};
use crate::stories::{SaveError, SaveOptions, snapshot_from_state, validate};

/// How often a save is built again because another system was quicker.
const MAX_REBUILDS: i64 = 3;
/// The same for a kill or a spike, which must also get past a busy writer.
const MAX_TAKEDOWN_REBUILDS: i64 = 20;
/// On AWS, a story's last snapshot can be this late.
const LONGEST_LAG: Duration = Duration::from_secs(8);
/// The refusals that a snapshot gets when the bus has another last one than the outbox.
const OVERTAKEN: [&str; 6] = [
    rule::SEQUENCE_NUMBER_NOT_INCREASING,
    rule::UPDATED_AT_BACKWARDS,
    rule::SNAPSHOT_MEMBERS_MISSING,
    rule::SNAPSHOT_ASSETS_DROPPED,
    rule::ASSET_TYPE_CHANGED,
    rule::STORY_TYPE_LEFT_TERMINAL,
];

/// What the relay has read of the bus's last snapshot, for one save.
pub(super) enum BusSnapshot {
    Unread,
    /// The bus has none, or does not show it to this producer.
    Missing,
    Found(Box<AcceptedSnapshot>),
}

/// What happens to a new save.
pub(super) enum BuildStep {
    /// It stays new until the bus's snapshot has been read.
    ReadBus,
    /// It stays new, because the bus does not show the snapshot yet that has overtaken it.
    AwaitSnapshot,
    /// With a fault, the message ends the last snapshot in place of the save's own state.
    Enqueue {
        message: Built,
        fault: Option<String>,
    },
    Finish(SaveState, Option<SaveReason>),
}

/// The time of a save's messages is that of its INSERT, however late the relay builds them.
struct SaveClock(Millis);

#[async_trait]
impl Clock for SaveClock {
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }

    fn since_epoch(&self) -> Duration {
        Millis::default().until(self.0)
    }

    async fn sleep(&self, _: Duration) {}
}

/// Decides on a story's next save. The caller stores `story` after [`BuildStep::Enqueue`] and [`BuildStep::Finish`].
pub(super) fn build(
    save: &SaveRow,
    story: &mut KnownStory,
    on_bus: BusSnapshot,
    now: Millis,
    random: &dyn Random,
) -> BuildStep {
    if save.is_event() {
        return build_event(save, story, on_bus, now).unwrap_or_else(not_enqueued);
    }
    let system = save.system().unwrap_or_default();
    let is_read = !matches!(on_bus, BusSnapshot::Unread);
    if story.is_stale && !is_read {
        return BuildStep::ReadBus;
    }
    let known_number = story.number();
    if let BusSnapshot::Found(snapshot) = on_bus {
        story.adopt(*snapshot, &system);
        story.read_at = Some(now);
    }
    let is_lagging = |at: Millis| (at..at.plus(LONGEST_LAG)).contains(&now);
    if story.is_stale && story.number() <= known_number && save.refused_at.is_some_and(is_lagging) {
        return BuildStep::AwaitSnapshot;
    }
    story.is_stale = false;
    let takedown = save.takedown();
    if let Some(last) = &story.snapshot {
        let is_first_takedown =
            takedown.is_some() && !story_type(&last.parsed.payload).is_some_and(StoryType::is_takedown);
        // Any other older save is from a transaction that has committed late.
        let may_be_restored = story.read_at.is_some_and(|at| save.created_at <= at) || is_old(save, now);
        if !is_first_takedown && may_be_restored && is_older(save, last, now) {
            return superseded();
        }
    }
    let reason = match (build_snapshot(save, story, random), takedown) {
        (Ok(step), _) => return step,
        (Err(reason), None) => return not_enqueued(reason),
        (Err(reason), Some(_)) => reason,
    };
    match story.snapshot.as_ref().zip(takedown) {
        None if !is_read => BuildStep::ReadBus,
        None => not_enqueued(reason),
        Some((last, takedown)) => match end_snapshot(save, last, takedown, random) {
            Ok(Some(message)) => BuildStep::Enqueue {
                message,
                fault: Some(reason.detail),
            },
            Ok(None) => BuildStep::Finish(SaveState::Unchanged, Some(ended_last_snapshot(&reason.detail))),
            Err(error) => not_enqueued(error.into()),
        },
    }
}

fn not_enqueued(reason: SaveReason) -> BuildStep {
    BuildStep::Finish(SaveState::NotEnqueued, Some(reason))
}

fn superseded() -> BuildStep {
    let reason = SaveReason::new(SUPERSEDED, "the bus has a later save of this system");
    BuildStep::Finish(SaveState::Superseded, Some(reason))
}

fn ended_last_snapshot(fault: &str) -> SaveReason {
    let detail =
        format!("the story has ended with its last valid snapshot, and not with this state: {fault}");
    SaveReason::new(ENDED_LAST_SNAPSHOT, detail)
}

/// Whether the outbox and the bus may both have forgotten that they have had this save.
fn is_old(save: &SaveRow, now: Millis) -> bool {
    save.created_at.plus(MEMORY) < now
}

/// Whether the save's own system has saved this snapshot later. A time in the future is a mistake, and proves nothing.
fn is_older(save: &SaveRow, last: &AcceptedSnapshot, now: Millis) -> bool {
    save.system().is_ok_and(|system| last.is_from(&system))
        && last
            .saved_at()
            .is_some_and(|at| save.created_at < at && at <= now)
}

fn build_snapshot(
    save: &SaveRow,
    story: &mut KnownStory,
    random: &dyn Random,
) -> Result<BuildStep, SaveReason> {
    let (StoryState(state), system) = (save.story_state()?, save.system()?);
    let last = story.snapshot.as_ref();
    let merged = last.map(|last| merge(&story.last_state, &state, &last.parsed.payload));
    let built = next_snapshot(save, last, merged.as_ref().unwrap_or(&state), &system, random)?;
    Ok(match built {
        Some(message) => BuildStep::Enqueue { message, fault: None },
        None => {
            story.last_state = state;
            BuildStep::Finish(SaveState::Unchanged, None)
        }
    })
}

fn end_snapshot(
    save: &SaveRow,
    last: &AcceptedSnapshot,
    takedown: StoryType,
    random: &dyn Random,
) -> Result<Option<Built>, SaveError> {
    let state = ended(last.parsed.payload.clone(), takedown);
    let build = |system: &Value| next_snapshot(save, Some(last), &state, system, random);
    // The fault may be in the row's system. The last snapshot's is the last resort, because it may be another producer's.
    let system = save.system().unwrap_or_default();
    build(&system)
        .or_else(|_| build(&json!({"system_id": system["system_id"], "system_type": "custom"})))
        .or_else(|_| build(&last.parsed.originating_system))
}

fn ended(mut state: Members, takedown: StoryType) -> Members {
    state.insert("story_type".to_owned(), takedown.name().into());
    state.remove("lifecycle");
    state
}

fn next_snapshot(
    save: &SaveRow,
    last: Option<&AcceptedSnapshot>,
    state: &Members,
    system: &Value,
    random: &dyn Random,
) -> Result<Option<Built>, SaveError> {
    let options = SaveOptions {
        topic: save.topic.clone(),
        ..SaveOptions::default()
    };
    let (last, clock) = (last.map(|it| it.envelope.as_bytes()), SaveClock(save.created_at));
    snapshot_from_state(last, state, system, &options, &clock, &SnapshotIdRandom(random))
}

/// An event adopts nothing: after a reset, the bus still shows the snapshot that the next save must not follow.
fn build_event(
    save: &SaveRow,
    story: &KnownStory,
    on_bus: BusSnapshot,
    now: Millis,
) -> Result<BuildStep, SaveReason> {
    let (payload, system) = (save.members()?, save.system()?);
    let last = match (&story.snapshot, &on_bus) {
        (Some(last), _) => last,
        (None, BusSnapshot::Found(last)) => last,
        (None, BusSnapshot::Unread) => return Ok(BuildStep::ReadBus),
        (None, BusSnapshot::Missing) => {
            let detail = "the story is unknown, so an event cannot join it: save its state first";
            return Err(SaveReason::new(rule::STORY_NOT_FOUND, detail));
        }
    };
    if is_old(save, now) && is_older(save, last, now) {
        return Ok(superseded());
    }
    let mut draft = Draft::new(&save.message_type)
        .message_id(event_id(&save.save_key))
        .correlation_id(&last.parsed.correlation_id)
        .originating_system(&system)
        .payload(&payload);
    if let Some(topic) = &save.topic {
        draft = draft.topic(topic);
    }
    // The draft has both of its ids, so it draws no random bytes.
    let built = draft.build(&SaveClock(save.created_at), &crate::ports::SystemRandom);
    let message = built.map_err(SaveError::from)?;
    validate(&message.bytes)?;
    Ok(BuildStep::Enqueue { message, fault: None })
}

/// A save's message in `sender_log`.
pub(super) struct SentMessage {
    pub(super) state: State,
    pub(super) status: Option<i64>,
    pub(super) reason: Option<SaveReason>,
    pub(super) envelope: Vec<u8>,
}

/// What happens to a pending or parked save.
pub(super) enum SettleStep {
    /// The message is deleted, and the save is new again. With a fault, the next message ends the last snapshot.
    Rebuild {
        fault: Option<String>,
    },
    Become(SaveState, Option<SaveReason>),
}

/// Decides on a save whose message has another state by now, or is gone. The caller stores `story` afterwards.
pub(super) fn settle(save: &SaveRow, message: Option<SentMessage>, story: &mut KnownStory) -> SettleStep {
    let Some(message) = message else {
        // It was purged, and may have been delivered.
        story.is_stale = true;
        return SettleStep::Rebuild {
            fault: save.fault.clone(),
        };
    };
    let state = match message.state {
        State::Pending => return SettleStep::Become(SaveState::Pending, None),
        State::Delivered => {
            if !save.is_event() {
                note_delivery(save, message.envelope, story);
            }
            return SettleStep::Become(
                SaveState::Delivered,
                save.fault.as_deref().map(ended_last_snapshot),
            );
        }
        // The relay parks a refused message if an earlier attempt had no answer.
        State::Parked => SaveState::Parked,
        State::Refused => SaveState::Refused,
    };
    if let Some(reason) = message.reason.as_ref().filter(|_| !save.is_event()) {
        let is_takedown = save.takedown().is_some();
        let max_rebuilds = if is_takedown {
            MAX_TAKEDOWN_REBUILDS
        } else {
            MAX_REBUILDS
        };
        if OVERTAKEN.contains(&reason.rule.as_str()) && save.refusals < max_rebuilds {
            story.is_stale = true;
            return SettleStep::Rebuild {
                fault: save.fault.clone(),
            };
        }
        // An operator's drop keeps the status of the last answer.
        let is_invalid = matches!(message.status, Some(400 | 413)) && !reason.rule.starts_with("operator.");
        if is_takedown && is_invalid && save.fault.is_none() {
            return SettleStep::Rebuild {
                fault: Some(format!(
                    "the bus has refused it with {}: {}",
                    reason.rule, reason.detail
                )),
            };
        }
    }
    // A dropped snapshot may have arrived.
    story.is_stale |= story.snapshot.is_some() && !save.is_event();
    SettleStep::Become(state, message.reason)
}

fn note_delivery(save: &SaveRow, envelope: Vec<u8>, story: &mut KnownStory) {
    story.snapshot = String::from_utf8(envelope).ok().and_then(AcceptedSnapshot::parse);
    if let Ok(StoryState(state)) = save.story_state() {
        story.last_state = state;
    } else if let Some(takedown) = save.takedown() {
        story.last_state = ended(std::mem::take(&mut story.last_state), takedown);
    }
}
