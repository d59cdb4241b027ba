//! A message on its way through the bus.

use std::borrow::Cow;
use storybus_protocol::admin::MAX_STORY_ID;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storybus_json::{Document, Value};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId, WorkspaceId};
use storybus_som::Family;

use super::record::{Token, story_digest};
use super::time::Millis;
use storybus_protocol::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

/// The `producer_id` of every blank takedown.
pub const BLANK_TAKEDOWN_PRODUCER: &str = "p-storybus-takedown";

/// The largest body, in bytes.
pub const MAX_BODY: usize = 240_000;
/// A body that is too large is still read up to this size, so that its refusal can name its story.
pub const MAX_REFUSED_BODY: usize = 1024 * 1024;
/// The largest body and attributes together, in bytes: what one SNS message carries.
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
pub const MAX_WITH_ATTRIBUTES: usize = 262_144;
/// How deep arrays and objects may nest.
pub const MAX_DEPTH: usize = 128;
/// The name of the attribute that has [`Attributes::story_epoch`].
pub const STORY_EPOCH: &str = "story_epoch";
/// The most attributes of an SQS message.
const MAX_ATTRIBUTES: usize = 10;

/// The body of a request, as far as the host could read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// All of it; empty when there was none.
    Complete(Bytes),
    /// It has more bytes than its route takes. The host keeps none of them.
    TooLarge,
    /// It is not what the client sent: a gateway replaced bytes that are not UTF-8.
    Altered,
}

impl Body {
    /// Why an altered body is refused, as the end of a sentence that begins with "the body".
    pub const ALTERED: &str = "is not JSON in UTF-8: a gateway altered it, usually by replacing bytes that are not UTF-8, so that it no longer fits Content-Length";

    /// No body.
    #[must_use]
    pub fn empty() -> Self {
        Self::Complete(Bytes::new())
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::Complete(bytes)
    }
}

/// The attributes of a message, for filters and for consumers that do not parse the body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// The envelope's `message_type`.
    pub message_type: String,
    /// The schema the payload was checked against; absent for a type without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub family: Option<String>,
    /// The envelope's `topic`.
    pub topic: String,
    /// The envelope's `correlation_id`, as sent.
    pub correlation_id: String,
    /// The connection that published.
    pub producer_id: ConnectionId,
    /// The envelope's `originating_system.system_id`.
    pub system_id: String,
    /// The envelope's `som_version`.
    pub som_version: String,
    /// The trace context of the request that published it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceContext>,
    /// Of a snapshot after a reset of its story: a number that grows with each reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_epoch: Option<u64>,
}

impl Attributes {
    /// Whether the message is one of its story's snapshots. A blank takedown only has the form of one.
    #[must_use]
    pub fn is_snapshot(&self) -> bool {
        self.family.as_deref() == Some(Family::StoryContext.name())
            && self.producer_id.as_str() != BLANK_TAKEDOWN_PRODUCER
    }

    /// Names and values, in a fixed order.
    pub fn pairs(&self) -> impl Iterator<Item = (&'static str, Cow<'_, str>)> {
        let texts = self.texts().into_iter();
        let epoch = self
            .story_epoch
            .map(|epoch| (STORY_EPOCH, epoch.to_string().into()));
        texts
            .filter_map(|(name, value)| Some((name, value?.into())))
            .chain(epoch)
    }

    /// The attributes of a delivery by a job. If SQS has no room for its `redelivery`, the `tracestate` goes.
    #[must_use]
    pub fn leaving_room_for_redelivery(&self) -> Cow<'_, Self> {
        if self.pairs().count() < MAX_ATTRIBUTES {
            return Cow::Borrowed(self);
        }
        let parent = self.trace.as_ref().map(TraceContext::parent);
        Cow::Owned(Self {
            trace: parent.map(TraceContext::of_stored),
            ..self.clone()
        })
    }

    /// Adds the trace context, unless the message has no room for it beside a body of this size.
    #[must_use]
    pub fn with_trace(mut self, trace: Option<TraceContext>, body: usize) -> Self {
        self.trace = trace;
        if body + Self::size_of(self.texts()) > MAX_WITH_ATTRIBUTES {
            self.trace = None;
        }
        self
    }

    fn texts(&self) -> [(&'static str, Option<&str>); 9] {
        [
            ("message_type", Some(self.message_type.as_str())),
            ("family", self.family.as_deref()),
            ("topic", Some(self.topic.as_str())),
            ("correlation_id", Some(self.correlation_id.as_str())),
            ("producer_id", Some(self.producer_id.as_str())),
            ("system_id", Some(self.system_id.as_str())),
            ("som_version", Some(self.som_version.as_str())),
            (TRACEPARENT, self.trace.as_ref().map(TraceContext::parent)),
            (TRACESTATE, self.trace.as_ref().and_then(TraceContext::state)),
        ]
    }

    /// What attributes count towards [`MAX_WITH_ATTRIBUTES`]: name, type (`String`) and value each,
    /// in bytes.
    #[must_use]
    pub fn size_of<const N: usize>(members: [(&'static str, Option<&str>); N]) -> usize {
        members
            .iter()
            .filter_map(|(name, value)| value.map(|v| name.len() + "String".len() + v.len()))
            .sum()
    }
}

/// What a message is about, as its payload says.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct About {
    /// The digest of its `payload.story_id`, if that is a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story: Option<[u8; 16]>,
    /// That `story_id` itself, unless it is longer than [`MAX_STORY_ID`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// A snapshot's sequence number, in canonical form, if it has one of at most 30 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence_number: Option<String>,
}

impl About {
    /// Reads it from the bytes of a message that the bus has accepted.
    #[must_use]
    pub fn of_message(body: &[u8], attributes: &Attributes) -> Self {
        let document = Document::parse(body).ok();
        let payload = document
            .as_ref()
            .and_then(|document| document.root().get("payload"));
        payload.map_or_else(Self::default, |payload| {
            Self::of(payload, attributes.is_snapshot())
        })
    }

    /// Reads it from a payload. `snapshot` says whether the payload is that of a `story.context`.
    #[must_use]
    pub fn of(payload: Value<'_>, snapshot: bool) -> Self {
        let story_id = payload.get("story_id").and_then(Value::as_str);
        let number = payload.get("sequence_number").filter(|_| snapshot);
        Self {
            story: story_id.map(story_digest),
            story_id: story_id.filter(|id| id.len() <= MAX_STORY_ID).map(str::to_owned),
            sequence_number: number
                .and_then(Value::as_number)
                .map(|number| number.canonical().into_owned())
                .filter(|number| number.len() <= 30),
        }
    }
}

/// A message as it is handed to the topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    /// The workspace, which is the topic.
    pub workspace: WorkspaceId,
    /// The message id; with the workspace, the deduplication id.
    pub message_id: MessageId,
    /// The correlation id; with the workspace, the order group.
    pub correlation_id: CorrelationId,
    /// The story it is a snapshot of, if it is one.
    pub story: Option<[u8; 16]>,
    /// The producer's bytes, unchanged.
    pub body: Bytes,
    /// Its attributes.
    pub attributes: Attributes,
    /// What it is about, for the archive.
    pub about: About,
    /// The claim by which it is published.
    pub claim: Claim,
}

impl Publication {
    /// The story that it names, unless it is a snapshot.
    #[must_use]
    pub fn event_story(&self) -> Option<[u8; 16]> {
        self.about.story.filter(|_| !self.attributes.is_snapshot())
    }
}

/// The right to publish a message: held by one attempt, for a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The record's `attempt`.
    pub attempt: Token,
    /// No publication may begin at or after this time.
    pub until: Millis,
}
