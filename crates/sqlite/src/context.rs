//! The trace context and the story's epoch of a message, as one optional text.
//!
//! Rows, blocks and the commit log all have a place for this text, which is called `trace`. An epoch comes
//! first, as `e<digits>;`. A trace context begins with a digit, so the text of a message without an epoch
//! is the trace context alone, as every release has stored it.

use std::borrow::Cow;

use storybus_core::domain::message::Attributes;
use storybus_protocol::trace_context::TraceContext;

pub(crate) fn encode(attributes: &Attributes) -> Option<Cow<'_, str>> {
    let trace = attributes.trace.as_ref().map(TraceContext::stored);
    match attributes.story_epoch {
        Some(epoch) => Some(format!("e{epoch};{}", trace.unwrap_or_default()).into()),
        None => trace.map(Cow::Borrowed),
    }
}

pub(crate) fn decode(text: Option<&str>) -> (Option<TraceContext>, Option<u64>) {
    let with_epoch = text.and_then(|text| {
        let (epoch, trace) = text.strip_prefix('e')?.split_once(';')?;
        Some((Some(trace).filter(|it| !it.is_empty()), Some(epoch.parse().ok()?)))
    });
    let (trace, epoch) = with_epoch.unwrap_or((text, None));
    (trace.map(TraceContext::of_stored), epoch)
}
