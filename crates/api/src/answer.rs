//! Answers with a JSON body.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use serde::{Serialize, Serializer};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_protocol::endpoint::{self, Declaration};

/// The media type of JSON Lines.
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

/// What an untyped handler returns.
pub(crate) type Answer = Result<Response<Bytes>, Refusal>;

/// What a typed handler may return for an endpoint whose answer is an `A`.
pub(crate) trait Reply<A> {
    fn reply(self, endpoint: &Declaration) -> Answer;
}

impl<A: Serialize> Reply<A> for A {
    fn reply(self, endpoint: &Declaration) -> Answer {
        match StatusCode::from_u16(endpoint.status).map_err(|_| Refusal::internal())? {
            StatusCode::NO_CONTENT => Ok(no_content()),
            status => json(status, &self),
        }
    }
}

impl<T: Serialize> Reply<endpoint::List<T>> for Page<T> {
    fn reply(self, endpoint: &Declaration) -> Answer {
        list(endpoint.entries, self.entries, self.next)
    }
}

/// A page that has all entries.
pub(crate) fn whole_list<T>(entries: Vec<T>) -> Page<T> {
    Page { entries, next: None }
}

/// An answer that its handler has written, because it has a producer's bytes or headers of its own.
pub(crate) struct Written(pub(crate) Response<Bytes>);

impl<A> Reply<A> for Written {
    fn reply(self, _: &Declaration) -> Answer {
        Ok(self.0)
    }
}

/// The answer with a body that is JSON already.
pub(crate) fn raw(status: StatusCode, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// The answer with a JSON body.
pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Answer {
    let mut text = Vec::new();
    write(&mut text, body)?;
    Ok(written(status, text))
}

/// The answer with the JSON that was written into this buffer. The buffer is kept until the client
/// has read all of it, and hosts that limit the memory for that count its length alone: so it gives
/// back its spare room.
fn written(status: StatusCode, mut text: Vec<u8>) -> Response<Bytes> {
    text.shrink_to_fit();
    raw(status, text)
}

/// `204`.
pub(crate) fn no_content() -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// A list: the entries under their own name, and `next` if there are more.
pub(crate) fn list<V: Serialize>(
    name: &'static str,
    entries: impl IntoIterator<Item = V>,
    next: Option<String>,
) -> Answer {
    let entries = entries.into_iter().collect();
    json(StatusCode::OK, &List { name, entries, next })
}

struct List<V> {
    name: &'static str,
    entries: Vec<V>,
    next: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Member<'a, V> {
    Entries(&'a [V]),
    Next(&'a str),
}

impl<V: Serialize> Serialize for List<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let next = self.next.as_deref().map(|next| ("next", Member::Next(next)));
        let entries = (self.name, Member::Entries(&self.entries));
        serializer.collect_map([entries].into_iter().chain(next))
    }
}

/// What the members of a message take besides its envelope, in bytes; most take less.
const MEMBERS: usize = 1024;

/// A list of messages, each with its envelope. The last member of a `V` is `envelope`, still
/// without a value.
///
/// The envelopes are the producers' bytes. They were checked to be JSON when they were accepted; to
/// parse them again would cost time and could change them.
pub(crate) fn messages<V: Serialize>(
    messages: impl IntoIterator<Item = (V, Bytes)>,
    next: Option<&str>,
) -> Answer {
    messages_with(messages, next, None)
}

/// The same, with one more member that is `true`.
pub(crate) fn messages_with<V: Serialize>(
    messages: impl IntoIterator<Item = (V, Bytes)>,
    next: Option<&str>,
    flag: Option<&'static str>,
) -> Answer {
    let messages: Vec<(V, Bytes)> = messages.into_iter().collect();
    let length: usize = messages
        .iter()
        .map(|(_, envelope)| envelope.len() + MEMBERS)
        .sum();
    let mut text = Vec::with_capacity(length);
    text.extend_from_slice(b"{\"messages\":[");
    for (n, (message, envelope)) in messages.into_iter().enumerate() {
        if n > 0 {
            text.push(b',');
        }
        write_message(&mut text, &message, &envelope)?;
    }
    text.push(b']');
    if let Some(next) = next {
        text.extend_from_slice(b",\"next\":");
        write(&mut text, &next)?;
    }
    if let Some(flag) = flag {
        text.extend_from_slice(format!(",\"{flag}\":true").as_bytes());
    }
    text.push(b'}');
    Ok(written(StatusCode::OK, text))
}

/// The same messages as JSON Lines.
pub(crate) fn message_lines<V: Serialize>(messages: impl IntoIterator<Item = (V, Bytes)>) -> Answer {
    let mut text = Vec::new();
    for (message, envelope) in messages {
        // JSON has a raw line break only between its tokens.
        let mut line = Vec::from(envelope);
        line.retain(|byte| !matches!(byte, b'\n' | b'\r'));
        write_message(&mut text, &message, &line)?;
        text.push(b'\n');
    }
    let mut response = written(StatusCode::OK, text);
    let media_type = HeaderValue::from_static(JSON_LINES);
    response.headers_mut().insert(CONTENT_TYPE, media_type);
    Ok(response)
}

fn write_message(text: &mut Vec<u8>, message: &impl Serialize, envelope: &[u8]) -> Result<(), Refusal> {
    write(text, message)?;
    text.truncate(text.len() - b"null}".len());
    text.extend_from_slice(envelope);
    text.push(b'}');
    Ok(())
}

fn write(text: &mut Vec<u8>, value: &impl Serialize) -> Result<(), Refusal> {
    serde_json::to_writer(text, value).map_err(|error| {
        tracing::error!(%error, "an answer cannot be written as JSON");
        Refusal::internal()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Message {
        topic: &'static str,
        envelope: (),
    }

    #[test]
    fn an_answer_holds_no_more_memory_than_its_length() {
        let envelope = Bytes::from(format!("\"{}\"", "x".repeat(240_000)));
        let message = || Message {
            topic: "som",
            envelope: (),
        };
        let received = messages((0..10).map(|_| (message(), envelope.clone())), Some("next"));
        let listed = list("lines", (0..100).map(|_| "x".repeat(1000)), None);
        for answer in [received, listed] {
            let body = answer.unwrap().into_body();
            serde_json::from_slice::<serde_json::Value>(&body).unwrap();
            let (length, body) = (body.len(), Vec::<u8>::from(body));
            assert!(
                body.capacity() <= length + 1024,
                "{} for {length}",
                body.capacity()
            );
        }
    }
}
