//! Takes an answer apart if serde_json refuses one of its envelopes.
//!
//! serde_json 1.0.158 makes no `RawValue` of JSON in which an object begins with the member
//! `$serde_json::private::RawValue`, and the bus accepts such a message. Without this module, it would fail
//! each receive that brings it, and use up the receives of the other messages in that answer.

use serde::Deserialize;
use serde::de::IgnoredAny;
use storybus_protocol::pull::{ReceivedMessage, Reject};

use super::{Consumer, Message, not_a_bus, read};
use crate::connection::Failed;

const REASON: &str = "the Rust client cannot read this message, because its serde_json refuses the envelope. \
    The known cause is a member named $serde_json::private::RawValue: ask the producer to rename it";

/// As much of an envelope as names it.
#[derive(Deserialize)]
struct EnvelopeName {
    message_id: Option<String>,
}

enum Entry {
    Readable(Box<Message>),
    Unreadable(Box<ReceivedMessage<EnvelopeName>>),
}

impl Consumer {
    /// Makes dead letters of an answer's unreadable messages, and returns the others. If a rejection
    /// fails, the later messages of that story are left out, and come again behind that message.
    ///
    /// An answer with a fault outside its envelopes is an error, and nothing is rejected. Otherwise a
    /// server that this client does not understand would have its whole queue rejected.
    pub(super) async fn reject_unreadable(
        &self,
        answer: &[u8],
        max_receives: Option<u32>,
    ) -> Result<Vec<Message>, Failed> {
        let mut entries = Vec::new();
        let mut handles = Vec::new();
        for json in split_messages(answer).ok_or_else(not_a_bus)? {
            if let Ok(message) = read(json).and_then(|json| self.message(json, max_receives)) {
                entries.push(Entry::Readable(Box::new(message)));
            } else {
                let message: Box<ReceivedMessage<EnvelopeName>> = read(json)?;
                handles.push(message.receipt_handle.clone());
                entries.push(Entry::Unreadable(message));
            }
        }
        if handles.is_empty() {
            return Err(not_a_bus());
        }
        let rejected = self.reject_once(handles).await.unwrap_or_default();
        let mut waiting_stories: Vec<String> = Vec::new();
        let mut messages = Vec::new();
        for entry in entries {
            match entry {
                Entry::Readable(message) => {
                    let is_own = |id: &String| id.eq_ignore_ascii_case(&message.correlation_id);
                    if !waiting_stories.iter().any(is_own) {
                        messages.push(*message);
                    }
                }
                Entry::Unreadable(message) => {
                    let is_dead_letter = rejected.contains(&message.receipt_handle);
                    let message_id = message.envelope.message_id.as_deref();
                    tracing::error!(message_id, is_dead_letter, "{REASON}");
                    if !is_dead_letter {
                        waiting_stories.push(message.correlation_id);
                    }
                }
            }
        }
        Ok(messages)
    }

    /// The handles that are rejected. Retries would use up the other messages' visibility timeout.
    async fn reject_once(&self, receipt_handles: Vec<String>) -> Option<Vec<String>> {
        let reject = Reject {
            receipt_handles,
            reason: REASON.to_owned(),
        };
        let body = serde_json::to_vec(&reject).ok()?;
        Some(self.settle_once("reject", &body).await.ok()?.ok)
    }
}

/// The bytes of each entry of the member `messages`.
fn split_messages(answer: &[u8]) -> Option<Vec<&[u8]>> {
    serde_json::from_slice::<IgnoredAny>(answer).ok()?;
    let mut rest = Cursor(answer);
    rest.skip(b'{')?;
    while rest.value()? != br#""messages""# {
        rest.skip(b':')?;
        rest.value()?;
        rest.skip(b',')?;
    }
    rest.skip(b':')?;
    rest.skip(b'[')?;
    let mut messages = vec![rest.value()?];
    while rest.skip(b',').is_some() {
        messages.push(rest.value()?);
    }
    Some(messages)
}

/// The part of a JSON text that is not read yet.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn skip(&mut self, punctuation: u8) -> Option<()> {
        self.0 = self.0.trim_ascii_start().strip_prefix(&[punctuation])?;
        Some(())
    }

    fn value(&mut self) -> Option<&'a [u8]> {
        let mut values = serde_json::Deserializer::from_slice(self.0).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (value, rest) = self.0.split_at_checked(values.byte_offset())?;
        self.0 = rest;
        Some(value.trim_ascii_start())
    }
}
