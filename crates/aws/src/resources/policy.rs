//! Who may do what with a queue.

use serde_json::{Value, json};

use crate::Config;

/// The statements that the bus replaces. All others are the operator's.
const MANAGED_SIDS: [&str; 2] = ["Topic", "Reader"];

/// A topic may send, nobody else.
/// <https://docs.aws.amazon.com/sns/latest/dg/subscribe-sqs-queue-to-sns-topic.html>
fn from_topic(config: &Config, queue_arn: &str, topic_arn: &str) -> Value {
    json!({
        "Sid": "Topic",
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": queue_arn,
        "Condition": {
            "ArnEquals": {"aws:SourceArn": topic_arn},
            "StringEquals": {"aws:SourceAccount": config.account},
        },
    })
}

/// The policy of a consumer's queue: its topic sends; its reader's role, if it has one, receives, settles and looks, and cannot
/// send, purge or change anything.
pub(super) fn of_queue(config: &Config, queue_arn: &str, topic_arn: &str, reader: Option<&str>) -> String {
    let mut statements = vec![from_topic(config, queue_arn, topic_arn)];
    statements.extend(reader.map(|role| {
        json!({
            "Sid": "Reader",
            "Effect": "Allow",
            "Principal": {"AWS": role},
            "Action": [
                "sqs:ReceiveMessage",
                "sqs:DeleteMessage",
                "sqs:ChangeMessageVisibility",
                "sqs:GetQueueAttributes",
                "sqs:GetQueueUrl",
            ],
            "Resource": queue_arn,
        })
    }));
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// The policy of a new queue: `managed`, and a denial of requests without TLS. An emulator has no TLS.
pub(super) fn for_new_queue(config: &Config, queue_arn: &str, managed: &str) -> String {
    let tls_only = json!({
        "Sid": "TlsOnly",
        "Effect": "Deny",
        "Principal": {"AWS": "*"},
        "Action": "sqs:*",
        "Resource": queue_arn,
        "Condition": {"Bool": {"aws:SecureTransport": "false"}},
    });
    extended(
        managed,
        config.queue_endpoint.starts_with("https:").then_some(tls_only),
    )
}

/// The policy `managed`, with the operator's statements from the policy `present`.
pub(super) fn merged(managed: &str, present: &str) -> String {
    let mut others = statements(present);
    others.retain(|statement| !MANAGED_SIDS.iter().any(|sid| statement["Sid"] == *sid));
    extended(managed, others)
}

fn extended(policy: &str, more: impl IntoIterator<Item = Value>) -> String {
    let mut statements = statements(policy);
    statements.extend(more);
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn statements(policy: &str) -> Vec<Value> {
    match serde_json::from_str::<Value>(policy)
        .unwrap_or_default()
        .get("Statement")
    {
        Some(Value::Array(all)) => all.clone(),
        single => single.into_iter().cloned().collect(),
    }
}
