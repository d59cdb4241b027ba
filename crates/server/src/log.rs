//! The log of requests: one line for each.
//!
//! A line has the route's template, never the path, the query, a header or a body: those carry receipts, secrets and
//! unpublished stories.

use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::{Method, StatusCode};
use storybus_api::Outcome;
use tokio::time::Instant;

/// Operators select the log of requests by this name, so it does not follow the file.
const TARGET: &str = "storybus_server::bus::log";

/// How many refusals are logged in a second, and how many failures. One more line has the number of the others.
const LINES_A_SECOND: u32 = 50;

/// The log of requests. A client that is refused all the time must not fill the disk with it, nor hide the failures of others.
#[derive(Default)]
pub(crate) struct RequestLog {
    refused: Lines,
    failed: Lines,
}

/// Lines of one kind.
struct Lines(Mutex<Second>);

struct Second {
    began: Instant,
    logged: u32,
    left_out: u64,
}

impl Default for Lines {
    fn default() -> Self {
        Self(Mutex::new(Second {
            began: Instant::now(),
            logged: 0,
            left_out: 0,
        }))
    }
}

impl RequestLog {
    /// Logs a request: a 5xx as a warning, another refusal as information, the rest for debugging.
    pub(crate) fn request(
        &self,
        method: &Method,
        status: StatusCode,
        outcome: &Outcome,
        took: Duration,
        source: impl Display,
    ) {
        let (route, rule) = (
            outcome.route.unwrap_or("-"),
            outcome.rule.as_deref().unwrap_or("-"),
        );
        let client = outcome.connection.as_ref().map_or("-", |c| c.as_str());
        let message_id = outcome.message_id.as_deref().unwrap_or("-");
        let (status, ms) = (status.as_u16(), (took.as_secs_f64() * 1e6).round() / 1e3);
        let method = method.as_str().get(..10).unwrap_or(method.as_str());
        if status < 400 {
            tracing::debug!(target: TARGET, method, route, status, client, message_id, ms, "answered");
        } else if status >= 500 {
            let more =
                |count: u64| tracing::warn!(target: TARGET, count, "more requests failed than are logged");
            if self.failed.admit(more) {
                tracing::warn!(target: TARGET, method, route, status, rule, client, message_id, ms, "failed");
            }
        } else {
            let more = |count: u64| tracing::info!(target: TARGET, count, "more requests were refused than are logged");
            if !self.refused.admit(more) {
                return;
            }
            if outcome.tried.is_some() || matches!(rule, "invalid_client" | "slow_down") {
                let tried = outcome.tried.as_ref().map_or("-", |c| c.as_str());
                let source = source.to_string();
                tracing::info!(target: TARGET, method, route, status, rule, tried, source, ms, "refused");
            } else {
                tracing::info!(target: TARGET, method, route, status, rule, client, message_id, ms, "refused");
            }
        }
    }
}

impl Lines {
    /// Whether one more is logged. `more` gets the number of those that were left out before.
    fn admit(&self, more: impl FnOnce(u64)) -> bool {
        let mut second = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if now.duration_since(second.began) >= Duration::from_secs(1) {
            if second.left_out > 0 {
                more(second.left_out);
            }
            *second = Second {
                began: now,
                logged: 0,
                left_out: 0,
            };
        }
        if second.logged >= LINES_A_SECOND {
            second.left_out += 1;
            return false;
        }
        second.logged += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing::{Event, Level, Subscriber};
    use tracing_subscriber::Layer;
    use tracing_subscriber::layer::{Context, SubscriberExt as _};

    use super::*;

    /// The levels of the lines that were logged.
    #[derive(Clone, Default)]
    struct Levels(Arc<Mutex<Vec<Level>>>);

    impl<S: Subscriber> Layer<S> for Levels {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.0.lock().unwrap().push(*event.metadata().level());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_refusals_hide_no_failure() {
        let levels = Levels::default();
        let subscriber = tracing_subscriber::registry().with(levels.clone());
        let _guard = tracing::subscriber::set_default(subscriber);
        let log = RequestLog::default();
        let answered = |status| log.request(&Method::GET, status, &Outcome::default(), Duration::ZERO, "x");
        let logged = |level| levels.0.lock().unwrap().iter().filter(|l| **l == level).count();
        (0..60).for_each(|_| answered(StatusCode::UNAUTHORIZED));
        answered(StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!((logged(Level::INFO), logged(Level::WARN)), (50, 1));
        (0..60).for_each(|_| answered(StatusCode::SERVICE_UNAVAILABLE));
        assert_eq!(logged(Level::WARN), 50);
        tokio::time::advance(Duration::from_secs(1)).await;
        answered(StatusCode::UNAUTHORIZED);
        answered(StatusCode::SERVICE_UNAVAILABLE);
        // Each with a line about those that were left out.
        assert_eq!((logged(Level::INFO), logged(Level::WARN)), (52, 52));
    }
}
