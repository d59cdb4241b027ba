//! The endpoint where partners post asynchronous MDNs.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Extension, Router};
use http::StatusCode;
use storybus_edi::{Applied, Error, MAX_MDN, Receipts, rule};
use storybus_sender::outbox;
use tokio::sync::watch;

use super::metrics::Metrics;
use crate::partner_endpoint::{self, Bodies, outlast_restart, text, unavailable};
use storybus_host::listener::{Client, Listener, Socket};

struct Endpoint {
    receipts: watch::Receiver<Arc<Receipts>>,
    bodies: Bodies,
    metrics: Arc<Metrics>,
}

/// Takes them at every path, since a proxy may or may not rewrite it.
pub(super) fn serve(
    socket: Socket,
    receipts: watch::Receiver<Arc<Receipts>>,
    metrics: Arc<Metrics>,
) -> Listener {
    let endpoint = Arc::new(Endpoint {
        receipts,
        bodies: Bodies::new(MAX_MDN),
        metrics,
    });
    let methods = post(handle).get(async || text(StatusCode::OK, "post AS2 receipts (MDNs) here"));
    partner_endpoint::serve(
        socket,
        Router::new().fallback_service(methods.with_state(endpoint)),
    )
}

async fn handle(
    State(endpoint): State<Arc<Endpoint>>,
    Extension(client): Extension<Arc<Client>>,
    request: Request,
) -> Response {
    // A client that disconnects must not cancel a transaction that others share.
    let work = client.spawn(async move { endpoint.apply(request).await });
    work.await.unwrap_or_else(|_| unavailable())
}

impl Endpoint {
    async fn apply(&self, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let refuse = |status, rule, detail: &str| {
            let from = head.headers.get("as2-from").and_then(|name| name.to_str().ok());
            tracing::warn!(from, rule, detail, "refused a receipt");
            self.metrics.edi.receipt(rule);
            text(status, &format!("{detail} ({rule})"))
        };
        let (body, _memory) = match self.bodies.read(body).await {
            Ok(read) => read,
            Err((status, why)) => return refuse(status, rule::MDN_INVALID, &why),
        };
        let receipts = self.receipts.borrow().clone();
        match outlast_restart(|| receipts.posted(&head.headers, &body)).await {
            Ok(applied) => {
                self.report(&applied);
                text(StatusCode::OK, "the receipt is stored")
            }
            Err(Error::Refused { rule, detail }) => match rule {
                rule::UNMATCHED => refuse(StatusCode::NOT_FOUND, rule, &detail),
                rule::MDN_UNVERIFIED => refuse(StatusCode::FORBIDDEN, rule, &detail),
                _ => refuse(StatusCode::BAD_REQUEST, rule, &detail),
            },
            Err(error) => {
                tracing::error!(%error, "cannot store a receipt");
                unavailable()
            }
        }
    }

    fn report(&self, applied: &Applied) {
        let Applied {
            target,
            key,
            result,
            detail,
            state,
            ..
        } = applied;
        self.metrics.edi.receipt(result);
        if let Some(state @ (outbox::State::Delivered | outbox::State::Parked)) = *state {
            self.metrics.reached(target, state);
        }
        match state {
            None if *result == rule::CONTRADICTED => tracing::warn!(
                target_name = target,
                key,
                result,
                detail,
                "the partner reports an error for a delivered message"
            ),
            None | Some(outbox::State::Delivered) => {
                tracing::debug!(target_name = target, key, result, "receipt")
            }
            Some(state) => tracing::warn!(
                target_name = target,
                key,
                result,
                detail,
                "the message is {state} after its receipt"
            ),
        }
    }
}
