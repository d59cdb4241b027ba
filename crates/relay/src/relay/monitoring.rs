//! `/healthz` and `/metrics` of a relay.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::StatusCode;
use http::header::{ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderValue};
use serde_json::json;
use storybus_host::listener::{Counts, Limits, Listener};
use storybus_host::process::METRICS_TYPE;
use storybus_sender::outbox::{Outbox, Stats};
use storybus_sender::ports::{Clock, SystemClock};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};

use super::health::Health;
use super::metrics::Metrics;

/// How many clients may be connected at once.
const CONNECTIONS: usize = 16;
/// How long running requests may take to end when the relay stops.
const STOP_TIME: Duration = Duration::from_secs(1);
/// How long counts of the outbox are used again. Counting reads an index from end to end.
const COUNT_EVERY: Duration = Duration::from_secs(5);
/// How long counting may take. After that the metrics have no counts.
const COUNT_TIME: Duration = Duration::from_secs(3);

/// What the two routes report on.
pub(super) struct Monitoring {
    outbox: Outbox,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    clock: SystemClock,
    counted: Mutex<Option<(Duration, Stats)>>,
}

impl Monitoring {
    pub(super) fn new(
        outbox: Outbox,
        metrics: Arc<Metrics>,
        health: Arc<Health>,
        clock: SystemClock,
    ) -> Self {
        Self {
            outbox,
            metrics,
            health,
            clock,
            counted: Mutex::new(None),
        }
    }

    /// Serves the two routes.
    pub(super) fn serve(self, socket: TcpListener) -> Listener {
        let limits = Limits {
            connections: CONNECTIONS,
            stop_time: STOP_TIME,
            ..Limits::default()
        };
        let router = Router::new()
            .route("/healthz", get(healthz))
            .route("/metrics", get(metrics))
            .fallback(async || text(StatusCode::NOT_FOUND, "there are /healthz and /metrics\n"))
            .method_not_allowed_fallback(only_get)
            .with_state(Arc::new(self));
        Listener::start(
            socket,
            router,
            limits,
            Counts::default(),
            watch::Sender::new(false),
        )
    }

    async fn stats(&self) -> Option<Stats> {
        let mut counted = self.counted.lock().await;
        let now = self.clock.elapsed();
        if let Some((at, stats)) = &*counted
            && now.saturating_sub(*at) < COUNT_EVERY
        {
            return Some(stats.clone());
        }
        tokio::select! {
            stats = self.outbox.stats() => match stats {
                Ok(stats) => {
                    *counted = Some((self.clock.elapsed(), stats.clone()));
                    Some(stats)
                }
                // Old numbers would look like new ones.
                Err(_) => None,
            },
            () = self.clock.sleep(COUNT_TIME) => None,
        }
    }
}

async fn healthz(State(relay): State<Arc<Monitoring>>) -> Response {
    let reasons = relay.health.reasons();
    let (status, word) = match reasons.is_empty() {
        true => (StatusCode::OK, "ok"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "failing"),
    };
    // An unreachable target is no reason: another relay could do no better, and a restart changes nothing.
    let targets = relay
        .health
        .targets
        .conditions()
        .into_iter()
        .map(|(target, condition)| {
            let outage = condition.outage.as_ref();
            json!({
                "target": target,
                "last_delivered_at": condition.last_delivered_at.map(|at| at.to_rfc3339()),
                "unreachable_since": outage.map(|it| it.since.to_rfc3339()),
                "detail": outage.map(|it| &it.detail),
            })
        });
    let mut body = json!({"status": word, "reasons": reasons, "targets": Vec::from_iter(targets)});
    body["saves"] = json!(relay.health.saves.summary());
    if let Some(table) = relay.health.table.summary() {
        body["table"] = json!(table);
    }
    answer(status, "application/json", format!("{body}\n"))
}

async fn metrics(State(relay): State<Arc<Monitoring>>) -> Response {
    let stats = relay.stats().await;
    let healthy = relay.health.reasons().is_empty();
    let targets = relay.health.targets.conditions().into_iter();
    let failing = Vec::from_iter(targets.filter_map(|(target, condition)| condition.outage.map(|_| target)));
    match relay.metrics.render(stats.as_ref(), healthy, &failing) {
        Ok(body) => answer(StatusCode::OK, METRICS_TYPE, body),
        Err(_) => text(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the metrics cannot be written\n",
        ),
    }
}

async fn only_get() -> Response {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n");
    let allow = HeaderValue::from_static("GET, HEAD");
    response.headers_mut().insert(ALLOW, allow);
    response
}

fn answer(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        // A health check in a shell reads until the connection ends.
        (CONNECTION, "close"),
    ];
    (status, headers, body).into_response()
}

fn text(status: StatusCode, body: &str) -> Response {
    answer(status, "text/plain; charset=utf-8", body.to_owned())
}
