//! Lists archived messages with their content.

use http::header::{ACCEPT, HeaderName, HeaderValue};
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::jobs::ReplayMembers;
use storybus_protocol::admin::ArchivedMessage;

use crate::answer::{Answer, JSON_LINES, message_lines, messages_with};
use crate::extract::{Call, Outcome, Query, authorized};

/// JSON Lines have no place for `next` and `incomplete`, so these headers carry them.
const NEXT: HeaderName = HeaderName::from_static("storybus-next");
const INCOMPLETE: HeaderName = HeaderName::from_static("storybus-incomplete");

fn wants_lines(call: &Call) -> bool {
    let values = call
        .headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut types = values.flat_map(|value| value.split([',', ';'])).map(str::trim);
    types.any(|name| name.eq_ignore_ascii_case(JSON_LINES) || name.eq_ignore_ascii_case("application/jsonl"))
}

/// `GET …/messages?from=&to=&limit=&after=`, and the lists of a replay as repeated parameters: the oldest
/// first.
pub(crate) async fn list_page(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let members = ReplayMembers {
        from: query.text("from"),
        to: query.text("to"),
        message_types: query.list("message_types"),
        story_ids: query.list("story_ids"),
        with_events: query.parsed("with_events", "true or false", |text| text.parse().ok()),
        correlation_ids: query.list("correlation_ids"),
        message_ids: query.list("message_ids"),
        latest: None,
        skip_ended: None,
    };
    let (after, limit) = (query.text("after"), query.limit());
    query.finish()?;
    let page = principal
        .message_list(tenant, &members, after.as_deref(), limit)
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
    if !wants_lines(call) {
        return messages_with(
            messages,
            page.next.as_deref(),
            page.has_gap.then_some("incomplete"),
        );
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
    Ok(response)
}
