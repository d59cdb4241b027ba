//! The limits that differ from bus to bus.

use serde::{Deserialize, Serialize};

/// What this bus refuses although it is valid elsewhere. The default has no limits, but allows push
/// endpoints only on the public internet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Limits {
    /// The networks in which push endpoints may be, besides the public internet.
    pub push_networks: Vec<String>,
    /// How the ARN of every AWS role must begin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role_arn_prefix: Option<String>,
    /// The most workspaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_tenants: Option<u32>,
    /// The most consumers of a workspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_consumers: Option<u32>,
}
