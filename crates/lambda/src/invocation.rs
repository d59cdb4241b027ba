//! One invocation of a function, as Lambda tells of it.

use std::time::Duration;

use lambda_runtime::Context;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace_context::TraceContext;
use storybus_core::ports::Clock as _;

use crate::logs;
use crate::ports::WallClock;

/// As a deadline, a smaller number would be a time in 1970.
const LONGEST_DURATION: Duration = Duration::from_hours(365 * 24);

/// Which invocation it is and when Lambda ends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation {
    /// Its name.
    pub request_id: String,
    /// When the function is ended, whatever it does.
    pub deadline: Millis,
    /// X-Ray's name for what it belongs to.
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

/// Lambda sends the time at which it ends the function. `cargo lambda watch` sends a duration instead.
fn deadline(millis: u64) -> Millis {
    match Duration::from_millis(millis) {
        left if left < LONGEST_DURATION => WallClock::default().now().plus(left),
        _ => Millis(i64::try_from(millis).unwrap_or(i64::MAX)),
    }
}

impl Invocation {
    /// From now on log lines are about this invocation, until [`logs::end`].
    pub fn begin(&self, traceparent: Option<&str>) {
        // Clients choose the header, so only a valid one is logged.
        let trace = traceparent.and_then(|parent| TraceContext::of_headers(parent, None));
        logs::begin(logs::Request {
            request_id: self.request_id.clone(),
            trace_id: self.trace_id.clone(),
            traceparent: trace.map(|trace| trace.parent().to_owned()),
        });
    }
}
