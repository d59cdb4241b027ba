//! Faults that a vendor's test orders ahead of time, to try its error paths: `serve --allow-faults`.

use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use storybus_api::Body;
use storybus_core::Bus;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_host::listener::Client;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rule;

use crate::definitions_route::admin_of_all;
use crate::interrupted_publish;

const ROUTE: &str = "/v1/testing/faults";
const MOST_PLANNED: usize = 1000;
/// The refusals of a publish that a producer has to retry.
const REFUSALS: [(&str, RefusalKind); 6] = [
    (rule::RATE_EXCEEDED, RefusalKind::RateExceeded),
    (rule::BUS_UNAVAILABLE, RefusalKind::Unavailable),
    (rule::BUS_PUBLISH_FAILED, RefusalKind::Unavailable),
    (rule::MESSAGE_IN_FLIGHT, RefusalKind::Unavailable),
    (rule::COMMIT_CONTENTION, RefusalKind::Conflict),
    (rule::BUS_INTERNAL_ERROR, RefusalKind::Internal),
];
const ORDERED: &str = "a test has ordered this refusal";

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FaultKind {
    LoseAnswer,
    InterruptPublish,
    RefusePublish,
    RefuseToken,
    DeliverTwice,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Operation {
    Publish,
    Receive,
    /// Also a nack or a reject.
    Ack,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fault {
    fault: FaultKind,
    times: Option<NonZeroU32>,
    client_id: Option<ConnectionId>,
    on: Option<Operation>,
    rule: Option<String>,
    retry_after: Option<u32>,
}

impl Fault {
    fn is_for(&self, client: &ConnectionId) -> bool {
        self.client_id.as_ref().is_none_or(|id| id == client)
    }

    fn refusal(&self) -> Option<Refusal> {
        let wanted = self.rule.as_deref().unwrap_or(rule::RATE_EXCEEDED);
        let (rule, kind) = REFUSALS.into_iter().find(|(rule, _)| *rule == wanted)?;
        let mut refusal = Refusal::policy(kind, rule, ORDERED);
        refusal.retry_after = self.retry_after.map(u64::from);
        Some(refusal)
    }
}

/// The faults that have not happened yet, oldest first.
#[derive(Default)]
pub(crate) struct PlannedFaults(Mutex<Vec<Fault>>);

impl PlannedFaults {
    fn faults(&self) -> MutexGuard<'_, Vec<Fault>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_kind(&self, client: &ConnectionId, applies: impl Fn(&Fault) -> bool) -> Option<FaultKind> {
        let faults = self.faults();
        let next = faults.iter().find(|fault| fault.is_for(client) && applies(fault));
        next.map(|fault| fault.fault)
    }

    fn take(&self, client: &ConnectionId, applies: impl Fn(&Fault) -> bool) -> Option<Fault> {
        let mut faults = self.faults();
        let place = faults
            .iter()
            .position(|fault| fault.is_for(client) && applies(fault))?;
        let fault = &mut faults[place];
        fault.times = fault.times.and_then(|times| NonZeroU32::new(times.get() - 1));
        Some(if fault.times.is_some() {
            fault.clone()
        } else {
            faults.remove(place)
        })
    }

    /// Whether the message that this consumer acknowledges now must come again.
    pub(crate) fn delivers_twice(&self, consumer: &ConnectionId) -> bool {
        self.take(consumer, |fault| fault.fault == FaultKind::DeliverTwice)
            .is_some()
    }

    fn add(&self, body: &Body) -> Result<(), Refusal> {
        let Body::Complete(body) = body else {
            return Err(Refusal::request_invalid("", "the body is too large for a fault"));
        };
        let fault: Fault =
            serde_json::from_slice(body).map_err(|error| Refusal::request_invalid("", error.to_string()))?;
        if fault.refusal().is_none() {
            let rules = REFUSALS.map(|(rule, _)| rule).join(", ");
            return Err(Refusal::request_invalid(
                "/rule",
                format!("must be one of {rules}"),
            ));
        }
        let mut faults = self.faults();
        if faults.len() >= MOST_PLANNED {
            return Err(Refusal::request_invalid(
                "",
                "1,000 faults are waiting; use times to repeat one",
            ));
        }
        faults.push(fault);
        Ok(())
    }
}

type Shared = (Bus, Arc<PlannedFaults>);

/// The routes with the faults, and the route that orders them.
pub(crate) fn around(routes: Router, bus: Bus, planned: Arc<PlannedFaults>) -> Router {
    let shared = (bus, planned);
    let ordering = Router::new().route(ROUTE, post(order)).with_state(shared.clone());
    routes.layer(from_fn_with_state(shared, disturb)).merge(ordering)
}

async fn order(
    State((bus, planned)): State<Shared>,
    Extension(body): Extension<Body>,
    headers: HeaderMap,
) -> Response {
    match admin_of_all(&bus, &headers)
        .await
        .and_then(|_| planned.add(&body))
    {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(refusal) => storybus_api::refuse(&Method::POST, ROUTE, refusal).map(Into::into),
    }
}

/// What a request does, and for which client. A request that the bus refuses anyway uses up no fault.
async fn identify(bus: &Bus, head: &http::request::Parts) -> Option<(Operation, ConnectionId)> {
    let (_, token) = head.headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let segments: Vec<_> = head.uri.path().strip_prefix("/v1/")?.split('/').collect();
    let (operation, caller) = match segments[..] {
        ["jwt", "messages" | "messages:batch"] | ["tenants", _, "messages" | "messages:batch"] => {
            (Operation::Publish, bus.producer(Some(token), None).await)
        }
        ["tenants", tenant, "consumers", id, "messages"] => {
            (Operation::Receive, bus.consumer(Some(token), tenant, id).await)
        }
        ["tenants", tenant, "consumers", id, "ack" | "nack" | "reject"] => {
            (Operation::Ack, bus.consumer(Some(token), tenant, id).await)
        }
        _ => return None,
    };
    Some((operation, caller.ok()?.connection.id.clone()))
}

async fn disturb(
    State((bus, planned)): State<Shared>,
    Extension(connection): Extension<Arc<Client>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    let Some((operation, client)) = identify(&bus, &head).await else {
        return next.run(Request::from_parts(head, body)).await;
    };
    let is_publish = operation == Operation::Publish;
    let applies = |fault: &Fault| match fault.fault {
        FaultKind::LoseAnswer | FaultKind::RefuseToken => fault.on.is_none_or(|on| on == operation),
        FaultKind::RefusePublish | FaultKind::InterruptPublish => is_publish,
        FaultKind::DeliverTwice => false,
    };
    let interrupts = |fault: &Fault| fault.fault == FaultKind::InterruptPublish;
    if planned.next_kind(&client, applies) == Some(FaultKind::InterruptPublish) {
        // Only a request that records a message uses this fault up.
        let take_fault = move || planned.take(&client, interrupts).is_some();
        let request = Request::from_parts(head, body);
        if let Some(response) = interrupted_publish::handle(&bus, request, take_fault).await {
            return response;
        }
        tracing::warn!("interrupted a publish after recording it, as a test has ordered");
        close(&connection).await;
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let fault = planned.take(&client, |fault| applies(fault) && !interrupts(fault));
    let unauthenticated = if is_publish {
        rule::PRODUCER_UNAUTHENTICATED
    } else {
        rule::CONSUMER_UNAUTHENTICATED
    };
    let refusal = fault.as_ref().and_then(|fault| match fault.fault {
        FaultKind::RefusePublish => fault.refusal(),
        FaultKind::RefuseToken => Some(Refusal::policy(
            RefusalKind::Unauthenticated,
            unauthenticated,
            ORDERED,
        )),
        FaultKind::LoseAnswer | FaultKind::InterruptPublish | FaultKind::DeliverTwice => None,
    });
    if let Some(refusal) = refusal {
        return storybus_api::refuse(&head.method, head.uri.path(), refusal.of_client(&client))
            .map(Into::into);
    }
    let response = next.run(Request::from_parts(head, body)).await;
    if fault.is_some() {
        close(&connection).await;
    }
    response
}

async fn close(connection: &Client) {
    connection.close();
    // The connection's task ends only when it next waits.
    tokio::task::yield_now().await;
}
