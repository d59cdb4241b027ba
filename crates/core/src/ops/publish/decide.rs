//! The publish protocol as a pure function: from what the ledger knows to the next step.
//!
//! The record decides first and alone; then contention; then the order of the story. Nothing here reads a clock or a
//! store, so the model checker and the explorations walk the same code.

use std::cmp::Ordering;
use std::time::Duration;

use storybus_protocol::id::MessageId;
use storybus_protocol::{Source, Violation, rule};
use storybus_som::story::StoryState;

use super::check::Message;
use crate::domain::record::{Record, RecordState, StoryKey, Token};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::story::erased;
use crate::ports::ledger::Reading;

const STORY_ID: &str = "/payload/story_id";

/// What to do next with a message.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one, and a box would cost each publish an allocation"
)]
pub(super) enum Step {
    /// It was published: `200`.
    Duplicate,
    /// An event of an erased story: `202`, and nothing is recorded or published.
    Discard,
    /// Refused; nothing is recorded.
    Refuse(Refusal),
    /// An attempt at it, or at a newer snapshot that may still fail, holds its claim until this time at most.
    InFlight(Millis),
    /// Another snapshot of its story is on its way: wait a little and read again.
    Contended,
    /// A left-over that a newer snapshot has overtaken: give it up for good.
    Supersede { read: Token, story: (StoryKey, Token) },
    /// A left-over past its window: take it over, and publish it unless the archive has it.
    Claim(Takeover),
    /// Unknown: record it and publish it.
    Record {
        story: Option<Move>,
        tolerated: Vec<Violation>,
    },
}

/// What a retry has read of the record that it takes over.
#[derive(Debug)]
pub(super) struct Takeover {
    /// The attempt that held the record.
    pub(super) read: Token,
    /// When that attempt began.
    pub(super) former: Millis,
    /// When the first attempt began.
    pub(super) first: Millis,
    /// A snapshot's story, with its version.
    pub(super) story: Option<(StoryKey, Token)>,
}

/// The story's move to a new snapshot.
#[derive(Debug)]
pub(super) struct Move {
    pub(super) read: Option<(Token, MessageId)>,
    pub(super) state: StoryState,
}

pub(super) fn decide(message: &Message<'_>, reading: &Reading, now: Millis, window: Duration) -> Step {
    match &reading.record {
        Some(record) => known(message, record, reading, now, window),
        None => unknown(message, reading, now, window),
    }
}

fn is_erased(reading: &Reading) -> bool {
    reading
        .story
        .as_ref()
        .is_some_and(|story| story.state.is_erased())
}

/// The record decides alone.
fn known(message: &Message<'_>, record: &Record, reading: &Reading, now: Millis, window: Duration) -> Step {
    if record.content_hash != message.content_hash {
        return Step::Refuse(match record.state {
            RecordState::Recorded => reused_before_confirmation(),
            RecordState::Published | RecordState::Superseded => reused(),
        });
    }
    match record.state {
        RecordState::Published => return Step::Duplicate,
        RecordState::Superseded => return Step::Refuse(superseded()),
        RecordState::Recorded => {}
    }
    if record.in_flight(now, window) {
        return Step::InFlight(record.recorded_at.plus(window));
    }
    // Past its window: left over by an attempt that ended, or lost its answer.
    let claim = |story| {
        Step::Claim(Takeover {
            read: record.attempt,
            former: record.recorded_at,
            first: record.first_attempt_at(),
            story,
        })
    };
    if is_erased(reading) {
        return match message.snapshot {
            Some(_) => Step::Refuse(erased().at(STORY_ID)),
            None => Step::Discard,
        };
    }
    let Some((snapshot, story)) = message.snapshot.as_ref().zip(reading.story.as_ref()) else {
        return claim(None);
    };
    let version = (snapshot.story.clone(), story.version);
    if story.head == message.key.message_id {
        return claim(Some(version));
    }
    match &reading.head {
        // The newer one may still fail and put the story back.
        Some(head) if head.in_flight(now, window) => Step::InFlight(head.recorded_at.plus(window)),
        _ => Step::Supersede {
            read: record.attempt,
            story: version,
        },
    }
}

fn unknown(message: &Message<'_>, reading: &Reading, now: Millis, window: Duration) -> Step {
    let Some(snapshot) = &message.snapshot else {
        // An event may quote its story. A refusal would fail the handler that reports the story's kill.
        if is_erased(reading) {
            return Step::Discard;
        }
        return Step::Record {
            story: None,
            tolerated: message.tolerated.clone(),
        };
    };
    let (story, producer) = (reading.story.as_ref(), &message.attributes.producer_id);
    // Before any story rule: a snapshot refused as stale against a head that then fails would be refused for nothing.
    if reading
        .head
        .as_ref()
        .is_some_and(|head| head.in_flight(now, window))
    {
        return Step::Contended;
    }
    let last = story.map(|story| &story.state);
    if is_erased(reading) {
        return Step::Refuse(Refusal {
            // A relay resends all that a restore has lost, and nobody needs to act on that.
            is_outdated: snapshot.workspace.expects_resends(now),
            ..erased().at(STORY_ID)
        });
    }
    // The owner is stored even where it is not enforced, so that the setting can be turned on later.
    let owner = last.and_then(StoryState::owner).unwrap_or(producer);
    if snapshot.workspace.enforce_story_owner && owner != producer {
        let why = format!("this story belongs to the producer {owner}; an operator can hand it over");
        return Step::Refuse(
            Refusal::policy(RefusalKind::Forbidden, rule::STORY_NOT_OWNER, why).at(STORY_ID),
        );
    }
    let judge = |last: Option<&StoryState>| {
        StoryState::judge(last, snapshot.payload, &message.attributes.correlation_id, now)
    };
    // While producers resend after a restore, the story's last snapshot may be the one that is out of date.
    let trusts_last = || !snapshot.workspace.expects_resends(now);
    let mut judgement = match snapshot.lost_epoch {
        None => judge(last),
        Some(epoch) => match Some(epoch).cmp(&last.and_then(StoryState::epoch)) {
            // The restore has lost the beginning of that epoch, such as a reset.
            Ordering::Greater => judge(None),
            // A reset that waits is meant for a new snapshot.
            Ordering::Equal => judge(last.cloned().map(StoryState::without_reset).as_ref()),
            Ordering::Less => {
                return Step::Refuse(Refusal {
                    is_outdated: trusts_last(),
                    ..of_an_earlier_epoch()
                });
            }
        },
    };
    if story.is_some_and(|story| message.expired_head.get() == Some(&story.head)) {
        judgement
            .tolerated
            .extend(judgement.refused.extract_if(.., |it| is_about_omission(it)));
    }
    if !judgement.refused.is_empty() {
        return Step::Refuse(Refusal {
            is_outdated: last.is_some_and(|last| last.replaces(snapshot.payload)) && trusts_last(),
            ..Refusal::of(RefusalKind::Conflict, judgement.refused)
        });
    }
    let mut tolerated = message.tolerated.clone();
    tolerated.extend(judgement.tolerated);
    let route = (
        message.attributes.topic.as_str(),
        message.attributes.system_id.as_str(),
    );
    Step::Record {
        story: Some(Move {
            read: story.map(|story| (story.version, story.head)),
            state: judgement
                .next
                .with_envelope(last, message.key.message_id, route, now)
                .with_owner(owner.clone())
                .with_least_epoch(snapshot.lost_epoch.or(snapshot.least_epoch)),
        }),
        tolerated,
    }
}

/// Whether a snapshot breaks this rule by leaving out a part of the last one.
pub(super) fn is_about_omission(violation: &Violation) -> bool {
    [rule::SNAPSHOT_MEMBERS_MISSING, rule::SNAPSHOT_ASSETS_DROPPED].contains(&&*violation.rule)
}

/// What the answer to a discarded event tolerates.
pub(super) fn discarded(message: &Message<'_>) -> Vec<Violation> {
    let why = "an admin has erased this story, so this event is neither stored nor delivered";
    let erased = Violation::new(Source::Policy, rule::STORY_ERASED, why).at(STORY_ID);
    message.tolerated.iter().cloned().chain([erased]).collect()
}

/// `503 message.in_flight`, with the seconds left.
pub(super) fn in_flight(now: Millis, until: Millis) -> Refusal {
    Refusal::policy(
        RefusalKind::Unavailable,
        rule::MESSAGE_IN_FLIGHT,
        "an earlier attempt has recorded this message (or a newer snapshot of its story) and may still publish it; send the same bytes again after Retry-After",
    )
    .after(now.retry_after(until))
}

/// `503 bus.publish_failed`, with the seconds to wait.
pub(super) fn publish_failed(after: u64) -> Refusal {
    Refusal::policy(
        RefusalKind::Unavailable,
        rule::BUS_PUBLISH_FAILED,
        "the message could not be published, or it is not certain that it was; send the same bytes again after Retry-After",
    )
    .after(after)
}

/// `409 message_id.reused`.
pub(super) fn reused() -> Refusal {
    Refusal::policy(
                RefusalKind::Conflict,
                rule::MESSAGE_ID_REUSED,
                "this message_id was already used with different content; a new timestamp counts as different. To retry, send the original bytes. Use a new id only for a new message, or consumers get it twice",
            )
            .at("/message_id")
}

/// `409 message_id.reused`, while it is unknown whether the first message was published.
fn reused_before_confirmation() -> Refusal {
    let why = "this message_id was already used with different content; a new timestamp counts as different. \
        That publish has not finished, so consumers may lack it: send the original bytes again. \
        If you no longer have them, ask an operator";
    Refusal::policy(RefusalKind::Conflict, rule::MESSAGE_ID_REUSED, why).at("/message_id")
}

/// `409 message.superseded`.
pub(super) fn superseded() -> Refusal {
    Refusal::policy(
        RefusalKind::Conflict,
        rule::MESSAGE_SUPERSEDED,
        "a newer snapshot of the story has been accepted since this one was recorded, so this one will not be published. If it is a kill or a spike and the newer one is not, send it again as a new snapshot",
    )
}

/// `409 sequence_number.not_increasing`: snapshots are ordered by epoch first.
fn of_an_earlier_epoch() -> Refusal {
    let why = "this resent snapshot is of an earlier epoch than the story's last one, so it is older, whatever its number";
    let violation = Violation::new(Source::Sequence, rule::SEQUENCE_NUMBER_NOT_INCREASING, why);
    Refusal::of(
        RefusalKind::Conflict,
        vec![violation.at("/payload/sequence_number")],
    )
}

/// `409 commit.contention`.
pub(super) fn contention() -> Refusal {
    Refusal::of(
        RefusalKind::Conflict,
        vec![Violation::new(
            Source::Policy,
            rule::COMMIT_CONTENTION,
            "another snapshot of this story is being published; nothing was recorded for this one. Retry with the same bytes, for at least 30 seconds",
        )],
    )
}
