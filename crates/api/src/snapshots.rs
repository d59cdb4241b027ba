//! The last snapshot of a story.

use http::StatusCode;
use http::header::{ETAG, HeaderMap, HeaderValue, IF_NONE_MATCH};
use storybus_core::Bus;
use storybus_core::domain::archived::Archived;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::rights::WorkspaceHandle;
use storybus_protocol::endpoint;
use storybus_protocol::pull::STORY_EPOCH;
use storybus_protocol::rights::{ReadMessage, ReadStory};

use crate::answer::{Answer, Written, no_content, raw};
use crate::extract::{Call, Outcome, bearer};
use crate::route::{Handled, Input, typed, untyped};

pub(crate) fn routes() -> Vec<Handled> {
    vec![untyped!(endpoint::SnapshotGet, get), typed(get_as_operator)]
}

/// `GET /tenants/{tenant}/stories/{story}/snapshot`.
async fn get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let [tenant, story_id] = call.path();
    let caller = bus.snapshot_reader(bearer(&call.headers), tenant).await?;
    outcome.connection = Some(caller.connection.id.clone());
    answer(&call.headers, bus.snapshot_for(&caller, story_id).await?)
}

/// The same below `/admin`. The audit has it as a download.
async fn get_as_operator(
    workspace: WorkspaceHandle<ReadStory>,
    input: Input<endpoint::StorySnapshotGet>,
) -> Result<Written, Refusal> {
    let snapshot = workspace.snapshot(&input.id).await?;
    let id = snapshot.head.message_id.to_string();
    workspace
        .with(ReadMessage)?
        .audit_download("message", &id, 1)
        .await?;
    answer(&input.headers, snapshot).map(Written)
}

/// `If-None-Match` compares weakly, because proxies that compress make a tag weak (RFC 9110, 13.1.2).
fn answer(headers: &HeaderMap, snapshot: Archived) -> Answer {
    let tag = format!("\"{}\"", snapshot.fingerprint());
    let lists = headers.get_all(IF_NONE_MATCH).iter();
    let mut known = lists
        .filter_map(|list| list.to_str().ok())
        .flat_map(|list| list.split(','))
        .map(str::trim);
    let mut response = if known.any(|known| known == "*" || known.trim_start_matches("W/") == tag) {
        let mut response = no_content();
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        raw(StatusCode::OK, snapshot.body)
    };
    let tag = HeaderValue::try_from(tag).map_err(|_| Refusal::internal())?;
    response.headers_mut().insert(ETAG, tag);
    let epoch = snapshot.head.attributes.story_epoch.unwrap_or(0);
    response.headers_mut().insert(STORY_EPOCH, epoch.into());
    Ok(response)
}
