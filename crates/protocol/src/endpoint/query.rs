//! The query parameters of the endpoints. A refusal lists the faults in the order of the fields.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::admin::StoryTrouble;
use crate::id::{ConnectionId, ConnectionKind, MessageId};
use crate::time::{Millis, ceil_millis};
use crate::type_pattern::TypePattern;

/// How many entries a page has unless the request says otherwise.
pub const DEFAULT_PAGE: usize = 100;
/// The most entries of a page.
pub const MAX_PAGE: usize = 1000;
/// The most dead letters of a page, which has their envelopes.
pub const MAX_DEAD_LETTERS: usize = 100;

/// The size of a page, from 1 to `MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct PageSize<const MAX: usize, const DEFAULT: usize>(pub usize);

/// The size of an ordinary page.
pub type Limit = PageSize<MAX_PAGE, DEFAULT_PAGE>;

impl<const MAX: usize, const DEFAULT: usize> Default for PageSize<MAX, DEFAULT> {
    fn default() -> Self {
        Self(DEFAULT)
    }
}

impl<'de, const MAX: usize, const DEFAULT: usize> Deserialize<'de> for PageSize<MAX, DEFAULT> {
    fn deserialize<D: Deserializer<'de>>(parameter: D) -> Result<Self, D::Error> {
        parsed(parameter, &format!("a whole number, 1 to {MAX}"), |text| {
            let size = text.parse().ok().filter(|size| (1..=MAX).contains(size));
            size.filter(|_| !text.starts_with('+')).map(Self)
        })
    }
}

fn parsed<'de, D: Deserializer<'de>, T>(
    parameter: D,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    parse(&String::deserialize(parameter)?).ok_or_else(|| D::Error::custom(format!("must be {expected}")))
}

fn message_id<'de, D: Deserializer<'de>>(parameter: D) -> Result<Option<MessageId>, D::Error> {
    parsed(parameter, "a message id, which is a UUID", |text| {
        text.parse().ok()
    })
    .map(Some)
}

fn producer_id<'de, D: Deserializer<'de>>(parameter: D) -> Result<Option<ConnectionId>, D::Error> {
    let is_producer = |id: &ConnectionId| id.kind() == ConnectionKind::Producer;
    parsed(parameter, "the id of a producer: p…", |text| {
        text.parse().ok().filter(is_producer)
    })
    .map(Some)
}

fn type_pattern<'de, D: Deserializer<'de>>(parameter: D) -> Result<Option<TypePattern>, D::Error> {
    parsed(parameter, "a message type, `family.*` or `*`", |text| {
        text.parse().ok()
    })
    .map(Some)
}

fn time<'de, D: Deserializer<'de>>(parameter: D) -> Result<Option<Millis>, D::Error> {
    parsed(parameter, "a time in RFC 3339", ceil_millis).map(|millis| Some(Millis(millis)))
}

fn mark<'de, D: Deserializer<'de>>(parameter: D) -> Result<Option<StoryTrouble>, D::Error> {
    let names = StoryTrouble::FILTERS.map(StoryTrouble::name).join(", ");
    parsed(parameter, &format!("one of {names}"), StoryTrouble::filter_named).map(Some)
}

fn mark_name<S: serde::Serializer>(mark: &Option<StoryTrouble>, to: S) -> Result<S::Ok, S::Error> {
    mark.map(StoryTrouble::name).serialize(to)
}

/// A page of a list.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PageQuery {
    /// The `next` of the page before.
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
}

/// A page of the workspaces.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WorkspacePageQuery {
    /// The `next` of the page before.
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::id::WorkspaceId>"))]
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
}

/// A page of a list of clients.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClientPageQuery {
    /// The `next` of the page before.
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::schema::ClientId>"))]
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
}

/// A page whose size the bus chooses.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AfterQuery {
    /// The `next` of the page before.
    pub after: Option<String>,
}

/// A page of dead letters.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeadLetterQuery {
    /// The `next` of the page before.
    pub after: Option<String>,
    /// How many at most.
    pub max: PageSize<MAX_DEAD_LETTERS, 10>,
    /// Only the dead letters of this message, found directly. In any letter case.
    #[serde(deserialize_with = "message_id")]
    pub message_id: Option<MessageId>,
}

/// Selects push attempts.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PushAttemptQuery {
    /// Only the attempts at this message.
    #[serde(deserialize_with = "message_id")]
    pub message_id: Option<MessageId>,
}

/// A page of findings.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FindingQuery {
    /// Only this workspace.
    pub tenant: Option<String>,
    /// The `next` of the page before.
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
}

/// A page of the activity.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ActivityQuery {
    /// The `next` of the page before.
    pub before: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
    /// Only refusals by this rule.
    pub rule: Option<String>,
    /// Only this producer's.
    #[serde(deserialize_with = "producer_id")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::schema::ProducerId>"))]
    pub producer: Option<ConnectionId>,
    /// Only this type or family.
    #[serde(deserialize_with = "type_pattern")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::schema::TypePattern>"))]
    pub message_type: Option<TypePattern>,
    /// Only messages with this message id, correlation id or story id.
    pub id: Option<String>,
    /// Only accepted messages, or only refused ones.
    pub accepted: Option<bool>,
    /// Nothing before this time.
    #[serde(deserialize_with = "time")]
    pub from: Option<Millis>,
    /// Only before this time.
    #[serde(deserialize_with = "time")]
    pub to: Option<Millis>,
}

/// Selects the refusals that are counted.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RefusalQuery {
    /// Only this producer's.
    #[serde(deserialize_with = "producer_id")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<crate::schema::ProducerId>"))]
    pub producer: Option<ConnectionId>,
}

/// A page of the audit.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AuditQuery {
    /// The `next` of the page before.
    pub before: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
    /// Only entries that have all these words, whatever their case and accents. A page may then be short
    /// and still have a `next`.
    pub search: Option<String>,
}

/// A page of the stories.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoryListQuery {
    /// The `next` of the page before.
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
    /// Only entries that have all these words, whatever their case and accents. A page may then be short
    /// and still have a `next`.
    pub search: Option<String>,
    /// Only stories with this mark. `interrupted_and_refused` selects those with both marks. A page may
    /// then be short and still have a `next`.
    #[serde(deserialize_with = "mark", serialize_with = "mark_name")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<super::schema::Mark>"))]
    pub mark: Option<StoryTrouble>,
}

/// Names a story.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryQuery {
    /// The story.
    pub story_id: String,
}

/// A page of a story's history.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryHistoryQuery {
    /// The story.
    pub story_id: String,
    /// The `next` of the page before.
    pub before: Option<String>,
}

/// Names the message with which another is compared.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DifferenceQuery {
    /// The id of the earlier message.
    pub since: String,
}

/// A page of the archive. The bus checks the selection as that of a replay.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ArchiveQuery {
    /// Nothing before this time.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub from: Option<String>,
    /// Only before this time.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub to: Option<String>,
    /// Only these types: exact ones, `family.*` or `*`. Repeat the parameter for each.
    pub message_types: Option<Vec<String>>,
    /// Only the snapshots of these stories. Repeat the parameter for each.
    #[cfg_attr(feature = "schema", schemars(length(max = 100)))]
    pub story_ids: Option<Vec<String>>,
    /// With `story_ids`: their events too.
    pub with_events: Option<bool>,
    /// Only these correlation ids. Repeat the parameter for each.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Vec<crate::id::CorrelationId>>"))]
    #[cfg_attr(feature = "schema", schemars(length(max = 100)))]
    pub correlation_ids: Option<Vec<String>>,
    /// Only these messages, which need no `from`. Repeat the parameter for each.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Vec<MessageId>>"))]
    #[cfg_attr(feature = "schema", schemars(length(max = 100)))]
    pub message_ids: Option<Vec<String>>,
    /// The `next` of the page before.
    pub after: Option<String>,
    /// How many entries at most.
    pub limit: Limit,
}
