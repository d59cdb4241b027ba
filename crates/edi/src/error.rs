//! What can go wrong.

use storybus_sender::outbox::{EnqueueError, OperatorError, OutboxError};

/// A partner's configuration cannot be used. The text names the setting, and never a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {reason}")]
pub struct ConfigError {
    setting: String,
    reason: String,
}

impl ConfigError {
    pub(crate) fn new(setting: impl Into<String>, reason: impl Into<String>) -> Self {
        Self {
            setting: setting.into(),
            reason: reason.into(),
        }
    }
}

/// An operation changed nothing, or the database did not confirm it. It is safe to repeat.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input breaks a rule. A caller's transaction can go on.
    #[error("{detail} ({rule})")]
    Refused {
        /// One of [`crate::rule`].
        rule: &'static str,
        /// Names the partner and the fault.
        detail: String,
    },
    /// The EDI tables do not exist, or this role may not use them.
    #[error(
        "the EDI tables are missing, or this user may not write them: run `storybus outbox migrate --edi` as the \
         database's owner; `storybus outbox schema --edi` prints the SQL and the GRANTs. If this outbox has \
         used those of another one, first read CHANGELOG.md#separate-two-outboxes"
    )]
    NoTables,
    /// As from the outbox's own `enqueue`. After a conflict, repeat the whole transaction.
    #[error(transparent)]
    Enqueue(EnqueueError),
    /// The database failed.
    #[error("the database failed: {0}")]
    Database(String),
}

impl Error {
    /// Whether the database has failed or was busy, so that the same call may succeed later.
    #[must_use]
    pub fn is_of_database(&self) -> bool {
        matches!(self, Self::Database(_) | Self::Enqueue(EnqueueError::Conflict(_)))
    }

    pub(crate) fn refused(rule: &'static str, detail: impl AsRef<str>) -> Self {
        Self::Refused {
            rule,
            detail: storybus_client::text::clean(detail.as_ref()),
        }
    }
}

impl From<OutboxError> for Error {
    fn from(error: OutboxError) -> Self {
        match error {
            OutboxError::Absent | OutboxError::Forbidden(_) => Self::NoTables,
            OutboxError::Database(trouble) | OutboxError::Unreachable(trouble) => {
                Self::Database(trouble.to_string())
            }
            other => Self::Database(other.to_string()),
        }
    }
}

impl From<EnqueueError> for Error {
    fn from(error: EnqueueError) -> Self {
        match error {
            EnqueueError::Outbox(error) => error.into(),
            other => Self::Enqueue(other),
        }
    }
}

impl From<OperatorError> for Error {
    fn from(error: OperatorError) -> Self {
        match error {
            OperatorError::Outbox(error) => error.into(),
            other => Self::Database(other.to_string()),
        }
    }
}

impl From<sqlx::Error> for Error {
    fn from(error: sqlx::Error) -> Self {
        EnqueueError::from(error).into()
    }
}
