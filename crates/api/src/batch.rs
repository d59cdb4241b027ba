//! Publishes many messages with one request.

use std::borrow::Cow;

use http::StatusCode;
use serde::Serialize;
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::publish::Published;
use storybus_protocol::answer::{Accepted, Duplicate, Refused};
use storybus_protocol::batch::{LineResult, Results};
use storybus_protocol::endpoint;
use storybus_protocol::{Violation, rule};

use crate::answer::{Answer, json};
use crate::extract::{Call, Outcome, line_contexts, producer};
use crate::publish::request;
use crate::refusal::{retry_after, status};
use crate::route::{Handled, untyped};

/// About the most bytes of one line's violations, so that a hundred fit into the 6 MB that a Lambda
/// function may answer.
const MAX_VIOLATION_BYTES: usize = 16 * 1024;

#[derive(Serialize)]
#[serde(untagged)]
enum LineBody {
    Accepted(Accepted),
    Duplicate(Duplicate),
    Refused(Refused),
}

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::BatchPublish, publish),
        untyped!(endpoint::BatchPublishByToken, publish),
    ]
}

/// `POST /tenants/{tenant}/messages:batch` and `POST /jwt/messages:batch`.
async fn publish(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = producer(bus, call, outcome, call.path.first().map(String::as_str)).await?;
    let noted = |refusal| bus.note_unread_publish(&caller, refusal);
    let batch = request(call).map_err(noted)?;
    let traces = line_contexts(&call.headers);
    let results = bus.publish_batch(&caller, &batch, &traces).await.map_err(noted)?;
    outcome.lines = results.iter().filter_map(counted).collect();
    let results = results.into_iter().map(line_result).collect();
    json(StatusCode::OK, &Results { results })
}

/// What a single publish of a line would have counted as. A line that was not attempted is none.
fn counted(published: &Result<Published, Refusal>) -> Option<(StatusCode, Option<Cow<'static, str>>)> {
    match published {
        Ok(Published::Accepted(_)) => Some((StatusCode::ACCEPTED, None)),
        Ok(Published::Duplicate(_)) => Some((StatusCode::OK, None)),
        Err(refusal) => {
            let first = refusal.violations.first().map(|violation| violation.rule.clone());
            (first.as_deref() != Some(rule::BATCH_NOT_ATTEMPTED)).then(|| (status(refusal.kind), first))
        }
    }
}

fn line_result(published: Result<Published, Refusal>) -> LineResult<LineBody> {
    let (status, retry_after, body) = match published {
        Ok(Published::Accepted(mut accepted)) => {
            shorten(&mut accepted.tolerated);
            (StatusCode::ACCEPTED, None, LineBody::Accepted(accepted))
        }
        Ok(Published::Duplicate(duplicate)) => (StatusCode::OK, None, LineBody::Duplicate(duplicate)),
        Err(mut refusal) => {
            shorten(&mut refusal.violations);
            let (status, retry_after) = (status(refusal.kind), retry_after(&refusal));
            let refused = Refused {
                accepted: false,
                violations: refusal.violations,
            };
            (status, retry_after, LineBody::Refused(refused))
        }
    };
    LineResult {
        status: status.as_u16(),
        retry_after,
        body,
    }
}

/// Keeps the first violation, and as many more as there is room for.
fn shorten(violations: &mut Vec<Violation>) {
    let mut bytes = 0;
    let fitting = violations.iter().take_while(|violation| {
        bytes += serde_json::to_vec(violation).map_or(0, |json| json.len());
        bytes <= MAX_VIOLATION_BYTES
    });
    let fitting = fitting.count();
    violations.truncate(fitting.max(1));
}
