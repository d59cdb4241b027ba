//! Lists, counts, adds, deletes and redrives dead letters.

use bytes::Bytes;
use storybus_core::domain::dead_letter;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::dead_letters::{check_deletion, groups};
use storybus_core::ops::jobs::check_redrive;
use storybus_core::ops::rights::QueueHandle;
use storybus_protocol::admin::{
    Cause, DeadLetter, DeadLetterGroup, DeadLetterOrder, DeadLettersDeleted, RedrivePreview,
};
use storybus_protocol::endpoint;
use storybus_protocol::rights::{ControlQueue, ReadQueue, Redeliver, ViewQueue};

use crate::answer::{Written, messages};
use crate::jobs::{JobResponse, job};
use crate::route::{Handled, Input, checked, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(list),
        typed(group_list),
        checked(|input| check_deletion(&input.body), delete),
        typed(add),
        checked(|input| check_redrive(&input.body), redrive),
        typed(redrive_preview),
    ]
}

/// The most groups of an answer. A reason may have 4,000 bytes.
const MAX_GROUPS: usize = 100;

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

async fn list(
    queue: QueueHandle<ReadQueue>,
    input: Input<endpoint::DeadLetterList>,
) -> Result<Written, Refusal> {
    let endpoint::DeadLetterQuery {
        after,
        max,
        message_id,
    } = input.query;
    let found = queue
        .dead_letter_list(message_id, after.as_deref(), max.0)
        .await?;
    let letters = found.letters.into_iter().zip(found.outdated);
    messages(letters.map(dead_letter), found.next.as_deref()).map(Written)
}

async fn group_list(
    queue: QueueHandle<ViewQueue>,
    input: Input<endpoint::DeadLetterGroups>,
) -> Result<Page<DeadLetterGroup>, Refusal> {
    let Page { entries, next } = queue.dead_letter_scan(input.query.after.as_deref()).await?;
    let entries = groups(&entries).into_iter().take(MAX_GROUPS).collect();
    Ok(Page { entries, next }.map(|group| DeadLetterGroup {
        cause: cause(&group.cause),
        reason: group.cause.reason().map(str::to_owned),
        count: group.count as u64,
        first_at: group.first_at,
        last_at: group.last_at,
    }))
}

async fn delete(
    queue: QueueHandle<ControlQueue>,
    input: Input<endpoint::DeadLettersDelete>,
) -> Result<DeadLettersDeleted, Refusal> {
    queue
        .dead_letter_delete(&input.body, input.query.after.as_deref())
        .await
}

async fn add(
    queue: QueueHandle<Redeliver>,
    input: Input<endpoint::MessageDeadLetter>,
) -> Result<DeadLetterOrder, Refusal> {
    queue.message_dead_letter(input.parsed_id()).await
}

async fn redrive(
    queue: QueueHandle<Redeliver>,
    input: Input<endpoint::RedriveCreate>,
) -> Result<JobResponse, Refusal> {
    queue.redrive_start(&input.body).await.map(job)
}

async fn redrive_preview(
    queue: QueueHandle<ViewQueue>,
    input: Input<endpoint::RedrivePreview>,
) -> Result<RedrivePreview, Refusal> {
    queue.redrive_preview(&input.body).await
}
