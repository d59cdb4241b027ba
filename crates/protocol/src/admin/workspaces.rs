//! Workspaces, on the wire `tenants`.

use serde::{Deserialize, Serialize};

use super::members::{members, nullable};
use crate::id::WorkspaceId;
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

members! {
    /// The settings of a new workspace, or those that change.
    TenantMembers {
        /// 1 to 200 characters. A new workspace needs it.
        name: String,
        /// Whether message types without a schema are rejected. The default is `false`.
        strict_message_types: Option<bool> = "nullable",
    }
}
