//! Sends the messages of a replay or redrive directly to a consumer's SQS queue.
//!
//! Batches are sent one after another. Each has at most ten messages and 1 MiB, and at most one
//! message of each message group. So if an entry fails or a response is lost, no later message of
//! its group has been sent yet.
//!
//! The deduplication id is a hash followed by the message id. The hash covers the job and the
//! message's position in the archive or among the dead letters, so a retry within 5 minutes
//! delivers nothing twice. In a job's last phase it covers the step instead of the position.

use std::collections::HashSet;

use aws_sdk_sqs::types::{MessageAttributeValue as Value, SendMessageBatchRequestEntry as Entry};
use sha2::{Digest, Sha256};
use storybus_core::domain::archived::Position;
use storybus_core::domain::blank_takedown::BlankTakedown;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::Turn;
use storybus_core::ports::StoreError;
use storybus_core::ports::queue_control::{Redelivered, Redelivery};
use storybus_protocol::id::WorkspaceId;

use super::SqsQueueControl;
use crate::Aws;
use crate::arrived::REDELIVERY;
use crate::call::Failed;
use crate::dynamodb::item::unreadable;
use crate::dynamodb::keys::hex;
use crate::ports::queues::of_entry;
use crate::sns_attributes;

/// SQS accepts at most this many messages in a batch.
const MOST: usize = 10;
/// Our limit on the bytes of a batch. SQS allows 1,048,576 for all bodies and attributes together.
/// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_SendMessageBatch.html>
const MOST_BYTES: usize = 1_000_000;

impl SqsQueueControl {
    pub(super) async fn send_all(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        let entries: Vec<Entry> = messages
            .iter()
            .map(|message| entry(&queue.workspace, &scope(turn, message), Some(mark), message))
            .collect::<Result<_, _>>()?;
        let name = self.aws.config().queue_name(&queue.consumer);
        if !send_in_order(&self.aws, &name, messages, &entries).await? {
            self.has_never_been(queue).await?;
            return Ok(Redelivered::NoQueue);
        }
        Ok(Redelivered::Done)
    }
}

/// Sends blank takedowns to the archive's queue, in the form in which a topic would.
pub(crate) async fn send_blanks(
    aws: &Aws,
    workspace: &WorkspaceId,
    blanks: &[BlankTakedown],
) -> Result<(), StoreError> {
    let messages = Vec::from_iter(blanks.iter().map(|blank| Redelivery {
        position: Position(String::new()),
        message_id: blank.message_id,
        correlation_id: blank.correlation_id,
        body: blank.body.clone(),
        attributes: blank.attributes.clone(),
    }));
    let entries = messages
        .iter()
        .map(|it| entry(workspace, workspace.as_str(), None, it));
    let entries: Vec<Entry> = entries.collect::<Result<_, _>>()?;
    let queue = aws.config().archive_queue_name();
    match send_in_order(aws, &queue, &messages, &entries).await? {
        true => Ok(()),
        false => Err(StoreError::QueueGone { queue }),
    }
}

/// Sends the entry of each message. Returns `false` if the queue does not exist.
async fn send_in_order(
    aws: &Aws,
    queue: &str,
    messages: &[Redelivery],
    entries: &[Entry],
) -> Result<bool, StoreError> {
    let url = aws.config().queue_url(queue);
    let mut waiting: Vec<usize> = (0..entries.len()).collect();
    while !waiting.is_empty() {
        let batch = next(&waiting, messages);
        let chosen: Vec<Entry> = batch
            .iter()
            .filter_map(|n| {
                entries.get(*n).cloned().map(|mut entry| {
                    entry.id = n.to_string();
                    entry
                })
            })
            .collect();
        if !send(aws, &url, chosen).await? {
            return Ok(false);
        }
        waiting.retain(|n| !batch.contains(n));
    }
    Ok(true)
}

/// Sends a batch, and retries it until SQS has accepted every entry. Returns `false` if the
/// queue does not exist.
async fn send(aws: &Aws, url: &str, entries: Vec<Entry>) -> Result<bool, StoreError> {
    aws.caller
        .write(|| async {
            // A retry sends the whole batch again. SQS drops the entries that it already has,
            // by their deduplication ids.
            let send = aws.sqs.send_message_batch().queue_url(url);
            match send.set_entries(Some(entries.clone())).send().await {
                Ok(answer) => match answer.failed.first() {
                    None => Ok(true),
                    Some(entry) => Err(of_entry(entry)),
                },
                Err(error) => {
                    let failed = Failed::from(error);
                    if failed.is_absent() {
                        Ok(false)
                    } else {
                        Err(failed)
                    }
                }
            }
        })
        .await
}

/// Chooses the next batch: the first unsent message of each group, in order, up to the limits of a
/// batch. `waiting` and the result are indexes into `messages`.
fn next(waiting: &[usize], messages: &[Redelivery]) -> Vec<usize> {
    let (mut batch, mut groups, mut bytes) = (Vec::new(), HashSet::new(), 0);
    for (n, message) in waiting.iter().filter_map(|n| Some((*n, messages.get(*n)?))) {
        if batch.len() == MOST {
            break;
        }
        if !groups.insert(message.correlation_id) {
            continue;
        }
        let attributes = sns_attributes::encode(&message.attributes, message.body.len());
        let size = message.body.len() + sns_attributes::encoded_len(&attributes) + 200;
        if !batch.is_empty() && bytes + size > MOST_BYTES {
            break;
        }
        bytes += size;
        batch.push(n);
    }
    batch
}

/// The first part of the deduplication id of a job's message.
fn scope(turn: &Turn, message: &Redelivery) -> String {
    let source = match turn.last_phase_step {
        Some(step) => format!("{}/{step}", turn.job),
        None => format!("{}\n{}", turn.job, message.position.0),
    };
    hex(&Sha256::digest(source)[..16])
}

fn entry(
    workspace: &WorkspaceId,
    scope: &str,
    mark: Option<&str>,
    message: &Redelivery,
) -> Result<Entry, StoreError> {
    let text = |value: &str| {
        let value = Value::builder().data_type("String").string_value(value);
        value.build().map_err(unreadable)
    };
    let body = std::str::from_utf8(&message.body).map_err(unreadable)?;
    let mut entry = Entry::builder()
        .id("-")
        .message_body(body)
        .message_group_id(format!("{workspace}.{}", message.correlation_id))
        .message_deduplication_id(format!("{scope}.{}", message.message_id));
    if let Some(mark) = mark {
        entry = entry.message_attributes(REDELIVERY, text(mark)?);
    }
    // Encode the attributes as for SNS, so that a consumer that reads its queue directly sees the
    // same values as in a normal delivery.
    let attributes = message.attributes.leaving_room_for_redelivery();
    for (name, value) in sns_attributes::encode(&attributes, body.len()) {
        entry = entry.message_attributes(name, text(&value)?);
    }
    entry.build().map_err(unreadable)
}
