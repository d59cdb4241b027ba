//! The [W3C Trace Context](https://www.w3.org/TR/trace-context/) of a publish, which consumers get
//! with the message.
//!
//! It is no part of the message's content, because a retry has another span. Headers that are not
//! valid are ignored: tracing never makes a publish fail.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

/// The name of the header, and of the message attribute.
pub const TRACEPARENT: &str = "traceparent";
/// The same for the state of tracing systems.
pub const TRACESTATE: &str = "tracestate";

/// The header of a batch. It has an entry for each line, with commas between them. An entry is empty, or a
/// `traceparent`, which `;` and the percent-encoded `tracestate` may follow.
pub const BATCH_HEADER: &str = "storybus-trace-contexts";

/// A batch ends before its header passes this many bytes, because many proxies allow 8 KB for all headers.
const MAX_BATCH_HEADER: usize = 4_096;
const ENCODED_IN_BATCH: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%').add(b',').add(b';');
/// The length of the four fields that every version of `traceparent` begins with.
const PARENT_LEN: usize = 55;
/// The longest `tracestate`: the standard asks to pass on at least this much.
const MAX_STATE: usize = 512;

/// A `traceparent`, and behind it the `tracestate` if there is one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TraceContext(String);

impl TraceContext {
    /// Reads the two headers. `None` if `traceparent` is not valid.
    #[must_use]
    pub fn of_headers(parent: &str, state: Option<&str>) -> Option<Self> {
        let (known, rest) = parent.trim().split_at_checked(PARENT_LEN)?;
        let fields: Vec<&str> = known.split('-').collect();
        let [version, trace, span, flags] = fields[..] else {
            return None;
        };
        let is_hex = |text: &str, len| {
            text.len() == len && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_id = |text: &str, len| is_hex(text, len) && text.bytes().any(|b| b != b'0');
        // A later version may have more fields. What version 00 has of it is passed on.
        let ends = rest.is_empty() || (version != "00" && rest.starts_with('-'));
        let is_version = is_hex(version, 2) && version != "ff";
        if !(is_version && is_id(trace, 32) && is_id(span, 16) && is_hex(flags, 2) && ends) {
            return None;
        }
        let state = state.map(fitting_entries).unwrap_or_default();
        Some(Self(format!("00-{trace}-{span}-{flags}{state}")))
    }

    /// Reads what [`stored`](Self::stored) returned.
    #[must_use]
    pub fn of_stored(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Both headers as one text.
    #[must_use]
    pub fn stored(&self) -> &str {
        &self.0
    }

    /// The `traceparent`.
    #[must_use]
    pub fn parent(&self) -> &str {
        self.0.get(..PARENT_LEN).unwrap_or(&self.0)
    }

    /// The `tracestate`.
    #[must_use]
    pub fn state(&self) -> Option<&str> {
        self.0.get(PARENT_LEN..).filter(|state| !state.is_empty())
    }

    fn batch_entry(&self) -> String {
        match self.state() {
            Some(state) => format!(
                "{};{}",
                self.parent(),
                utf8_percent_encode(state, ENCODED_IN_BATCH)
            ),
            None => self.parent().to_owned(),
        }
    }
}

/// The value of [`BATCH_HEADER`] for lines with these contexts. `None` if no line has one.
#[must_use]
pub fn batch_header(contexts: &[Option<&TraceContext>]) -> Option<String> {
    contexts.iter().any(Option::is_some).then(|| {
        let entries = contexts.iter().map(|it| it.map(TraceContext::batch_entry));
        Vec::from_iter(entries.map(Option::unwrap_or_default)).join(",")
    })
}

/// How many of the first lines have room for their contexts in one [`BATCH_HEADER`].
pub fn fitting_in_batch<'a>(contexts: impl IntoIterator<Item = Option<&'a TraceContext>>) -> usize {
    let mut bytes = 0;
    let fitting = contexts.into_iter().take_while(|context| {
        bytes += context.map_or(0, |it| it.batch_entry().len()) + 1;
        bytes <= MAX_BATCH_HEADER
    });
    fitting.count()
}

/// The context of each entry of a [`BATCH_HEADER`].
#[must_use]
pub fn read_batch_header(header: &str) -> Vec<Option<TraceContext>> {
    let read = |entry: &str| {
        let (parent, state) = entry.split_once(';').unwrap_or((entry, ""));
        TraceContext::of_headers(parent, Some(&percent_decode_str(state).decode_utf8_lossy()))
    };
    header.split(',').map(read).collect()
}

/// The whole entries of a `tracestate` that fit into [`MAX_STATE`] and are printable ASCII.
/// What else they must be is for the consumer's tracing library to check.
fn fitting_entries(state: &str) -> String {
    let mut kept = String::new();
    for entry in state.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let comma = if kept.is_empty() { "" } else { "," };
        let is_valid = entry.contains('=') && entry.bytes().all(|b| (b' '..=b'~').contains(&b));
        if is_valid && kept.len() + comma.len() + entry.len() <= MAX_STATE {
            kept.extend([comma, entry]);
        }
    }
    kept
}
