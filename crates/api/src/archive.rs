//! Lists archived messages with their content.

use http::header::{ACCEPT, HeaderMap, HeaderName, HeaderValue};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::jobs::{ReplayMembers, check_listing};
use storybus_core::ops::rights::WorkspaceHandle;
use storybus_protocol::admin::ArchivedMessage;
use storybus_protocol::endpoint;
use storybus_protocol::rights::ReadStory;

use crate::answer::{JSON_LINES, Written, message_lines, messages_with};
use crate::route::{Handled, Input, checked};

pub(crate) fn routes() -> Vec<Handled> {
    vec![checked(
        |input| check_listing(&selection(&input.query)).map(drop),
        list,
    )]
}

/// JSON Lines have no place for `next` and `incomplete`, so these headers carry them.
const NEXT: HeaderName = HeaderName::from_static("storybus-next");
const INCOMPLETE: HeaderName = HeaderName::from_static("storybus-incomplete");

fn wants_lines(headers: &HeaderMap) -> bool {
    let values = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut types = values.flat_map(|value| value.split([',', ';'])).map(str::trim);
    types.any(|name| name.eq_ignore_ascii_case(JSON_LINES) || name.eq_ignore_ascii_case("application/jsonl"))
}

fn selection(query: &endpoint::ArchiveQuery) -> ReplayMembers {
    let query = query.clone();
    ReplayMembers {
        from: query.from,
        to: query.to,
        message_types: query.message_types,
        story_ids: query.story_ids,
        with_events: query.with_events,
        correlation_ids: query.correlation_ids,
        message_ids: query.message_ids,
        latest: None,
        skip_ended: None,
    }
}

async fn list(
    workspace: WorkspaceHandle<ReadStory>,
    input: Input<endpoint::MessageList>,
) -> Result<Written, Refusal> {
    let page = workspace
        .message_list(
            &selection(&input.query),
            input.query.after.as_deref(),
            input.query.limit.0,
        )
        .await?;
    let messages = page.messages.into_iter().map(|message| {
        let head = message.head;
        let shown = ArchivedMessage::new(
            head.message_id,
            head.published_at,
            head.attributes.producer_id,
            (),
        );
        (shown, message.body)
    });
    if !wants_lines(&input.headers) {
        return messages_with(
            messages,
            page.next.as_deref(),
            page.has_gap.then_some("incomplete"),
        )
        .map(Written);
    }
    let mut response = message_lines(messages)?;
    if let Some(next) = page.next {
        let next = HeaderValue::try_from(next).map_err(|_| Refusal::internal())?;
        response.headers_mut().insert(NEXT, next);
    }
    if page.has_gap {
        response
            .headers_mut()
            .insert(INCOMPLETE, HeaderValue::from_static("true"));
    }
    Ok(Written(response))
}
