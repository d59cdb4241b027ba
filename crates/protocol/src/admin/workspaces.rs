//! Workspaces, on the wire `tenants`.

use serde::{Deserialize, Serialize};

use super::members::{members, nullable};
use super::notices::NoticeSettings;
use crate::id::WorkspaceId;
#[cfg(feature = "schema")]
use crate::schema::DisplayName;
use crate::time::{Millis, rfc3339};

/// A workspace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Tenant {
    /// Its id.
    pub tenant: WorkspaceId,
    /// Its name, for people.
    pub name: String,
    /// Whether message types without a schema are rejected.
    pub strict_message_types: bool,
    /// How many days a story's last snapshot is kept after its last change. `None`: as long as the
    /// archive keeps a message, and by default 400 days for a planned story.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3650)))]
    pub snapshot_days: Option<u32>,
    /// Whether only a story's owner may publish its snapshots.
    #[serde(default)]
    pub enforce_story_owner: bool,
    /// Where its notices go.
    #[serde(flatten)]
    pub notices: NoticeSettings,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
}

members! {
    /// The settings of a new workspace, or those that change.
    TenantMembers {
        /// 1 to 200 characters. A new workspace needs it.
        #[schema(with = "DisplayName", extend("x-create" = "required"))]
        name: String,
        /// Whether message types without a schema are rejected. The default is `false`.
        #[schema(extend("x-default" = false))]
        strict_message_types: Option<bool> = "nullable",
        /// How many days a story's last snapshot is kept after its last change: 1 to 3,650. The
        /// default is the archive's time, and 400 days for a planned story unless the archive is shortened.
        #[schema(range(min = 1, max = 3650))]
        snapshot_days: Option<i64> = "nullable",
        /// Whether only a story's owner may publish its snapshots. The default is `false`.
        enforce_story_owner: Option<bool> = "nullable",
        /// The address that the bus posts notices to. Its origin alone keeps the stored address.
        #[schema(length(max = 2000))]
        notice_url: Option<String> = "nullable",
        /// The format of the notices: `json`, which Slack and Mattermost take, or `teams`. The default is `json`.
        notice_format: Option<String> = "nullable",
        /// A secret that signs the notices: `whsec_` and 24 to 64 bytes in base64. The text `whsec_…` keeps the stored one.
        notice_secret: Option<String> = "nullable",
    }
}
