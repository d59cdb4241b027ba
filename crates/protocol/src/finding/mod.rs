//! What needs an operator's attention, why, and what to do next.
//!
//! The bus decides all of this. The console and the command line only print it.

mod cause;
mod trend;

use serde::{Deserialize, Serialize};

use crate::id::{ConnectionId, WorkspaceId};
use crate::newer::{StandIn, or_stand_in};

pub use crate::next_step::NextStep;
pub use cause::FindingCause;
pub use trend::{FlowCounts, QueueTrend};

/// One thing that an operator should know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Finding {
    /// What it is about.
    pub subject: Subject,
    /// What the evidence shows.
    pub cause: FindingCause,
    /// How urgent it is.
    ///
    /// One that only a newer bus knows is read as `Warning`.
    #[serde(deserialize_with = "or_stand_in")]
    pub severity: Severity,
    /// The cause and the trend in a few words, for people.
    pub summary: String,
    /// Of a backlog: whether it shrinks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trend: Option<QueueTrend>,
    /// What to do, the first step first.
    pub next: Vec<NextStep>,
}

/// What a finding is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Subject {
    /// A consumer.
    Consumer {
        /// The workspace.
        tenant: WorkspaceId,
        /// The client.
        client_id: ConnectionId,
    },
    /// A producer.
    Producer {
        /// The workspace.
        tenant: WorkspaceId,
        /// The client.
        client_id: ConnectionId,
    },
    /// A story.
    Story {
        /// The workspace.
        tenant: WorkspaceId,
        /// The story.
        story_id: String,
    },
    /// A whole workspace.
    Workspace {
        /// The workspace.
        tenant: WorkspaceId,
    },
    /// The bus itself.
    #[serde(other)]
    Bus,
}

impl Subject {
    /// Its workspace, unless it is the bus itself.
    #[must_use]
    pub fn workspace(&self) -> Option<&WorkspaceId> {
        match self {
            Self::Consumer { tenant, .. }
            | Self::Producer { tenant, .. }
            | Self::Story { tenant, .. }
            | Self::Workspace { tenant } => Some(tenant),
            Self::Bus => None,
        }
    }

    /// The id of the client, the story or the workspace. Empty for the bus itself.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Consumer { client_id, .. } | Self::Producer { client_id, .. } => client_id.as_str(),
            Self::Story { story_id, .. } => story_id,
            Self::Workspace { tenant } => tenant.as_str(),
            Self::Bus => "",
        }
    }
}

/// How urgent a finding is, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Messages do not arrive, or the bus is at risk.
    Critical,
    /// Some messages have not arrived, and others go on.
    Error,
    /// Messages may be late.
    Warning,
    /// An operator has chosen this state.
    Intended,
    /// It ends by itself.
    Notice,
}

impl Severity {
    /// Whether an operator should act.
    #[must_use]
    pub fn needs_attention(self) -> bool {
        self <= Self::Warning
    }
}

impl StandIn for Severity {
    const FOR_UNKNOWN: Self = Self::Warning;
}
