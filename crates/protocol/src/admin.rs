//! The operator API: what its answers hold. A list is an object with the entries under their own name, and `next` when there
//! are more.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::answer::MessageState;
use crate::id::{ConnectionId, CorrelationId, JobId, MessageId, SecretId, WorkspaceId};
use crate::rights::Rights;
use crate::time::{Millis, rfc3339};

/// A workspace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// Its id.
    pub tenant: WorkspaceId,
    /// Its name, for people.
    pub name: String,
    /// Whether message types without a schema are rejected.
    pub strict_message_types: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
}

/// A producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    /// Its id, which is also its OAuth client id.
    pub client_id: ConnectionId,
    /// Its workspace.
    pub tenant: WorkspaceId,
    /// Its name, for people.
    pub name: String,
    /// The systems that it may publish for.
    pub system_ids: Vec<String>,
    /// The message types that it may publish: exact types, `family.*` or `*`.
    pub message_types: Vec<String>,
    /// The AWS role that may publish as this producer.
    pub role_arn: Option<String>,
    /// Its rate limit.
    pub rate: Option<Rate>,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
    /// In the answer to a write: valid settings that match no message.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// A consumer. An empty list in its filter matches everything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consumer {
    /// Its id, which is also its OAuth client id.
    pub client_id: ConnectionId,
    /// Its workspace.
    pub tenant: WorkspaceId,
    /// Its name, for people.
    pub name: String,
    /// The message types that it receives: exact types, `family.*` or `*`.
    pub message_types: Vec<String>,
    /// The beginnings of the topics that it receives.
    pub topic_prefixes: Vec<String>,
    /// The systems whose messages it receives.
    pub sources: Vec<String>,
    /// After so many receives a message becomes a dead letter.
    pub max_receives: u32,
    /// How long a received message is hidden, unless a receive says otherwise.
    pub visibility_seconds: u32,
    /// The AWS role that may read its queue directly.
    pub reader_role_arn: Option<String>,
    /// The endpoint that the bus posts its messages to.
    #[serde(default)]
    pub push_url: Option<String>,
    /// Whether receives find nothing for now.
    pub paused: bool,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
    /// In the answer to a write: when the new filter applies everywhere, if it does not yet.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub settled_by: Option<Millis>,
    /// In the answer to a write: valid settings that match no message.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// An operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    /// Its id, which is also its OAuth client id.
    pub client_id: ConnectionId,
    /// Its name, for people.
    pub name: String,
    /// Its role and workspaces.
    #[serde(flatten)]
    pub rights: Rights,
    /// The AWS role that it may log in with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role_arn: Option<String>,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
}

/// A new producer, consumer or operator with its first secret: the only answer that shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued<T> {
    /// The secret.
    pub client_secret: ClientSecret,
    /// The secret's id.
    pub secret_id: SecretId,
    /// The connection.
    #[serde(flatten)]
    pub client: T,
}

/// A further secret: the only answer that shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedSecret {
    /// Its id.
    pub secret_id: SecretId,
    /// The secret.
    pub client_secret: ClientSecret,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
}

/// A secret that can log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// Its id.
    pub secret_id: SecretId,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
}

/// The text of a secret. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClientSecret(pub String);

impl fmt::Debug for ClientSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientSecret(…)")
    }
}

/// A token bucket. The engines store it in this form, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// Refill, requests a second.
    pub per_second: u32,
    /// Size of the bucket.
    pub burst: u32,
}

/// A valid setting that matches no message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// Where it is in the request, as a JSON Pointer.
    pub path: String,
    /// Why, and what to write instead.
    pub message: String,
}

/// How full a consumer's queue is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// Messages that can be received.
    pub visible: u64,
    /// Messages that were received and are not settled.
    pub in_flight: u64,
    /// Dead letters.
    pub dead_lettered: u64,
    /// The age of the oldest message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_age_seconds: Option<u64>,
    /// The address of the queue on AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_url: Option<String>,
}

/// The answer to a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purged {
    /// How many messages were removed.
    pub purged: u64,
}

/// A message that the consumer could not process. `E` is the type that envelopes are read as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter<E> {
    /// Its id.
    pub message_id: MessageId,
    /// Its type.
    pub message_type: String,
    /// Its order group.
    pub correlation_id: String,
    /// Its topic.
    pub topic: String,
    /// Who published it.
    pub producer_id: ConnectionId,
    /// How often it was received.
    pub receive_count: u32,
    /// When it came into the queue.
    #[serde(with = "rfc3339")]
    pub enqueued_at: Millis,
    /// When it became a dead letter.
    #[serde(with = "rfc3339")]
    pub dead_lettered_at: Millis,
    /// Why.
    pub cause: Cause,
    /// Why, for people. The consumer's own reason, if it rejected the message.
    pub reason: String,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<String>,
    /// The redrive that is moving it now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_id: Option<JobId>,
    /// The producer's bytes. The last member, so that the bus can append them without parsing them.
    pub envelope: E,
}

/// Why a message became a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It was received as often as the consumer allows, and never acknowledged.
    MaxReceives,
    /// The consumer rejected it.
    Rejected,
}

/// A replay or a redrive, which works in the background.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Job {
    /// Its id.
    pub job_id: JobId,
    /// What it does.
    pub kind: JobKind,
    /// The workspace.
    pub tenant: WorkspaceId,
    /// The consumer into whose queue it delivers.
    pub consumer: ConnectionId,
    /// Its state.
    pub state: JobState,
    /// How many messages it has delivered.
    pub moved: u64,
    /// How many messages it has looked at.
    pub scanned: u64,
    /// How far it is, from 0 to 1.
    pub progress: f64,
    /// Of a redrive: the chosen dead letters. Absent: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_ids: Option<Vec<MessageId>>,
    /// Of a redrive that is done: the chosen messages that were not among the dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<MessageId>>,
    /// Of a replay: the beginning of the range, inclusive.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub from: Option<Millis>,
    /// Of a replay: the end of the range, exclusive.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub to: Option<Millis>,
    /// Of a replay: the chosen message types. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_types: Option<Vec<String>>,
    /// Of a replay: the chosen stories. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_ids: Option<Vec<String>>,
    /// Of a replay: the chosen correlation ids. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_ids: Option<Vec<CorrelationId>>,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
    /// When its first step was done.
    #[serde(default, with = "rfc3339::option")]
    pub started_at: Option<Millis>,
    /// When it ended.
    #[serde(default, with = "rfc3339::option")]
    pub finished_at: Option<Millis>,
    /// The operator who made it.
    pub created_by: String,
    /// Whether an operator has asked it to end.
    pub cancel_requested: bool,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<JobError>,
}

/// What a job does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobKind {
    /// Moves dead letters back into the queue.
    Redrive,
    /// Delivers archived messages again.
    Replay,
}

/// The state of a job. The engines store it in this form, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// It has not begun.
    Queued,
    /// It is at work.
    Running,
    /// It has ended, and looked at everything.
    Done,
    /// It could not go on.
    Failed,
    /// An operator ended it.
    Cancelled,
}

/// Why a job failed. The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobError {
    /// The rule id.
    pub rule: String,
    /// For people.
    pub message: String,
}

/// A publish that was accepted or rejected. Never its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// When.
    #[serde(with = "rfc3339")]
    pub time: Millis,
    /// 202 if the message was published, else the status of the rejection.
    pub status: u16,
    /// The producer.
    pub producer_id: ConnectionId,
    /// The message's id, as sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    /// The message's type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// The story that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// Its correlation id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// The system that it came from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_id: Option<String>,
    /// The first rule that it broke.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// All of them, if there are more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<Vec<String>>,
    /// Where in the message the first violations are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<RulePath>,
}

/// The place in a message that broke a rule. The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RulePath {
    /// The rule id.
    pub rule: String,
    /// A JSON Pointer.
    pub path: String,
}

/// A story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Story {
    /// Its id, if its messages name one.
    pub story_id: Option<String>,
    /// The id of its last accepted snapshot.
    pub head: MessageId,
    /// The snapshot's sequence number: a whole number of any size, as text.
    pub sequence_number: Option<String>,
    /// The snapshot's own time, as sent.
    pub updated_at: Option<String>,
    /// The snapshot's story type.
    pub story_type: Option<String>,
    /// The start of the snapshot's headline. Not for viewers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// The start of the snapshot's slug. Not for viewers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slug: Option<String>,
    /// The snapshot's `lifecycle.phase`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The story's first correlation id.
    pub correlation_id: String,
    /// When the bus saw it first.
    #[serde(default, with = "rfc3339::option")]
    pub begun_at: Option<Millis>,
}

/// A message of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoryMessage {
    /// Its id.
    pub message_id: MessageId,
    /// Its type.
    pub message_type: String,
    /// When it was published.
    #[serde(with = "rfc3339")]
    pub published_at: Millis,
    /// The producer.
    pub producer_id: ConnectionId,
    /// The system that it came from.
    pub system_id: String,
    /// Its correlation id.
    pub correlation_id: String,
    /// The story's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// Of a snapshot: its sequence number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence_number: Option<String>,
}

/// A page of what was published about a story, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoryTimeline {
    /// The story.
    #[serde(flatten)]
    pub story: TimelineStory,
    /// The messages.
    pub messages: Vec<StoryMessage>,
    /// Gets the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The story of a timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TimelineStory {
    /// It has a snapshot.
    Known(Story),
    /// There are only messages about it.
    Named {
        /// Its id.
        story_id: String,
    },
}

/// Where a message is, for each consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageTrace {
    /// Its id.
    pub message_id: MessageId,
    /// Its state.
    pub state: MessageState,
    /// When it was recorded.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Millis>,
    /// When it was published.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub published_at: Option<Millis>,
    /// Whether it is in the archive.
    pub archived: bool,
    /// Its type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// Its correlation id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// The story that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// The producer.
    pub producer_id: ConnectionId,
    /// The consumers of the workspace.
    pub consumers: Vec<ConsumerTrace>,
}

/// Where a message is, for one consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerTrace {
    /// The consumer.
    pub client_id: ConnectionId,
    /// The consumer's name.
    pub name: String,
    /// The first delivery, and those by jobs.
    pub deliveries: Vec<Delivery>,
}

/// One delivery of a message to one consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// Its state.
    pub state: DeliveryState,
    /// How often it was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receive_count: Option<u32>,
    /// Since when it has this state.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub at: Option<Millis>,
    /// Of a dead letter: why, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<String>,
}

/// The state of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    /// In the queue.
    Waiting,
    /// Received and not settled.
    InFlight,
    /// Put into the queue. The engine cannot tell what happened since.
    Delivered,
    /// Acknowledged.
    Acknowledged,
    /// A dead letter.
    DeadLettered,
    /// No longer in the queue, and the reason is unknown: purged, expired or settled long ago.
    Gone,
    /// The consumer's filter did not match, or the consumer is newer than the message.
    NotRouted,
}

/// A write of an operator. `D` is the type that the details are read as, such as `serde_json::Value`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry<D> {
    /// When.
    #[serde(with = "rfc3339")]
    pub at: Millis,
    /// An operator's id, or `storybus`.
    pub actor: String,
    /// The name of the person who used the console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// `console`, if the write came from there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// What was done, such as `consumer.update`.
    pub action: String,
    /// The ids of what was written, outermost first.
    pub subject: Vec<String>,
    /// What was given, without secrets.
    pub details: D,
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::Value;

    use super::*;

    /// Reads an answer of the bus and writes it again, member for member.
    fn is_kept<T: Serialize + DeserializeOwned>(json: &str) {
        let json: String = json.lines().map(str::trim).collect();
        let read: T = serde_json::from_str(&json).unwrap_or_else(|error| panic!("{error}: {json}"));
        assert_eq!(serde_json::to_string(&read).unwrap(), json);
    }

    #[test]
    fn answers_are_written_as_they_were_read() {
        is_kept::<Tenant>(
            r#"{"tenant":"w1","name":"News","strict_message_types":false,"created_at":"2026-09-11T16:41:00.000Z"}"#,
        );
        is_kept::<Issued<Producer>>(
            r#"{"client_secret":"x","secret_id":"s1","client_id":"p1","tenant":"w1","name":"Planning","system_ids":["ncs-1"],
            "message_types":["story.*"],"role_arn":null,"rate":{"per_second":50,"burst":100},"disabled":false,
            "created_at":"2026-09-11T16:41:00.000Z","warnings":[{"path":"/message_types/0","message":"matches no message"}]}"#,
        );
        is_kept::<Issued<Consumer>>(
            r#"{"client_secret":"x","secret_id":"s1","client_id":"c1","tenant":"w1","name":"Playout","message_types":[],
            "topic_prefixes":[],"sources":[],"max_receives":5,"visibility_seconds":60,"reader_role_arn":null,
            "push_url":null,"paused":false,"disabled":false,"created_at":"2026-09-11T16:41:00.000Z","settled_by":"2026-09-11T16:42:00.000Z"}"#,
        );
        is_kept::<Operator>(
            r#"{"client_id":"o1","name":"Night","role":"admin","tenants":[],
            "disabled":true,"created_at":"2026-09-11T16:41:00.000Z"}"#,
        );
        is_kept::<Queue>(r#"{"visible":3,"in_flight":1,"dead_lettered":0,"oldest_age_seconds":7}"#);
        is_kept::<DeadLetter<Value>>(
            r#"{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","message_type":"story.updated",
            "correlation_id":"0199A1C4-7A2E-7B31-8C55-4D2F9E6A1B08","topic":"som.story.updated","producer_id":"p1",
            "receive_count":5,"enqueued_at":"2026-09-11T16:41:00.000Z","dead_lettered_at":"2026-09-11T16:46:00.000Z",
            "cause":"max_receives","reason":"received 5 times and never acknowledged","redelivery":"replay:j1","envelope":{}}"#,
        );
        is_kept::<Job>(
            r#"{"job_id":"j1","kind":"redrive","tenant":"w1","consumer":"c1","state":"done","moved":1,"scanned":1,"progress":1.0,
            "message_ids":["0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07"],"missing":[],"created_at":"2026-09-11T16:41:00.000Z",
            "started_at":"2026-09-11T16:41:00.100Z","finished_at":"2026-09-11T16:41:00.200Z","created_by":"o1",
            "cancel_requested":false}"#,
        );
        is_kept::<Job>(
            r#"{"job_id":"j1","kind":"replay","tenant":"w1","consumer":"c1","state":"queued","moved":0,"scanned":0,"progress":0.0,
            "from":"2026-09-10T00:00:00.000Z","to":"2026-09-11T00:00:00.000Z","message_types":["story.*"],"story_ids":[],
            "correlation_ids":[],"created_at":"2026-09-11T16:41:00.000Z","started_at":null,"finished_at":null,"created_by":"o1",
            "cancel_requested":false}"#,
        );
        is_kept::<Activity>(
            r#"{"time":"2026-09-11T16:41:00.000Z","status":400,"producer_id":"p1","rule":"envelope.required",
            "rules":["envelope.required","payload.required"]}"#,
        );
        is_kept::<AuditEntry<Value>>(
            r#"{"at":"2026-09-11T16:41:00.000Z","actor":"o1","action":"consumer.update","subject":["w1","c1"],
            "details":{"paused":true}}"#,
        );
    }

    #[test]
    fn a_timeline_has_its_story_as_far_as_it_is_known() {
        let messages = r#""messages":[{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","message_type":"story.updated",
            "published_at":"2026-09-11T16:41:00.000Z","producer_id":"p1","system_id":"ncs-1","correlation_id":"c"}],"next":"7""#;
        is_kept::<StoryTimeline>(&format!(r#"{{"story_id":"s-1",{messages}}}"#));
        let known = r#""story_id":"s-1","head":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","sequence_number":"12",
            "updated_at":"2026-09-11T16:41:00+02:00","story_type":null,"correlation_id":"c","begun_at":null"#;
        is_kept::<StoryTimeline>(&format!("{{{known},{messages}}}"));
    }

    #[test]
    fn a_trace_names_each_consumer() {
        is_kept::<MessageTrace>(
            r#"{"message_id":"0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07","state":"published",
            "published_at":"2026-09-11T16:41:00.000Z","archived":true,"producer_id":"p1","consumers":[{"client_id":"c1",
            "name":"Playout","deliveries":[{"state":"in_flight","receive_count":2,"at":"2026-09-11T16:41:00.000Z"}]}]}"#,
        );
    }

    #[test]
    fn a_secret_is_not_shown_by_debug() {
        assert!(!format!("{:?}", ClientSecret("hunter2".to_owned())).contains("hunter2"));
    }
}
