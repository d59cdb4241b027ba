//! Publishes the lines of a batch: each story in order, the stories side by side.

use std::collections::HashMap;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use storybus_json::Value;
use storybus_protocol::batch::{MAX_BYTES, MAX_LINES};
use storybus_protocol::id::CorrelationId;
use storybus_protocol::rule;
use storybus_protocol::trace_context::TraceContext;

use super::check::{self, Text};
use super::{PublishRequest, Published};
use crate::bus::Bus;
use crate::domain::message::Body;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::Caller;
use crate::ops::restore::require_newest_restore;

/// How many stories are published at a time. On AWS each needs connections of its own.
const AT_ONCE: usize = 32;

/// A line with its place in the batch.
struct Line<'a> {
    place: usize,
    request: &'a PublishRequest,
    text: Result<Text<'a>, Refusal>,
}

/// What makes two lines part of one story.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    Correlation(CorrelationId),
    Story(String),
}

impl Bus {
    /// Publishes newline-delimited envelopes. Returns what a single publish of each line would have
    /// returned, but `503 batch.not_attempted` for the rest of a story after a line that is not
    /// accepted.
    ///
    /// `traces` counts only if it has an entry for each line. A line without a context has that of the batch.
    ///
    /// # Errors
    ///
    /// The batch is empty or too large, or has a byte-order mark. Then nothing is published.
    pub async fn publish_batch(
        &self,
        caller: &Caller,
        batch: &PublishRequest,
        traces: &[Option<TraceContext>],
    ) -> Result<Vec<Result<Published, Refusal>>, Refusal> {
        require_newest_restore(&caller.workspace, batch.known_restore, self.ports.clock.now())?;
        let lines = split(&batch.body)?;
        let traces = if traces.len() == lines.len() { traces } else { &[] };
        let request = |(place, line): (usize, Bytes)| PublishRequest {
            body: Body::Complete(line),
            idempotency_key: None,
            trace: traces
                .get(place)
                .cloned()
                .flatten()
                .or_else(|| batch.trace.clone()),
            known_restore: batch.known_restore,
            story_epochs: Vec::from_iter(batch.story_epochs.get(place).copied()),
            deadline: batch.deadline,
        };
        let requests: Vec<_> = lines.into_iter().enumerate().map(request).collect();
        let stories = stories(&requests).into_iter();
        let stories: Vec<_> = stories.map(|story| self.publish_story(caller, story)).collect();
        let mut results = stream::iter(stories).buffer_unordered(AT_ONCE).concat().await;
        results.sort_by_key(|(place, _)| *place);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    async fn publish_story(
        &self,
        caller: &Caller,
        story: Vec<Line<'_>>,
    ) -> Vec<(usize, Result<Published, Refusal>)> {
        let mut results = Vec::with_capacity(story.len());
        let mut failed: Option<usize> = None;
        for Line { place, request, text } in story {
            // A publish that begins later could record its message and not publish it.
            let needed = self.settings.contention_wait + self.settings.publish_timeout;
            let is_late = self.ports.clock.now().plus(needed) > request.deadline;
            let result = match failed {
                Some(earlier) => Err(not_attempted(&format!(
                    "line {} of the same story was not accepted",
                    earlier + 1
                ))),
                None if is_late && place > 0 => {
                    tracing::warn!(
                        line = place + 1,
                        "publish not attempted: the time for its batch was over"
                    );
                    Err(not_attempted("the time for this batch was over"))
                }
                None => self.publish_parsed(caller, request, || text).await,
            };
            if result.is_err() {
                failed.get_or_insert(place);
            }
            results.push((place, result));
        }
        results
    }
}

fn not_attempted(why: &str) -> Refusal {
    let message = format!("not attempted, because {why}; send this line again");
    Refusal::policy(RefusalKind::Unavailable, rule::BATCH_NOT_ATTEMPTED, message).after(1)
}

/// The lines without their line ends. Blank lines at the end are none.
fn split(body: &Body) -> Result<Vec<Bytes>, Refusal> {
    let too_large = |what: String| {
        let message = format!("the batch has more than {what}; nothing was published: send it in parts");
        Refusal::policy(RefusalKind::TooLarge, rule::BATCH_TOO_LARGE, message)
    };
    let invalid = |message: String| Refusal::policy(RefusalKind::Invalid, rule::REQUEST_INVALID, message);
    let body = match body {
        Body::Complete(body) if body.len() <= MAX_BYTES => body,
        Body::Complete(_) | Body::TooLarge => return Err(too_large(format!("{MAX_BYTES} bytes"))),
        Body::Altered => return Err(invalid(format!("the body {}", Body::ALTERED))),
    };
    // If only the first line were refused, the rest of its story would overtake it.
    if matches!(
        **body,
        [0xEF, 0xBB, 0xBF, ..] | [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]
    ) {
        return Err(invalid(
            "the batch begins with a byte-order mark; nothing was published: save it as UTF-8 without BOM"
                .to_owned(),
        ));
    }
    let content = body.trim_ascii_end().len();
    if content == 0 {
        return Err(invalid(
            "the batch is empty; send one envelope on each line".to_owned(),
        ));
    }
    let rest_of_line = body[content..].iter().take_while(|byte| **byte != b'\n').count();
    let lines = body[..content + rest_of_line].split(|byte| *byte == b'\n');
    let lines = lines.map(|line| body.slice_ref(line.strip_suffix(b"\r").unwrap_or(line)));
    let lines: Vec<Bytes> = lines.take(MAX_LINES + 1).collect();
    if lines.len() > MAX_LINES {
        return Err(too_large(format!("{MAX_LINES} lines")));
    }
    Ok(lines)
}

/// Parses the lines and groups them, each group in the order of the batch. Lines that share a
/// `correlation_id` or a `story_id`, also through a third line, are one group.
fn stories(requests: &[PublishRequest]) -> Vec<Vec<Line<'_>>> {
    // For each line, the first line of its group.
    let mut groups: Vec<usize> = Vec::with_capacity(requests.len());
    let mut first_with: HashMap<Key, usize> = HashMap::new();
    let mut lines = Vec::with_capacity(requests.len());
    for (place, request) in requests.iter().enumerate() {
        let text = check::parse(&request.body);
        let keys = match &text {
            Ok(text) => keys(text.document.root()),
            // A message that is too large still holds back its story.
            Err(refusal) => {
                check::parse_oversized(&request.body, refusal).map_or_else(Vec::new, |it| keys(it.root()))
            }
        };
        groups.push(place);
        for key in keys {
            let (own, other) = (groups[place], groups[*first_with.entry(key).or_insert(place)]);
            for group in groups.iter_mut().filter(|group| **group == own.max(other)) {
                *group = own.min(other);
            }
        }
        lines.push(Line { place, request, text });
    }
    let mut stories: Vec<Vec<Line<'_>>> = requests.iter().map(|_| Vec::new()).collect();
    for line in lines {
        stories[groups[line.place]].push(line);
    }
    stories.retain(|story| !story.is_empty());
    stories
}

fn keys(root: Value<'_>) -> Vec<Key> {
    let correlation = || {
        Some(Key::Correlation(
            root.get("correlation_id")?.as_str()?.parse().ok()?,
        ))
    };
    let story = || {
        Some(Key::Story(
            root.get("payload")?.get("story_id")?.as_str()?.to_owned(),
        ))
    };
    correlation().into_iter().chain(story()).collect()
}
