//! The rules of story order.

use storybus_json::{Number, Value};
use storybus_protocol::time::{Millis, Timestamp, ceil_millis};
use storybus_protocol::{Source, StoryType, Violation, rule};

use super::digests::Digests;
use super::snapshot::{ASSET, ID, Snapshot};
use super::state::{StoryState, end_of};
use crate::schema::quoted;

/// How many missing members a message names.
const NAMED: usize = 5;
/// How far `updated_at` may be ahead of the clock. Planning systems set times that are weeks ahead.
const YEAR: std::time::Duration = std::time::Duration::from_secs(365 * 86_400);

/// The result of comparing a snapshot with the story's last one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// Why it must not be accepted: all reasons, in a fixed order. Empty if it may be.
    pub refused: Vec<Violation>,
    /// What is odd and let pass.
    pub tolerated: Vec<Violation>,
    /// The story's state once the snapshot is accepted. Of no use if it is refused.
    pub next: StoryState,
}

impl StoryState {
    /// Judges a story's next snapshot at the time `now`. Without a `last` state, or after a reset, it is
    /// a first one. A time that is more than a year ahead is tolerated, and blocks no later snapshot.
    pub fn judge(last: Option<&Self>, payload: Value<'_>, correlation_id: &str, now: Millis) -> Judgement {
        let is_ahead = |state: &Self| {
            let time = state.updated_at.as_deref().and_then(ceil_millis);
            time.is_some_and(|time| Millis(time) > now.plus(YEAR))
        };
        let mut judgement = match last.filter(|last| !last.is_reset()) {
            Some(last) => last.next(payload, correlation_id),
            None => Judgement {
                refused: Vec::new(),
                tolerated: Vec::new(),
                next: Self {
                    epoch: last.map(|reset| next_epoch(reset.epoch, now)),
                    ..Self::first(payload, correlation_id)
                },
            },
        };
        // Earlier releases stored such a time without marking it.
        if !judgement.refused.is_empty() && last.is_some_and(is_ahead) {
            judgement
                .refused
                .retain(|found| found.rule != rule::UPDATED_AT_BACKWARDS);
        }
        if is_ahead(&judgement.next) {
            judgement.next.is_misdated = true;
            judgement.tolerated.push(future());
        }
        judgement
    }

    /// Whether a snapshot is an earlier version than this one: it has a lower number and no later time.
    pub fn follows(&self, payload: Value<'_>) -> bool {
        let snapshot = Snapshot(payload);
        let numbers =
            (self.sequence_number.as_deref().and_then(Number::parse)).zip(snapshot.sequence_number());
        let last_time = self.updated_at.as_deref().and_then(Timestamp::parse);
        let times = last_time.zip(snapshot.updated_at().and_then(Timestamp::parse));
        numbers.is_some_and(|(last, number)| number < last) && times.is_some_and(|(last, time)| time <= last)
    }

    /// Whether this one [follows](Self::follows) a snapshot that is neither the first to end the story,
    /// nor a kill or a spike of an archived one.
    pub fn replaces(&self, payload: Value<'_>) -> bool {
        let is_new_ending = match (self.end, end_of(Snapshot(payload))) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(last), Some(end)) => end.is_takedown() && !last.is_takedown(),
        };
        self.follows(payload) && !is_new_ending
    }

    /// Judges a snapshot against the last accepted one, by all rules at once.
    ///
    /// - Sequence numbers compare as exact decimals of any size, times as instants to their last digit, correlation
    ///   ids regardless of letter case.
    /// - `lifecycle` is no missing member: the schema ties it to the story type. Every other member is one, also one
    ///   that only a later minor version of SOM knows.
    /// - An `asset_id` that stands more than once in a snapshot has all its types, and has changed when the sets of
    ///   types differ. An assertion that stands more than once is decided when none of its entries is PENDING.
    /// - Assets and reviews compare with the last snapshot alone: what an earlier one had is forgotten.
    pub fn next(&self, payload: Value<'_>, correlation_id: &str) -> Judgement {
        let snapshot = Snapshot(payload);
        let next = self.after(snapshot);
        let (mut refused, mut tolerated) = (Vec::new(), Vec::new());

        let last_number = self.sequence_number.as_deref().and_then(Number::parse);
        if let (Some(last), Some(number)) = (last_number, snapshot.sequence_number()) {
            if number <= last {
                refused.push(not_increasing(last));
            } else if !number.is_successor_of(last) {
                tolerated.push(gap(last));
            }
        }
        let last_time = self.updated_at.as_deref().and_then(Timestamp::parse);
        let time = snapshot.updated_at().and_then(Timestamp::parse);
        if let (Some(last), Some(time)) = (last_time, time)
            && time < last
            && !self.is_misdated
        {
            refused.push(backwards());
        }
        refused.extend(members_missing(&self.members, &next.members));
        let (dropped, changed) = compare_assets(&self.assets, &next.assets);
        if dropped > 0 {
            refused.push(assets_dropped(dropped));
        }
        if changed > 0 {
            refused.push(type_changed(changed));
        }
        if let (Some(end), None) = (self.end, next.end) {
            refused.push(left_terminal(end));
        }

        if !self.correlation_id.eq_ignore_ascii_case(correlation_id) {
            tolerated.push(correlation_id_changed());
        }
        let pending = snapshot.reviews().pending;
        let regressed = pending
            .as_slice()
            .iter()
            .filter(|id| contains(&self.decided, id))
            .count();
        if regressed > 0 {
            tolerated.push(review_regressed(regressed));
        }
        Judgement {
            refused,
            tolerated,
            next,
        }
    }
}

/// A time, not a count: after the restore of a backup, a count would repeat epochs that consumers have seen.
fn next_epoch(last: Option<u64>, now: Millis) -> u64 {
    let after_last = last.unwrap_or_default().saturating_add(1);
    after_last.max(now.0.try_into().unwrap_or_default())
}

fn contains(digests: &Digests<ID>, id: &[u8; ID]) -> bool {
    digests.as_slice().binary_search(id).is_ok()
}

/// How many asset ids of the last snapshot are gone, and how many have other types.
fn compare_assets(last: &Digests<ASSET>, next: &Digests<ASSET>) -> (usize, usize) {
    let same_asset = |a: &[u8; ASSET], b: &[u8; ASSET]| a.first_chunk::<ID>() == b.first_chunk::<ID>();
    let (mut dropped, mut changed) = (0, 0);
    // Sorted by id, so that the entries of an asset stand together.
    let mut candidates = next.as_slice().chunk_by(same_asset).peekable();
    for entries in last.as_slice().chunk_by(same_asset) {
        let id = entries.first().and_then(|entry| entry.first_chunk::<ID>());
        let id_of = |entries: &[[u8; ASSET]]| {
            entries
                .first()
                .and_then(|entry| entry.first_chunk::<ID>().copied())
        };
        while candidates
            .next_if(|candidate| id_of(candidate).as_ref() < id)
            .is_some()
        {}
        match candidates.next_if(|candidate| id_of(candidate).as_ref() == id) {
            None => dropped += 1,
            Some(candidate) if candidate != entries => changed += 1,
            Some(_) => {}
        }
    }
    (dropped, changed)
}

fn violation(rule: &'static str, path: &str, message: String) -> Violation {
    Violation::new(Source::Sequence, rule, message).at(path)
}

fn not_increasing(last: Number<'_>) -> Violation {
    let message = format!(
        "the story's last snapshot has number {}; a newer version needs a greater number, and a retry needs the original bytes and message_id",
        quoted(last.text())
    );
    violation(
        rule::SEQUENCE_NUMBER_NOT_INCREASING,
        "/payload/sequence_number",
        message,
    )
}

fn gap(last: Number<'_>) -> Violation {
    let message = format!(
        "the story's last snapshot has number {}: one in between may be missing",
        quoted(last.text())
    );
    violation(rule::SEQUENCE_NUMBER_GAP, "/payload/sequence_number", message)
}

fn backwards() -> Violation {
    let message = "earlier than the updated_at of the story's last snapshot; drop this snapshot if it is outdated, or else correct the time";
    violation(
        rule::UPDATED_AT_BACKWARDS,
        "/payload/updated_at",
        message.to_owned(),
    )
}

fn future() -> Violation {
    let message = "more than a year ahead; the next snapshot is not compared with this time";
    violation(rule::UPDATED_AT_FUTURE, "/payload/updated_at", message.to_owned())
}

/// Both sorted.
fn members_missing(last: &[String], next: &[String]) -> Option<Violation> {
    let missing: Vec<&String> = last
        .iter()
        .filter(|name| next.binary_search(name).is_err())
        .collect();
    if missing.is_empty() {
        return None;
    }
    let mut message = String::from("a snapshot must repeat every member of the previous one. Missing: ");
    for (index, name) in missing.iter().take(NAMED).enumerate() {
        if index > 0 {
            message.push_str(", ");
        }
        message.push_str(&quoted(name));
    }
    if missing.len() > NAMED {
        message.push_str(&format!(" and {} more", missing.len() - NAMED));
    }
    Some(violation(rule::SNAPSHOT_MEMBERS_MISSING, "/payload", message))
}

fn assets_dropped(count: usize) -> Violation {
    let message = match count {
        1 => "1 asset of the previous snapshot is missing; keep it, with the status `INVALIDATED`".to_owned(),
        _ => format!(
            "{count} assets of the previous snapshot are missing; keep them, with the status `INVALIDATED`"
        ),
    };
    violation(rule::SNAPSHOT_ASSETS_DROPPED, "/payload/assets", message)
}

fn type_changed(count: usize) -> Violation {
    let message = format!(
        "the asset_type has changed for {count} of the assets; keep the old type, and add the new asset under a new id"
    );
    violation(rule::ASSET_TYPE_CHANGED, "/payload/assets", message)
}

fn left_terminal(end: StoryType) -> Violation {
    let message = format!(
        "the story is {}, and does not come back; begin another story",
        end.name()
    );
    violation(rule::STORY_TYPE_LEFT_TERMINAL, "/payload/story_type", message)
}

fn correlation_id_changed() -> Violation {
    let message = "not the story's first correlation id: messages with different correlation ids can arrive in any order";
    violation(
        rule::CORRELATION_ID_CHANGED,
        "/correlation_id",
        message.to_owned(),
    )
}

fn review_regressed(count: usize) -> Violation {
    let message = format!("assertions whose review was decided and is pending again: {count}");
    violation(rule::ASSERTION_REVIEW_REGRESSED, "/payload/assertions", message)
}
