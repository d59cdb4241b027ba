//! `/healthz` and `/metrics` of the bus.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, StatusCode};
use storybus_api::Outcome;
use storybus_core::Bus;
use storybus_core::domain::networks::Networks;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ports::AuditLog as _;
use storybus_host::listener::Certificate;
use storybus_host::process::METRICS_TYPE;
use storybus_protocol::rights::Action;
use storybus_protocol::rule;
use storybus_sqlite::Store;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::layers::{DirectPeer, bearer_token};
use crate::metrics::Metrics;
use crate::refusals;
use crate::store_metrics::{self, Labels};

/// How long the store may take to show that it works.
const CHECK_TIME: Duration = Duration::from_secs(2);
/// How long the result is used again. A check writes.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// What the two routes report on.
pub(crate) struct Monitoring {
    pub(crate) bus: Bus,
    /// The data directory.
    pub(crate) data: PathBuf,
    pub(crate) certificate: Option<Certificate>,
    pub(crate) store: Store,
    pub(crate) metrics: Arc<Metrics>,
    /// These read the metrics with their names, without a login.
    pub(crate) trusted_networks: Networks,
}

struct Shared {
    monitoring: Monitoring,
    /// When the store was last checked, and whether it worked.
    checked: Mutex<Option<(Instant, bool)>>,
}

/// The two routes.
pub(crate) fn routes(monitoring: Monitoring) -> Router {
    let shared = Shared {
        monitoring,
        checked: Mutex::default(),
    };
    Router::new()
        .route("/healthz", get(healthz).fallback(only_get))
        .route("/metrics", get(metrics).fallback(only_get))
        .with_state(Arc::new(shared))
}

async fn healthz(State(shared): State<Arc<Shared>>) -> Response {
    let (status, text) = match shared.is_healthy().await {
        // With an error, an orchestrator would restart the bus.
        true if shared.monitoring.bus.is_held().await == Ok(true) => {
            (StatusCode::OK, "{\"status\":\"ok\",\"held\":true}")
        }
        true => (StatusCode::OK, "{\"status\":\"ok\"}"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "{\"status\":\"unavailable\"}"),
    };
    answer("/healthz", status, "application/json", text.to_owned())
}

async fn metrics(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let Monitoring {
        metrics,
        bus,
        data,
        certificate,
        store,
        trusted_networks,
    } = &shared.monitoring;
    let (request, _) = request.into_parts();
    let peer = request.extensions.get().map(|DirectPeer(peer)| *peer);
    let labels = if peer.is_some_and(|peer| trusted_networks.contains(peer)) {
        Labels::Names
    } else {
        match require_viewer(bus, &request.headers).await {
            Ok(()) => Labels::Names,
            // A visitor behind a proxy on this machine can look like a local client.
            Err(_) if peer.is_some_and(|peer| peer.is_loopback()) => Labels::Ids,
            Err(refusal) => {
                return storybus_api::refuse(&request.method, request.uri.path(), refusal).map(Into::into);
            }
        }
    };
    match metrics.render(&store_metrics::read(bus, store, data, certificate.as_ref(), labels).await) {
        Ok(text) => answer("/metrics", StatusCode::OK, METRICS_TYPE, text),
        Err(_) => refusals::internal().answer(&request.method, &request.uri),
    }
}

/// The metrics name every workspace and vendor.
async fn require_viewer(bus: &Bus, headers: &HeaderMap) -> Result<(), Refusal> {
    let Some(token) = bearer_token(headers) else {
        let why = "/metrics needs the token of a viewer of all workspaces, except from the bus's own machine: give Prometheus \
            `oauth2` with such an operator's id and secret. If its requests pass no proxy, --metrics-allow NETWORK works too";
        return Err(Refusal::policy(
            RefusalKind::Unauthenticated,
            rule::OPERATOR_UNAUTHENTICATED,
            why,
        ));
    };
    let (principal, _) = bus.as_operator(Some(token)).await?;
    principal.authorize(Action::ViewMetrics, "", "")
}

async fn only_get(request: Request) -> Response {
    let mut response = refusals::only_get().answer(request.method(), request.uri());
    let allow = HeaderValue::from_static("GET, HEAD");
    response.headers_mut().insert(ALLOW, allow);
    response
}

fn answer(route: &'static str, status: StatusCode, content_type: &'static str, text: String) -> Response {
    let headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")];
    let mut response = (status, headers, text).into_response();
    response.extensions_mut().insert(Outcome {
        route: Some(route),
        ..Outcome::default()
    });
    response
}

impl Shared {
    async fn is_healthy(&self) -> bool {
        // Requests that come meanwhile wait for the same result.
        let mut checked = self.checked.lock().await;
        match *checked {
            Some((at, healthy)) if at.elapsed() < CHECK_EVERY => healthy,
            _ => {
                let store = &self.monitoring.store;
                let works = async {
                    store.audit_log().list(None, 1).await.is_ok()
                        && store.try_write().await.is_ok()
                        && store.health().failing_tasks.is_empty()
                };
                let healthy = timeout(CHECK_TIME, works).await.unwrap_or(false);
                *checked = Some((Instant::now(), healthy));
                healthy
            }
        }
    }
}
