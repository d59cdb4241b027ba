//! The causes of findings.

use serde::{Deserialize, Serialize};

use super::trend::FlowCounts;
use crate::admin::{MissingTakedown, RefusedSnapshot};
use crate::failing::{FailingMessage, FailurePattern};
use crate::problem::{Problem, RefusalStreak};
use crate::push::{LastAnswer, NO_OAUTH2_TOKEN};
use crate::time::{Millis, rfc3339};

/// What the evidence shows. Later releases add codes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "code", rename_all = "snake_case")]
pub enum FindingCause {
    /// An admin has blocked the consumer's access.
    Disabled,
    /// An operator has paused the consumer.
    Paused {
        /// Who has paused it. Not for the consumer itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<String>,
        /// When the pause began.
        #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
        since: Option<Millis>,
    },
    /// The consumer has no secret, so it cannot log in.
    NoSecret,
    /// Messages wait, and the consumer does not receive them.
    NotReading {
        /// When the consumer last received or returned a message.
        #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
        since: Option<Millis>,
    },
    /// Messages wait for too long, and the evidence shows no cause.
    Behind {
        /// The queue's recent traffic, if it is known.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        counts: Option<FlowCounts>,
        /// The oldest message that fails.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failing: Option<FailingMessage>,
        /// Whether the consumer has an endpoint.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pushed: bool,
        /// The last request that delivered nothing.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last_failure: Option<LastAnswer>,
    },
    /// The consumer's messages succeed, and its queue will soon be empty.
    CatchingUp,
    /// Messages wait, because the bus is held after a restore.
    BusHeld,
    /// The consumer belongs to a demo that has ended.
    WaitsForDemo,
    /// Three messages have failed since the consumer's last success, which is at least a minute old.
    NothingSucceeds {
        /// The oldest message that fails.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failing: Option<FailingMessage>,
    },
    /// The consumer's oldest message fails while others succeed, or is held. Its pattern says which.
    MessageFails {
        /// The oldest message that fails.
        failing: FailingMessage,
    },
    /// The endpoint answered 410, so nothing is sent to it.
    EndpointGone,
    /// The bus was started without pushes.
    PushesSwitchedOff,
    /// Messages wait for the endpoint's `Retry-After`.
    EndpointAskedToWait {
        /// When the wait ends.
        #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
        until: Option<Millis>,
    },
    /// The endpoint takes no message at all.
    EndpointDown {
        /// The last request that delivered nothing.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last_failure: Option<LastAnswer>,
    },
    /// One push fails while others succeed, or nothing succeeds.
    EndpointFails {
        /// The oldest message that fails.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failing: Option<FailingMessage>,
        /// The last request that delivered nothing.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last_failure: Option<LastAnswer>,
    },
    /// The consumer may still show stories that were killed or spiked.
    TakedownMissing {
        /// How many stories the consumer may still show.
        count: u64,
        /// The newest five of those stories.
        stories: Vec<MissingTakedown>,
    },
    /// The consumer has dead letters.
    DeadLetters,
    /// Dead letters of the consumer have expired.
    DeadLettersExpired,
    /// The consumer's messages keep the archive above its size limit.
    HoldsArchive,
    /// The bus has refused the producer's messages since its last accepted one.
    Refused {
        /// The refusals.
        refusals: RefusalStreak,
    },
    /// The producer has published nothing for twice its longest pause.
    Silent {
        /// The producer's longest pause.
        longest_pause_seconds: u64,
    },
    /// The story is still live after a refused kill, or another refused ending.
    KillRefused {
        /// The refusal.
        refused_snapshot: RefusedSnapshot,
    },
    /// The story's last publish was interrupted, and a later snapshot was refused.
    InterruptedAndRefused {
        /// The refusal.
        refused_snapshot: RefusedSnapshot,
    },
    /// Work is left after a restore.
    RestoreOpen,
    /// The bus's TLS certificate has expired, or will soon.
    CertificateExpiring {
        /// When the certificate expires.
        #[serde(with = "rfc3339")]
        #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
        until: Millis,
    },
    /// The next backup is overdue.
    BackupOverdue {
        /// When the last backup was taken.
        #[serde(with = "rfc3339")]
        #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
        last_backup_at: Millis,
    },
    /// The last two notices or more have not reached the subject's `notice_url`.
    NoticesFail {
        /// The status of the last answer, or why there was none.
        error: String,
    },
    /// A cause that only a newer bus knows.
    #[serde(other)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    Unknown,
}

impl FindingCause {
    /// Its name on a badge.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Disabled => "Disabled",
            Self::Paused { .. } => "Paused",
            Self::NoSecret => "No secret",
            Self::NotReading { .. }
            | Self::PushesSwitchedOff
            | Self::EndpointDown { .. }
            | Self::EndpointFails { .. } => "Stalled",
            Self::Behind { .. } => "Behind",
            Self::CatchingUp => "Catching up",
            Self::BusHeld => "Waits for the bus",
            Self::WaitsForDemo => "Waits for the demo",
            Self::NothingSucceeds { .. } | Self::MessageFails { .. } => "Blocked",
            Self::EndpointGone => "Endpoint gone",
            Self::EndpointAskedToWait { .. } => "Asked to wait",
            Self::TakedownMissing { .. } => "Takedown missing",
            Self::DeadLetters => "Dead letters",
            Self::DeadLettersExpired => "Dead letters expired",
            Self::HoldsArchive => "Holds the archive",
            Self::Refused { .. } => "Refused",
            Self::Silent { .. } => "Silent",
            Self::KillRefused { .. } => "Kill refused",
            Self::InterruptedAndRefused { .. } => "Interrupted and refused",
            Self::RestoreOpen => "Restore open",
            Self::CertificateExpiring { .. } => "Certificate expiring",
            Self::BackupOverdue { .. } => "Backup overdue",
            Self::NoticesFail { .. } => "Notices fail",
            Self::Unknown => "Unknown",
        }
    }

    /// Why pushes fail, if the last one was not even sent. The endpoint is then not at fault.
    #[must_use]
    pub fn why_nothing_is_sent(&self) -> Option<&'static str> {
        let (Self::EndpointDown { last_failure } | Self::EndpointFails { last_failure, .. }) = self else {
            return None;
        };
        let error = last_failure.as_ref()?.error.as_ref()?;
        (error.starts_with(NO_OAUTH2_TOKEN)).then_some("the bus gets no OAuth 2 token for its endpoint")
    }

    /// Why the messages wait, with the evidence of an [`EndpointFails`](Self::EndpointFails).
    #[must_use]
    pub fn why_pushes_fail(failing: Option<&FailingMessage>) -> &'static str {
        match failing.map(|message| message.pattern) {
            Some(FailurePattern::AmongSuccesses) => "its endpoint fails for some messages",
            _ => "its endpoint has failed every recent request",
        }
    }

    /// The problem of a consumer's health that it counts as.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        Some(match self {
            Self::Disabled => Problem::Disabled,
            Self::Paused { .. } => Problem::Paused,
            Self::NoSecret => Problem::NoSecret,
            Self::EndpointGone => Problem::PushGone,
            Self::PushesSwitchedOff
            | Self::EndpointAskedToWait { .. }
            | Self::EndpointDown { .. }
            | Self::EndpointFails { .. }
            | Self::Behind { pushed: true, .. } => Problem::PushStalled,
            Self::NothingSucceeds { .. }
            | Self::MessageFails { .. }
            | Self::Behind { failing: Some(_), .. } => Problem::NotAcknowledging,
            Self::NotReading { .. } | Self::Behind { .. } | Self::BusHeld | Self::WaitsForDemo => {
                Problem::NotReading
            }
            Self::DeadLetters => Problem::DeadLetters,
            _ => return None,
        })
    }
}
