//! Producers.

use serde::{Deserialize, Serialize};

use super::members::{Warning, members, nullable};
use super::notices::NoticeSettings;
use crate::id::{ConnectionId, WorkspaceId};
#[cfg(feature = "schema")]
use crate::schema::{DisplayName, ProducerId, RoleArn, ShortText, TypePattern, UniqueList};
use crate::time::{Millis, rfc3339};

/// A producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Producer {
    /// Its id, which is also its OAuth client id.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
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
    /// Where its notices go.
    #[serde(flatten)]
    pub notices: NoticeSettings,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
    /// In the answer to a write: valid settings that match no message.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// A token bucket.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Rate {
    /// Refill, requests a second.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 1_000_000)))]
    pub per_second: u32,
    /// Size of the bucket.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 1_000_000)))]
    pub burst: u32,
}

members! {
    /// The settings of a new producer, or those that change.
    ProducerMembers {
        /// 1 to 200 characters. A new producer needs it.
        #[schema(with = "DisplayName", extend("x-create" = "required"))]
        name: String,
        /// The systems that it may publish for, at most 50. Each has one producer on the whole bus. A
        /// new producer needs the list, which may be empty.
        #[schema(with = "UniqueList<ShortText>", length(max = 50), extend("x-create" = "required"))]
        system_ids: Vec<String>,
        /// The types that it may publish, at most 150: exact types, `family.*` or `*`. A new producer
        /// needs the list. An empty one allows nothing.
        #[schema(with = "UniqueList<TypePattern>", length(max = 150), extend("x-create" = "required"))]
        message_types: Vec<String>,
        /// The AWS role that may publish as this producer.
        #[schema(with = "RoleArn")]
        role_arn: Option<String> = "nullable",
        /// Its rate limit. The default is none.
        rate: Option<RateMembers> = "nullable",
        /// The address that the bus posts notices to. Its origin alone keeps the stored address.
        #[schema(length(max = 2000))]
        notice_url: Option<String> = "nullable",
        /// The format of the notices: `json`, which Slack and Mattermost take, or `teams`. The default is `json`.
        notice_format: Option<String> = "nullable",
        /// A secret that signs the notices: `whsec_` and 24 to 64 bytes in base64. The text `whsec_…` keeps the stored one.
        notice_secret: Option<String> = "nullable",
        /// Whether its access is blocked. Only in a change.
        #[schema(extend("x-create" = "absent"))]
        disabled: bool,
    }
}

/// The requests that a client may make: `per_second` on average, and `burst` at once. Both are 1 to 1,000,000.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, expecting = "a table with per_second and burst")]
#[non_exhaustive]
pub struct RateMembers {
    /// Requests a second.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 1_000_000)))]
    pub per_second: i64,
    /// Requests at once.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 1_000_000)))]
    pub burst: i64,
}

impl RateMembers {
    /// A limit of `per_second` requests a second, and `burst` at once.
    #[must_use]
    pub fn new(per_second: i64, burst: i64) -> Self {
        Self { per_second, burst }
    }
}

/// Why a system id is probably a mistake. SOM allows any text, so it is neither refused nor split.
#[must_use]
pub fn system_id_mistake(id: &str) -> Option<&'static str> {
    if id.contains([',', ';']) {
        Some(
            "it is one id, not a list; give each as a separate entry. In the console, write one on each line",
        )
    } else if id.contains('*') {
        Some("an id has no wildcards; name each system. A consumer without sources receives from all")
    } else if id.trim() != id {
        Some("the space at its start or end is a part of it")
    } else {
        None
    }
}
