//! What to do about a finding.

use serde::{Deserialize, Serialize};

use crate::id::MessageId;

/// A step for the finding's subject. The command line prints it as a command, and the console as a
/// link. Later releases add steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum NextStep {
    /// Enable the consumer.
    Enable,
    /// End the consumer's pause.
    Resume,
    /// Stop the AWS role that reads a paused consumer's queue.
    StopReader,
    /// Create a secret for the consumer.
    CreateSecret,
    /// Check that the consumer's program runs.
    CheckProgram,
    /// Raise the program's concurrency, or start more instances.
    AddCapacity,
    /// Let the demo's consumers take their messages.
    RunDemo,
    /// Read the consumer's log, and give up no message.
    ReadLog,
    /// Read the consumer's log, and compare its visibility timeout with its work.
    CheckVisibility,
    /// Restart the consumer's program if its handler hangs.
    RestartHandler,
    /// Wait for the message's next attempt.
    AwaitRetry,
    /// Look at the message that holds back its story.
    ShowMessage {
        /// The message.
        message_id: MessageId,
    },
    /// Make the message a dead letter, if only this one fails.
    GiveUp {
        /// The message.
        message_id: MessageId,
    },
    /// Look at what the endpoint has answered.
    ShowAttempts,
    /// Raise the consumer's `push_concurrency`.
    RaisePushConcurrency,
    /// Push all waiting messages now, by resuming the consumer.
    SendWaiting,
    /// Resume the consumer once its endpoint is back.
    ResumePushes,
    /// Start the bus with pushes.
    StartWithPushes,
    /// Look at the consumer's dead letters.
    ListDeadLetters,
    /// Replay the lost messages.
    Replay,
    /// Replay the latest snapshots of the stories whose takedowns are missing.
    ReplayTakedowns,
    /// Get the consumer to work through its queue, in which takedowns wait.
    AwaitTakedowns,
    /// Dismiss the missing takedowns, after the stories were taken down by hand.
    DismissTakedowns,
    /// Let the consumer empty its queue, or purge it.
    EmptyQueue,
    /// Look at the producer's last messages.
    ShowActivity,
    /// Look at the story.
    ShowStory,
    /// Look at what is left after the restore.
    ShowRestore,
    /// Renew the bus's certificate.
    RenewCertificate,
    /// Take a backup.
    TakeBackup,
    /// Correct or remove the address for notices.
    CheckNoticeUrl,
    /// A step that only a newer bus knows.
    #[serde(other)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    Unknown,
}

impl NextStep {
    /// The step in sentences. `None` for one that only opens a view.
    #[must_use]
    pub fn advice(self) -> Option<&'static str> {
        Some(match self {
            Self::Enable => "It cannot log in or receive until an admin enables it.",
            Self::Resume => "The bus hands it nothing until an operator resumes it.",
            Self::StopReader => {
                "A pause does not hold its AWS role, which reads the queue directly. Stop that reader, or let an \
                 admin disable the consumer."
            }
            Self::CreateSecret => "Create a secret, and configure the consumer's program with it.",
            Self::CheckProgram => {
                "Check that the consumer's program runs and can reach the bus. Messages wait for 14 days."
            }
            Self::AddCapacity => {
                "Check that its program runs, and does not hang. If it works, raise its concurrency, or start more \
                 instances."
            }
            Self::RunDemo => {
                "The demo's consumers read only while it runs. The command “storybus demo --receive” lets them take \
                 what waits."
            }
            Self::ReadLog => {
                "Nothing succeeds at present, so the messages may be good. Read the consumer's log, and give up no \
                 message during an outage."
            }
            Self::CheckVisibility => "Look in the consumer's log. It may need a longer visibility timeout.",
            Self::RestartHandler => {
                "Its handler hangs or works for long, or has returned it with a delay. Read the consumer's log, and \
                 restart a program that hangs. Give up no message during an outage."
            }
            Self::AwaitRetry => {
                "The bus cannot tell yet whether the message or the consumer is at fault. Wait for its next attempt, \
                 and read the consumer's log."
            }
            Self::GiveUp { .. } => {
                "Other messages succeed. If only this message fails, move it to the dead letters, so that its story \
                 goes on."
            }
            Self::RaisePushConcurrency => {
                "Raise its push concurrency if the endpoint can take more requests at a time, or make the endpoint \
                 faster."
            }
            Self::SendWaiting => {
                "The bus obeys the endpoint's Retry-After. If the endpoint is back early, an operator can send the \
                 waiting messages now."
            }
            Self::ResumePushes => {
                "The bus sends nothing until you resume the consumer or change its endpoint."
            }
            Self::StartWithPushes => "If this is the live bus, start it with pushes.",
            Self::ListDeadLetters => "Read the reason, fix the cause, then redrive.",
            Self::Replay => {
                "Dead letters are kept for 14 days. Replay the messages while the archive has them, and then the \
                 latest snapshots."
            }
            Self::ReplayTakedowns => {
                "Fix the consumer if it has failed, then replay the latest snapshots of these stories."
            }
            Self::AwaitTakedowns => "The takedowns are in its queue. Get the consumer to work through that.",
            Self::DismissTakedowns => {
                "If it cannot take them, have its vendor take the stories down by hand, and then dismiss them here."
            }
            Self::EmptyQueue => "Start its client, or purge its queue and its dead letters.",
            Self::RenewCertificate => "Renew it. The bus loads the new files without a restart.",
            Self::TakeBackup => "Look at the job that runs storybus backup.",
            Self::CheckNoticeUrl => {
                "Let an admin correct or remove the address for notices. The bus keeps trying."
            }
            Self::Unknown => "The bus is newer than this program. Upgrade this program, or open the console.",
            Self::ShowMessage { .. }
            | Self::ShowAttempts
            | Self::ShowActivity
            | Self::ShowStory
            | Self::ShowRestore => return None,
        })
    }
}
