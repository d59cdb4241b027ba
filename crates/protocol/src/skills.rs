//! The skills that an operator has registered for a consumer: the answer of `…/skills`.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// One configured instance of a skill. The bus stores it and does not interpret it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Registration {
    /// The skill's id.
    pub skill_id: String,
    /// The skill's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skill_version: Option<String>,
    /// Tells this instance from others of the same skill.
    pub instance_label: String,
    /// The instance's settings, nested at most 16 deep.
    pub values: Map<String, Value>,
    /// Whether the consumer should not run it for now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
}

/// Reads the registrations of an answer without the members that only a newer bus knows. In a request
/// those are mistakes.
pub fn known_members<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Registration>, D::Error> {
    #[derive(Deserialize)]
    #[serde(remote = "Registration")]
    struct Members {
        skill_id: String,
        skill_version: Option<String>,
        instance_label: String,
        values: Map<String, Value>,
        paused: Option<bool>,
    }
    #[derive(Deserialize)]
    struct Answered(#[serde(with = "Members")] Registration);
    Ok(Vec::deserialize(deserializer)?
        .into_iter()
        .map(|Answered(one)| one)
        .collect())
}

impl Registration {
    /// A registration without a version or values.
    pub fn new(skill_id: impl Into<String>, instance_label: impl Into<String>) -> Self {
        Self {
            skill_id: skill_id.into(),
            skill_version: None,
            instance_label: instance_label.into(),
            values: Map::new(),
            paused: None,
        }
    }
}
