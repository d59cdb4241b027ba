//! Names, URLs and attributes of queues.

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use storybus_core::Bus;
use storybus_core::domain::connection::Role;
use storybus_core::domain::message::MAX_WITH_ATTRIBUTES;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::Caller;
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{ViewQueue, ViewWorkspace};

use super::error::Error;
use crate::consumers;

/// The AWS account in URLs and ARNs.
pub(super) const ACCOUNT: &str = "000000000000";
/// On AWS this is the name of the stack.
const PREFIX: &str = "storybus-";
/// Attributes of SQS that these queues do not have.
const UNSET: [&str; 5] = [
    "Policy",
    "RedriveAllowPolicy",
    "KmsMasterKeyId",
    "KmsDataKeyReusePeriodSeconds",
    "LastModifiedTimestamp",
];

/// The URL of a consumer's queue.
pub(crate) fn url(origin: &str, consumer: &ConnectionId) -> String {
    format!("{origin}/{ACCOUNT}/{PREFIX}{consumer}.fifo")
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ByUrl {
    queue_url: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ByName {
    queue_name: String,
}

/// Only the last segment counts: a client in a container knows the bus under another host.
pub(super) async fn by_url(bus: &Bus, input: ByUrl) -> Result<Caller, Error> {
    let queue_name = input.queue_url.rsplit('/').next().unwrap_or_default().to_owned();
    by_name(bus, ByName { queue_name }).await
}

/// Finds a consumer by the name of its queue, its id or its own name.
pub(super) async fn by_name(bus: &Bus, input: ByName) -> Result<Caller, Error> {
    let whole = input.queue_name.as_str();
    let name = whole.strip_suffix(".fifo").unwrap_or(whole);
    let caller = match by_id(bus, name.strip_prefix(PREFIX).unwrap_or(name)).await? {
        Some(caller) => caller,
        None => {
            let mut named = consumers::list(bus, usize::MAX).await?;
            named.retain(|caller| caller.connection.name == name || caller.connection.name == whole);
            let why = match named.len() {
                0 => "no consumer has this queue; give a consumer's name or id",
                _ => "several consumers have this name; give the consumer's id",
            };
            named
                .pop()
                .filter(|_| named.is_empty())
                .ok_or_else(|| Error::new("QueueDoesNotExist", why))?
        }
    };
    if caller.connection.disabled {
        return Err(Error::new("AccessDenied", "the consumer is disabled").with_status(StatusCode::FORBIDDEN));
    }
    caller.workspace.require_not_held()?;
    Ok(caller)
}

async fn by_id(bus: &Bus, id: &str) -> Result<Option<Caller>, Refusal> {
    let Ok(id) = id.parse() else { return Ok(None) };
    let found = bus.ports().connections.get(&id).await;
    let Some(connection) = found.map_err(|_| Refusal::unavailable())? else {
        return Ok(None);
    };
    let (Role::Consumer(_), Some(tenant)) = (&connection.role, &connection.workspace) else {
        return Ok(None);
    };
    let workspace = bus
        .as_host()
        .workspace(tenant.as_str(), ViewWorkspace)
        .await?
        .stored()
        .clone();
    Ok(Some(Caller::new(workspace, connection)))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Wanted {
    #[serde(default)]
    attribute_names: Vec<String>,
}

/// `GetQueueAttributes`.
pub(super) async fn attributes(bus: &Bus, caller: &Caller, wanted: Wanted) -> Result<Value, Error> {
    let Caller {
        workspace,
        connection,
    } = caller;
    let Role::Consumer(consumer) = &connection.role else {
        return Err(Refusal::internal().into());
    };
    let queue = bus
        .as_host()
        .queue(workspace.id.as_str(), connection.id.as_str(), ViewQueue)
        .await?
        .counts()
        .await?;
    let arn = |name: &str| format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{PREFIX}{name}.fifo");
    let redrive =
        json!({"deadLetterTargetArn": arn("dead-letters"), "maxReceiveCount": consumer.max_receives});
    let all = [
        ("QueueArn", arn(connection.id.as_str())),
        ("ApproximateNumberOfMessages", queue.visible.to_string()),
        (
            "ApproximateNumberOfMessagesNotVisible",
            queue.in_flight.to_string(),
        ),
        ("ApproximateNumberOfMessagesDelayed", "0".to_owned()),
        ("CreatedTimestamp", (connection.created_at.0 / 1000).to_string()),
        ("VisibilityTimeout", consumer.visibility_seconds.to_string()),
        ("MaximumMessageSize", MAX_WITH_ATTRIBUTES.to_string()),
        ("MessageRetentionPeriod", RETENTION.as_secs().to_string()),
        ("DelaySeconds", "0".to_owned()),
        ("ReceiveMessageWaitTimeSeconds", "0".to_owned()),
        ("RedrivePolicy", redrive.to_string()),
        ("FifoQueue", "true".to_owned()),
        ("ContentBasedDeduplication", "false".to_owned()),
        ("DeduplicationScope", "messageGroup".to_owned()),
        ("FifoThroughputLimit", "perMessageGroupId".to_owned()),
        ("SqsManagedSseEnabled", "false".to_owned()),
    ];
    let mut chosen = Map::new();
    for name in &wanted.attribute_names {
        let matching: Vec<_> = all
            .iter()
            .filter(|(known, _)| name == "All" || name == known)
            .collect();
        if matching.is_empty() && !UNSET.contains(&name.as_str()) {
            return Err(Error::new(
                "InvalidAttributeName",
                format!("a queue has no attribute {name:.80}"),
            ));
        }
        chosen.extend(
            matching
                .into_iter()
                .map(|(name, value)| ((*name).to_owned(), value.as_str().into())),
        );
    }
    Ok(if chosen.is_empty() {
        json!({})
    } else {
        json!({"Attributes": chosen})
    })
}
