//! The answer next to a file: what became of the message, without its content.

use std::ffi::OsStr;

use serde::{Deserialize, Serialize};
use storybus_protocol::time::Millis;
use storybus_sender::outbox::{ArrivalStatus, Entry, MessageStatus, OpenAction};
use storybus_sender::ports::SystemClock;

/// Why a file, or a part of it, is in no message of the outbox.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) rule: &'static str,
    pub(super) detail: String,
}

impl Fault {
    pub(super) fn new(rule: &'static str, detail: impl Into<String>) -> Self {
        Self {
            rule,
            detail: detail.into(),
        }
    }

    pub(super) fn unreadable(error: &std::io::Error) -> Self {
        Self::new("spool.unreadable", format!("it cannot be read: {error}"))
    }
}

/// An answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct Answer {
    /// The file's name when it was put there.
    pub(super) file: String,
    /// For the bus, the message_id. Absent where none could be read.
    pub(super) key: Option<String>,
    /// `delivered`, `refused`, `parked`, or `not_enqueued`.
    pub(super) state: String,
    /// Of the last attempt: `accepted`, `duplicate`, `refused`, `network_error`, `token_error`.
    pub(super) outcome: Option<String>,
    pub(super) status: Option<u16>,
    pub(super) rule: Option<String>,
    pub(super) detail: Option<String>,
    pub(super) attempts: u64,
    pub(super) order_group: Option<String>,
    pub(super) enqueued_at: Option<String>,
    pub(super) first_attempt_at: Option<String>,
    pub(super) last_attempt_at: Option<String>,
    pub(super) finished_at: Option<String>,
    /// Whether the message was delivered before this file came.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) repeated: bool,
    #[serde(flatten)]
    pub(super) parked: Option<ParkedStatus>,
}

/// What an operator needs to know of a parked message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct ParkedStatus {
    cause: String,
    arrival: ArrivalStatus,
    actions: Vec<OpenAction>,
}

impl Answer {
    /// Of a message in the outbox.
    pub(super) fn of(entry: &Entry) -> Self {
        let time = |ms: i64| Millis(ms).to_rfc3339();
        let status = MessageStatus::of(entry, None, storybus_edi::now(&SystemClock));
        Self {
            file: String::new(),
            key: Some(entry.key.clone()),
            state: entry.state.as_str().to_owned(),
            outcome: entry.last.outcome.clone(),
            status: entry.last.status,
            rule: entry.last.rule.clone(),
            detail: entry.last.detail.clone(),
            attempts: entry.attempts,
            order_group: entry.order_group.clone(),
            enqueued_at: Some(time(entry.enqueued_at)),
            first_attempt_at: entry.first_attempt_at.map(time),
            last_attempt_at: entry.last_attempt_at.map(time),
            finished_at: entry.finished_at.map(time),
            repeated: false,
            parked: status.cause.map(|cause| ParkedStatus {
                cause: cause.as_str().to_owned(),
                arrival: status.arrival,
                actions: status.actions,
            }),
        }
    }

    /// Of a file whose message was delivered before.
    pub(super) fn of_repetition(entry: &Entry) -> Self {
        Self {
            detail: Some("not sent again: a file with the same content was delivered before".to_owned()),
            repeated: true,
            ..Self::of(entry)
        }
    }

    /// Of a file that was not enqueued.
    pub(super) fn not_enqueued(key: Option<&str>, fault: &Fault, now: Millis) -> Self {
        Self {
            key: key.map(str::to_owned),
            state: "not_enqueued".to_owned(),
            rule: Some(fault.rule.to_owned()),
            detail: Some(fault.detail.clone()),
            finished_at: Some(now.to_rfc3339()),
            ..Self::default()
        }
    }

    /// As text, of a file of this name.
    pub(super) fn text(&self, file: &OsStr) -> Vec<u8> {
        let named = Self {
            file: file.display().to_string(),
            ..self.clone()
        };
        // Texts and numbers are always JSON.
        let mut text = serde_json::to_vec_pretty(&named).unwrap_or_default();
        text.push(b'\n');
        text
    }
}

/// Whether a text is an answer about this key.
pub(super) fn is_about(text: &[u8], key: Option<&str>) -> bool {
    #[derive(Deserialize)]
    struct About {
        key: Option<String>,
    }
    serde_json::from_slice::<About>(text).is_ok_and(|about| about.key.as_deref() == key)
}
