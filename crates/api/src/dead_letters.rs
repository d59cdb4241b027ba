//! Lists, counts, adds and deletes dead letters.

use bytes::Bytes;
use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::dead_letter;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::dead_letters::groups;
use storybus_core::ops::jobs::{DeadLetterSelection as _, RedriveMembers};
use storybus_protocol::admin::{Cause, DeadLetter, DeadLetterGroup};
use storybus_protocol::id::MessageId;

use crate::answer::{Answer, json, list, messages};
use crate::extract::{Call, Outcome, Query, authorized, no_members, optional_object};
use crate::members::refuse_all;

/// The most groups of an answer. A reason may have 4,000 bytes.
const MAX_GROUPS: usize = 100;
/// The most dead letters of a page.
const MAX_DEAD_LETTERS: u64 = 100;
/// How many a page has unless the request says otherwise.
const DEFAULT_DEAD_LETTERS: usize = 10;

fn cause(cause: &dead_letter::Cause) -> Cause {
    cause.reason().map_or(Cause::MaxReceives, |_| Cause::Rejected)
}

/// A dead letter, still without its envelope.
fn dead_letter((letter, outdated): (dead_letter::DeadLetter, bool)) -> (DeadLetter<()>, Bytes) {
    let (cause, reason) = (cause(&letter.cause), letter.cause.in_words(letter.receive_count));
    let shown = DeadLetter {
        message_id: letter.message_id,
        message_type: letter.attributes.message_type,
        correlation_id: letter.attributes.correlation_id,
        topic: letter.attributes.topic,
        producer_id: letter.attributes.producer_id,
        receive_count: letter.receive_count,
        enqueued_at: letter.enqueued_at,
        dead_lettered_at: letter.dead_at,
        cause,
        reason,
        redelivery: letter.redelivery,
        job_id: letter.taken_by,
        outdated,
        envelope: (),
    };
    (shown, letter.body)
}

/// `GET …/dead-letters?max=&after=&message_id=`: oldest first. They stay where they are.
pub(crate) async fn list_page(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;

    let [tenant, consumer] = call.path();
    let mut query = Query::of(call);
    let (after, max) = (query.text("after"), query.number("max", 1..=MAX_DEAD_LETTERS));
    let message = query.text("message_id").and_then(|text| {
        let message: Option<MessageId> = text.parse().ok();
        if message.is_none() {
            query.fault("message_id", "must be a message id, which is a UUID");
        }
        message
    });
    query.finish()?;
    let max = max
        .and_then(|max| usize::try_from(max).ok())
        .unwrap_or(DEFAULT_DEAD_LETTERS);
    let found = principal
        .dead_letter_list(tenant, consumer, message, after.as_deref(), max)
        .await?;
    messages(
        found.letters.into_iter().zip(found.outdated).map(dead_letter),
        found.next.as_deref(),
    )
}

/// Which dead letters a request to redrive or delete selects.
pub(crate) fn selection(call: &Call) -> Result<RedriveMembers, Refusal> {
    let (members, shape) = optional_object(call, |members| {
        members.selection::<RedriveMembers>(call.query_pairs())
    })?;
    refuse_all(shape, members.faults())?;
    Ok(members)
}

fn after(call: &Call) -> Result<Option<String>, Refusal> {
    let mut query = Query::of(call);
    let after = query.text("after");
    query.finish().map(|()| after)
}

/// `GET …/dead-letter-groups?after=`: the largest group first.
pub(crate) async fn group_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let found = principal
        .dead_letter_scan(tenant, consumer, after(call)?.as_deref())
        .await?;
    let groups = groups(&found.entries)
        .into_iter()
        .take(MAX_GROUPS)
        .map(|group| DeadLetterGroup {
            cause: cause(&group.cause),
            reason: group.cause.reason().map(str::to_owned),
            count: group.count as u64,
            first_at: group.first_at,
            last_at: group.last_at,
        });
    list("groups", groups, found.next)
}

/// `POST …/dead-letter-deletions?after=`.
pub(crate) async fn delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer] = call.path();
    let (members, after) = (selection(call)?, after(call)?);
    let deleted = principal
        .dead_letter_delete(tenant, consumer, &members, after.as_deref())
        .await?;
    json(StatusCode::OK, &deleted)
}

/// `POST …/messages/{message_id}/dead-letter`.
pub(crate) async fn add(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, consumer, message] = call.path();
    no_members(call)?;
    let order = principal.message_dead_letter(tenant, consumer, message).await?;
    json(StatusCode::ACCEPTED, &order)
}
