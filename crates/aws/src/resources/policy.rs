//! Who may do what with a queue.

use serde_json::{Value, json};
use storybus_core::domain::connection::{Connection, Role};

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

/// What the role may do that is registered to read a consumer's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReaderAccess<'a> {
    /// It receives, settles and looks, and cannot send, purge or change anything.
    Allowed(&'a str),
    /// Its consumer is disabled. Within one account, the role's own policy would still let it receive.
    Denied(&'a str),
}

impl<'a> ReaderAccess<'a> {
    pub(crate) fn of(connection: &'a Connection) -> Option<Self> {
        let Role::Consumer(consumer) = &connection.role else {
            return None;
        };
        let role = consumer.reader_role_arn.as_deref()?;
        Some(match connection.disabled {
            true => Self::Denied(role),
            false => Self::Allowed(role),
        })
    }

    /// Both kinds have one `Sid`, so that an older release replaces a denial too.
    fn statement(self, queue_arn: &str) -> Value {
        match self {
            Self::Allowed(role) => json!({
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
            }),
            // Unlike a principal, a condition may name a deleted role, and holds when that is created again.
            // SQS has been seen to refuse an ARN operator for this key.
            Self::Denied(role) => json!({
                "Sid": "Reader",
                "Effect": "Deny",
                "Principal": {"AWS": "*"},
                "Action": "sqs:ReceiveMessage",
                "Resource": queue_arn,
                "Condition": {"StringEquals": {"aws:PrincipalArn": role}},
            }),
        }
    }
}

/// The policy of a consumer's queue, for its topic and its reader.
pub(super) fn of_queue(
    config: &Config,
    queue_arn: &str,
    topic_arn: &str,
    reader: Option<ReaderAccess<'_>>,
) -> String {
    let mut statements = vec![from_topic(config, queue_arn, topic_arn)];
    statements.extend(reader.map(|reader| reader.statement(queue_arn)));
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
