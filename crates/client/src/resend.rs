//! Gives a bus that was restored from a backup the messages that it has lost.
//!
//! This is for programs that store their messages, such as the relay of `storybus-sender`. Such a program
//! names its [`KnownRestore`] in each publish. After another restore the bus answers `503 bus.restored`, so
//! no new message overtakes a lost one. The program then asks the bus what it lacks, and resends that.

#[cfg(feature = "http")]
mod requests;

use storybus_protocol::trace_context::TraceContext;

use crate::answer::Answer;

/// The newest restore after which a producer has resent its messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownRestore {
    /// The workspace that has the producer's messages. Empty if that is not known yet.
    pub workspace: String,
    /// The id of the restore, or 0 for none.
    pub restore: u64,
}

impl KnownRestore {
    /// This restore of this workspace.
    pub fn new(workspace: impl Into<String>, restore: u64) -> Self {
        Self {
            workspace: workspace.into(),
            restore,
        }
    }

    /// The restore that the producer knows in this workspace. 0 if it knows only another workspace.
    #[must_use]
    pub fn restore_of(&self, workspace: Option<&str>) -> u64 {
        if workspace == Some(&self.workspace) {
            self.restore
        } else {
            0
        }
    }
}

/// The facts that a producer must keep of an accepted message, to resend it after a restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishReceipt {
    /// The epoch of a snapshot, if it has one.
    pub story_epoch: Option<u64>,
    /// The workspace that has the message, if it is not that of the [`KnownRestore`].
    pub other_workspace: Option<String>,
}

/// The result of one attempt to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishAttempt {
    /// How it ended.
    pub answer: Answer,
    /// Empty unless the bus has the message.
    pub receipt: PublishReceipt,
}

impl From<Answer> for PublishAttempt {
    fn from(answer: Answer) -> Self {
        Self {
            answer,
            receipt: PublishReceipt::default(),
        }
    }
}

/// A message that the bus has accepted before, and may have lost.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct ResentMessage<'a> {
    /// Its unchanged bytes.
    pub envelope: &'a [u8],
    /// From its [`PublishReceipt`].
    pub story_epoch: Option<u64>,
    /// The trace context that it had.
    pub trace: Option<&'a TraceContext>,
}

impl<'a> ResentMessage<'a> {
    /// These bytes with this epoch.
    #[must_use]
    pub fn new(envelope: &'a [u8], story_epoch: Option<u64>) -> Self {
        Self {
            envelope,
            story_epoch,
            trace: None,
        }
    }

    /// The same message with this trace context.
    #[must_use]
    pub fn with_trace(self, trace: Option<&'a TraceContext>) -> Self {
        Self { trace, ..self }
    }
}

/// Without the envelope.
impl std::fmt::Debug for ResentMessage<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ResentMessage").finish_non_exhaustive()
    }
}
