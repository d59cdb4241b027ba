//! Operators.

use serde::{Deserialize, Deserializer, Serialize};

use super::members::{members, null_is_absent, nullable};
use super::secrets::ClientSecret;
use crate::id::{ConnectionId, WorkspaceId};
use crate::newer::{StandIn, or_stand_in};
use crate::rights::{OperatorRole, Rights};
#[cfg(feature = "schema")]
use crate::schema::{DisplayName, OperatorId, RoleArn, UniqueList};
use crate::time::{Millis, rfc3339};

/// An operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Operator {
    /// Its id, which is also its OAuth client id.
    #[cfg_attr(feature = "schema", schemars(with = "OperatorId"))]
    pub client_id: ConnectionId,
    /// Its name, for people.
    pub name: String,
    /// Its role and workspaces.
    ///
    /// A role that only a newer bus knows is read as `Viewer`.
    #[serde(flatten, deserialize_with = "answered_rights")]
    pub rights: Rights,
    /// The AWS role that it may log in with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role_arn: Option<String>,
    /// Whether its access is blocked.
    pub disabled: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
}

members! {
    /// The settings of a new operator, or those that change.
    OperatorMembers {
        /// 1 to 200 characters. A new operator needs it.
        #[schema(with = "DisplayName", extend("x-create" = "required"))]
        name: String,
        /// `viewer`, `reader`, `operator` or `admin`. A new operator needs it.
        #[schema(with = "OperatorRole", extend("x-create" = "required"))]
        role: String,
        /// The ids of the workspaces in which the role applies, at most 100. Empty: all.
        #[schema(with = "UniqueList<WorkspaceId>", length(max = 100))]
        tenants: Vec<String> = "null_is_absent",
        /// The AWS role that it may log in with.
        #[schema(with = "RoleArn")]
        role_arn: Option<String> = "nullable",
        /// Whether its access is blocked. Only in a change.
        #[schema(extend("x-create" = "absent"))]
        disabled: bool,
    }
}

/// A ticket that signs an operator in to the console once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Ticket {
    /// The value for `/console/sign-in?ticket=`.
    pub ticket: ClientSecret,
    /// For how many seconds it can be used.
    pub expires_in: u64,
}

impl Ticket {
    /// A ticket that can be used for `expires_in` seconds.
    #[must_use]
    pub fn new(ticket: ClientSecret, expires_in: u64) -> Self {
        Self { ticket, expires_in }
    }
}

impl StandIn for OperatorRole {
    const FOR_UNKNOWN: Self = Self::Viewer;
}

/// Stored rights and settings stay strict.
fn answered_rights<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Rights, D::Error> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Answered {
        #[serde(deserialize_with = "or_stand_in")]
        role: OperatorRole,
        tenants: Vec<WorkspaceId>,
    }
    Answered::deserialize(deserializer).map(|Answered { role, tenants }| Rights { role, tenants })
}
