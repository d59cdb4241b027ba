//! What an operator may do, and in which workspaces.

mod actions;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::WorkspaceId;

pub use actions::*;

/// The role of an operator. Each role includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum OperatorRole {
    /// Sees counts, settings and timelines.
    Viewer,
    /// Also reads what messages contain.
    Reader,
    /// Also pauses, redrives, replays, purges, and deletes dead letters.
    Operator,
    /// Also manages clients and secrets, and reads the audit. Operators of releases without roles
    /// have this one.
    #[default]
    Admin,
}

impl OperatorRole {
    /// All roles, the weakest first.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Reader, Self::Operator, Self::Admin];

    /// Its name on the wire.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Reader => "reader",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// The role with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }
}

impl fmt::Display for OperatorRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A role with the workspaces in which it applies.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Rights {
    /// The role.
    #[serde(default)]
    pub role: OperatorRole,
    /// The workspaces. Empty: all, including future ones.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = 100), extend("uniqueItems" = true)))]
    pub tenants: Vec<WorkspaceId>,
}

impl Rights {
    /// Whether the role applies in this workspace.
    #[must_use]
    pub fn covers(&self, tenant: &str) -> bool {
        self.tenants.is_empty() || self.tenants.iter().any(|id| id.as_str() == tenant)
    }

    /// Whether these are the rights of an admin of all workspaces.
    #[must_use]
    pub fn is_unlimited(&self) -> bool {
        self.role == OperatorRole::Admin && self.tenants.is_empty()
    }
}
