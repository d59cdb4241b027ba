//! The details of one invocation, taken from the Lambda context.

use std::time::Duration;

use lambda_runtime::Context;
use storybus_core::domain::time::Millis;
use storybus_core::ports::Clock as _;
use storybus_protocol::trace_context::TraceContext;

use crate::logs;
use crate::ports::WallClock;

/// A deadline below this value is read as a duration: as a Unix time, it would be in 1970.
const LONGEST_DURATION: Duration = Duration::from_hours(365 * 24);

/// The ids and the deadline of one invocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation {
    /// The request id that Lambda gave the invocation.
    pub request_id: String,
    /// The time at which Lambda times the invocation out.
    pub deadline: Millis,
    /// The X-Ray trace id.
    pub trace_id: Option<String>,
}

impl From<&Context> for Invocation {
    fn from(context: &Context) -> Self {
        Self {
            request_id: context.request_id.clone(),
            deadline: deadline(context.deadline),
            trace_id: context.xray_trace_id.clone(),
        }
    }
}

/// Converts the context's deadline. Lambda sends a Unix time in milliseconds, but
/// `cargo lambda watch` sends the remaining duration.
fn deadline(millis: u64) -> Millis {
    match Duration::from_millis(millis) {
        left if left < LONGEST_DURATION => WallClock::default().now().plus(left),
        _ => Millis(i64::try_from(millis).unwrap_or(i64::MAX)),
    }
}

impl Invocation {
    /// Adds this invocation's ids to every log line, until [`logs::end`] is called.
    pub fn begin(&self, traceparent: Option<&str>) {
        // The `traceparent` header comes from the client, so it is logged only if it is valid.
        let trace = traceparent.and_then(|parent| TraceContext::of_headers(parent, None));
        logs::begin(logs::Request {
            request_id: self.request_id.clone(),
            trace_id: self.trace_id.clone(),
            traceparent: trace.map(|trace| trace.parent().to_owned()),
        });
    }
}
