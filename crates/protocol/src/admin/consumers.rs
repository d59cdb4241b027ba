//! Consumers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::members::{Warning, members, null_is_empty, nullable};
use super::notices::NoticeSettings;
use super::secrets::ClientSecret;
use crate::id::{ConnectionId, WorkspaceId};
#[cfg(feature = "schema")]
use crate::schema::{ConsumerId, DisplayName, RoleArn, ShortText, TypePattern, UniqueList};
use crate::skills::Registration;
use crate::time::{Millis, rfc3339};

/// A consumer. An empty list in its filter matches everything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Consumer {
    /// Its id, which is also its OAuth client id.
    #[cfg_attr(feature = "schema", schemars(with = "ConsumerId"))]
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
    /// The AWS role that may read its queue directly, on AWS.
    pub reader_role_arn: Option<String>,
    /// The endpoint that the bus posts its messages to. Only admins see its path and query.
    #[serde(default)]
    pub push_url: Option<String>,
    /// Whether it may start replays and redrives of its own queue.
    #[serde(default)]
    pub self_service: bool,
    /// What it reads at `…/skills`.
    #[serde(default, deserialize_with = "crate::skills::known_members")]
    pub registrations: Vec<Registration>,
    /// The names of the headers that each push has besides the bus's own. Values are never shown.
    #[serde(default)]
    pub push_headers: Vec<String>,
    /// For admins, a digest of each of these headers, which tells definitions whether its value differs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub push_header_digests: Vec<String>,
    /// The most requests at a time to its endpoint, if that is not the deployment's default.
    #[serde(default)]
    pub push_concurrency: Option<u32>,
    /// The certificates in PEM that its endpoint is trusted by, instead of the public authorities.
    #[serde(default)]
    pub push_trust: Option<String>,
    /// How the bus gets the OAuth 2 tokens for its endpoint. The client secret is never shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_oauth2: Option<PushOAuth2>,
    /// For admins, a digest of that client secret, which `apply` compares with its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_oauth2_digest: Option<String>,
    /// Where its notices go.
    #[serde(flatten)]
    pub notices: NoticeSettings,
    /// Whether receives find nothing for now.
    pub paused: bool,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
    /// In the answer to a write: when the new filter applies everywhere, if it does not yet.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub settled_by: Option<Millis>,
    /// In the answer to a write: valid settings that match no message.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

members! {
    /// The settings of a new consumer, or those that change. The lengths of the three lists of its
    /// filter multiply to at most 150.
    ConsumerMembers {
        /// 1 to 200 characters. A new consumer needs it.
        #[schema(with = "DisplayName", extend("x-create" = "required"))]
        name: String,
        /// The types that it receives: exact types, `family.*` or `*`. Empty: all.
        #[schema(with = "UniqueList<TypePattern>", length(max = 150))]
        message_types: Vec<String>,
        /// The beginnings of the topics that it receives. Empty: all.
        #[schema(with = "UniqueList<ShortText>", length(max = 150))]
        topic_prefixes: Vec<String>,
        /// The systems whose messages it receives. Empty: all.
        #[schema(with = "UniqueList<ShortText>", length(max = 150))]
        sources: Vec<String>,
        /// After so many receives a message becomes a dead letter: 1 to 1,000. The default is 5.
        #[schema(range(min = 1, max = 1000), extend("x-default" = 5))]
        max_receives: Option<i64> = "nullable",
        /// How long a received message is hidden: 1 to 43,200. The default is 60.
        #[schema(range(min = 1, max = 43_200), extend("x-default" = 60))]
        visibility_seconds: Option<i64> = "nullable",
        /// The AWS role that may read its queue directly, on AWS.
        #[schema(with = "RoleArn")]
        reader_role_arn: Option<String> = "nullable",
        /// The endpoint that the bus posts its messages to. Without one, the consumer pulls.
        #[schema(length(max = 2000))]
        push_url: Option<String> = "nullable",
        /// Whether it may start replays and redrives of its own queue. The default is `true`.
        self_service: Option<bool> = "nullable",
        /// What it reads at `…/skills`: at most 100, and 32 KiB as JSON. Each pair of `skill_id` and
        /// `instance_label` may occur once.
        #[schema(length(max = 100))]
        registrations: Vec<Registration> = "null_is_empty",
        /// Headers of each push, as `Name: value`. A name alone keeps the stored value, but not for
        /// another host.
        #[schema(length(max = 10))]
        push_headers: Vec<String> = "null_is_empty",
        /// The most requests at a time to the endpoint: 1 to 50. The default is 16, on AWS 50.
        #[schema(range(min = 1, max = 50))]
        push_concurrency: Option<i64> = "nullable",
        /// Certificates in PEM: the endpoint's own, or its authority. No other is trusted then.
        #[schema(length(max = 16_384))]
        push_trust: Option<String> = "nullable",
        /// OAuth 2 client credentials, with which the bus gets a bearer token for each push.
        push_oauth2: Option<PushOAuth2Members> = "nullable",
        /// The address that the bus posts notices to. Its origin alone keeps the stored address.
        #[schema(length(max = 2000))]
        notice_url: Option<String> = "nullable",
        /// The format of the notices: `json`, which Slack and Mattermost take, or `teams`. The default is `json`.
        notice_format: Option<String> = "nullable",
        /// A secret that signs the notices: `whsec_` and 24 to 64 bytes in base64. The text `whsec_…` keeps the stored one.
        notice_secret: Option<String> = "nullable",
        /// Whether receives find nothing while messages wait. Only in a change.
        #[schema(extend("x-create" = "absent"))]
        paused: bool,
        /// Whether its access is blocked. Only in a change.
        #[schema(extend("x-create" = "absent"))]
        disabled: bool,
    }
}

/// How the bus gets the OAuth 2 tokens for a push endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PushOAuth2 {
    /// The token endpoint. Only admins see its path and query.
    pub token_url: String,
    /// The bus's client id at the token endpoint.
    pub client_id: String,
    /// The scopes that the bus asks for, separated by spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Further parameters of a request for a token. Only admins see them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, String>,
}

/// The OAuth 2 client credentials for a push endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(
    deny_unknown_fields,
    expecting = "a table with token_url, client_id and client_secret"
)]
pub struct PushOAuth2Members {
    /// The token endpoint. The rules for `push_url` apply to it.
    #[cfg_attr(feature = "schema", schemars(length(max = 2000)))]
    pub token_url: String,
    /// The bus's client id at the token endpoint: 1 to 1,000 characters.
    pub client_id: String,
    /// Its secret: 1 to 4,096 characters. Without it, the stored secret stays, unless the host or the
    /// port of `token_url` or `push_url` changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<ClientSecret>,
    /// The scopes to ask for, separated by spaces: 1 to 1,000 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// At most 10 further parameters, such as `audience`. Each value is a string of 1 to 1,000 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Map<String, Value>>,
}
