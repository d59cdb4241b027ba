//! Why a story was not saved.

use crate::envelope::InvalidEnvelope;
use crate::message::Invalid;
use crate::outbox::{EnqueueError, Trouble};

/// Nothing was enqueued. After [`Invalid`](Self::Invalid), [`Violation`](Self::Violation) and
/// [`Conflict`](Self::Conflict) the transaction can go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SaveError {
    /// The state or the message cannot be used. The text names the member.
    #[error("{0}")]
    Invalid(String),
    /// Validation has found that a bus would refuse the message.
    #[error("{rule}{}{path}: {text}", if path.is_empty() { "" } else { " at " })]
    Violation {
        /// The id of the rule.
        rule: String,
        /// The JSON Pointer to the member, or empty for the whole message.
        path: String,
        /// What is wrong.
        text: String,
    },
    /// The story's order forbids this.
    #[error("{text}")]
    Conflict {
        /// The id of the rule that the bus would refuse it with.
        rule: &'static str,
        /// What is forbidden, and what to do.
        text: String,
    },
    /// A save that commits by itself would outlive a failure of the program's own work.
    #[error("the connection has no open transaction: begin one, and do your own work in it too")]
    NoTransaction,
    /// The database lacks a table.
    #[error("{0}: run `storybus outbox migrate` and `StoryOutbox::create_table` first")]
    NoTable(#[source] Trouble),
    /// The database failed. After [`EnqueueError::Conflict`], repeat the whole transaction.
    #[error(transparent)]
    Outbox(#[from] EnqueueError),
}

impl From<sqlx::Error> for SaveError {
    fn from(error: sqlx::Error) -> Self {
        let trouble = Trouble::from(error);
        if trouble.is_absent() {
            Self::NoTable(trouble)
        } else if trouble.is_conflict() {
            Self::Outbox(EnqueueError::Conflict(trouble))
        } else {
            Self::Outbox(EnqueueError::Outbox(trouble.into()))
        }
    }
}

impl From<InvalidEnvelope> for SaveError {
    fn from(error: InvalidEnvelope) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<Invalid> for SaveError {
    fn from(error: Invalid) -> Self {
        Self::Invalid(error.to_string())
    }
}

pub(super) fn invalid(text: impl Into<String>) -> SaveError {
    SaveError::Invalid(text.into())
}
