//! Why an action was not carried out.

use storybus_sender::outbox::{OperatorError, OutboxError, State};
use storybus_sender::{Key, Target};

/// An action was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The outbox lacks the message, or the message's status does not allow the action.
    #[error(transparent)]
    Refused(OperatorError),
    /// A release has freed nothing.
    #[error(transparent)]
    NotReleased(#[from] ReleaseRefusal),
    /// The outbox's database has failed.
    #[error(transparent)]
    Outbox(#[from] OutboxError),
    /// The EDI tables could not be read or written.
    #[error(transparent)]
    Edi(#[from] storybus_edi::Error),
}

/// Why a release has freed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReleaseRefusal {
    /// The evidence does not tell which documents may be sent again. The error says why.
    #[error(transparent)]
    Unclear(storybus_edi::Error),
    /// The message with this key is pending or parked.
    #[error("{0} is {1} and may still be sent: drop it first")]
    Unfinished(Key, State),
    /// The chosen documents of this message were released before, and it has others.
    #[error("nothing more of {0} is released")]
    NothingMore(Key),
    /// The message has no reserved number.
    #[error("no reference is reserved for the message {0} to {1}")]
    NothingReserved(Key, Target),
}

impl From<OperatorError> for AdminError {
    fn from(error: OperatorError) -> Self {
        match error {
            OperatorError::Outbox(error) => Self::Outbox(error),
            refusal => Self::Refused(refusal),
        }
    }
}
