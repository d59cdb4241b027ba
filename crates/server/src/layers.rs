//! What holds for every request to the bus, in layers around its routes. They are plain functions in one tower
//! layer, because each tower layer clones all those inside it for every request.
//!
//! From the outside in:
//!
//! - `record` counts, measures and logs the request.
//! - `check_host` refuses a request that does not name its host.
//! - `bound_answers` limits the memory of answers that their clients have not taken yet.
//! - `read_body` reads the request's body, within limits.
//! - `complete` runs the request. A publish that has begun outlives its client, a receive does not. A panic becomes a refusal.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Extension, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, Version};
use http_body_util::{BodyExt as _, Collected};
use prometheus_client::metrics::gauge::Gauge;
use storybus_api::{Context, Iam, Outcome, ReceiveLimit, ReceivePlace};
use storybus_core::domain::networks::Networks;
use storybus_core::ports::Clock;

use crate::limits::{AnswerMemory, Bodies, FREE_ANSWER, Limits, Receives, keeping};
use crate::log::RequestLog;
use crate::metrics::Metrics;
use crate::refusals::{self, Refused};
use storybus_host::listener::Client;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// What the layers need to know.
pub struct Options {
    /// The bus's clock.
    pub clock: Arc<dyn Clock>,
    /// How long a publish may take.
    pub publish_time: Duration,
    /// Proxies that are believed when they say who their client is.
    pub proxies: Vec<Networks>,
    /// What requests may take from each other.
    pub limits: Limits,
    /// Where requests are counted.
    pub metrics: Arc<Metrics>,
}

struct Shared {
    options: Options,
    bodies: Bodies,
    answers: Arc<AnswerMemory>,
    receives: Arc<dyn ReceiveLimit>,
    log: RequestLog,
}

/// Puts the layers around the routes of the bus. `monitoring` has routes that need neither a body nor the store; only the outer
/// three layers apply to them.
pub fn around(routes: Router, monitoring: Router, options: Options) -> Router {
    let (limits, receives) = (options.limits, options.metrics.receives.clone());
    let answers = Arc::new(AnswerMemory::new(limits.answers_bytes, limits.answer_stall));
    let shared = Arc::new(Shared {
        bodies: Bodies::new(limits),
        answers: answers.clone(),
        receives: Arc::new(Receives::new(limits, answers, receives)),
        log: RequestLog::default(),
        options,
    });
    routes
        .layer(from_fn_with_state(shared.clone(), all_layers))
        .merge(monitoring.layer(from_fn_with_state(shared, outer_layers)))
        .with_state(())
}

async fn all_layers(
    State(shared): State<Arc<Shared>>,
    Extension(client): Extension<Arc<Client>>,
    request: Request,
    next: Next,
) -> Response {
    let (shared, client) = (&*shared, &client);
    record(shared, client, request, |request, source| {
        read_body(shared, source, request, |request| {
            complete(shared, client, request, next)
        })
    })
    .await
}

async fn outer_layers(
    State(shared): State<Arc<Shared>>,
    Extension(client): Extension<Arc<Client>>,
    mut request: Request,
    next: Next,
) -> Response {
    // Before `record`, which adds a forwarding header for the bus's own TLS.
    if !is_forwarded(&request) {
        let peer = DirectPeer(client.address().ip().to_canonical());
        request.extensions_mut().insert(peer);
    }
    record(&shared, &client, request, |request, _| next.run(request)).await
}

/// The access token of a request to a route outside the API.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    headers.get(AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

/// The address of a client whose request has passed no proxy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DirectPeer(pub(crate) IpAddr);

/// Whether a request seems to have passed a proxy. Not every proxy shows: nginx before 1.29.7 speaks HTTP/1.0, but a
/// later one may add nothing.
fn is_forwarded(request: &Request) -> bool {
    let is_of_proxy = |name: &HeaderName| {
        name.as_str().starts_with("x-forwarded-")
            || ["forwarded", "via", "x-real-ip"].contains(&name.as_str())
    };
    request.version() == Version::HTTP_10 || request.headers().keys().any(is_of_proxy)
}

/// Counts, measures and logs the request. `next` also gets the source that failed log-ins count for.
async fn record<F: Future<Output = Response>>(
    shared: &Shared,
    client: &Arc<Client>,
    mut request: Request,
    next: impl FnOnce(Request, Source) -> F,
) -> Response {
    if client.has_tls() {
        // The routes learn the scheme in one way, whether the listener or a proxy ends TLS.
        let https = HeaderValue::from_static("https");
        request.headers_mut().insert("x-forwarded-proto", https);
    }
    let Options { metrics, proxies, .. } = &shared.options;
    let _in_flight = InFlight::new(&metrics.in_flight);
    let method = request.method().clone();
    let source = source(proxies, request.headers(), client.address());
    let mut response = match check_host(&request) {
        Some(refusal) => refusal,
        None => bound_answers(shared, client, request, |request| next(request, source)).await,
    };
    let outcome = response.extensions_mut().remove::<Outcome>().unwrap_or_default();
    // Without the time that the client took to send the request.
    let (status, took) = (response.status(), client.asked_at().elapsed());
    metrics.answered(outcome.route, &method, status, outcome.rule.as_deref(), took);
    for (status, rule) in &outcome.lines {
        metrics.answered(outcome.route_of_lines(), &method, *status, rule.as_deref(), took);
    }
    shared.log.request(&method, status, &outcome, took, source);
    response
}

/// A request that is being worked on.
struct InFlight(Gauge);

impl InFlight {
    fn new(requests: &Gauge) -> Self {
        requests.inc();
        Self(requests.clone())
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Refuses a request that does not name its host as RFC 9112 requires (section 3.2).
fn check_host(request: &Request) -> Option<Response> {
    let names_host = match request.headers().get_all(HOST).iter().count() {
        0 => request.version() != Version::HTTP_11,
        1 => true,
        _ => false,
    };
    (!names_host).then(|| refusals::no_host().answer(request.method(), request.uri()))
}

/// Takes a share of the memory for answers if the answer is large. The answer keeps that, and a receive its place, until it is
/// written.
async fn bound_answers<F: Future<Output = Response>>(
    shared: &Shared,
    client: &Arc<Client>,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let mut response = next(request).await;
    let place = response.extensions_mut().remove::<ReceivePlace>();
    let bytes = response.body().size_hint().lower();
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    let share = if bytes > FREE_ANSWER {
        let share = shared.answers.take(bytes, client, place.is_some(), |stalled| {
            stalled.close();
            shared.options.metrics.connections_evicted.inc();
        });
        if share.is_none() {
            return replace(&response, refusals::no_memory_for_answer(), &method, &uri);
        }
        share
    } else {
        None
    };
    if place.is_none() && share.is_none() {
        return response;
    }
    let (head, body) = response.into_parts();
    // The routes answer with whole bodies, so there is nothing to wait for and nothing to fail.
    let bytes = body.collect().await.map(Collected::to_bytes).unwrap_or_default();
    Response::from_parts(head, Body::from(keeping(bytes, (place, share))))
}

/// Reads the request's body, and gives the routes what they need besides the request.
async fn read_body<F: Future<Output = Response>>(
    shared: &Shared,
    source: Source,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (mut head, body) = request.into_parts();
    let body = match shared
        .bodies
        .read(body, storybus_api::max_body(head.uri.path()))
        .await
    {
        Ok(body) => body,
        Err(refused) => return refused.answer(&head.method, &head.uri),
    };
    let Options {
        clock, publish_time, ..
    } = &shared.options;
    head.extensions.insert(body);
    head.extensions.insert(shared.receives.clone());
    head.extensions.insert(Context {
        source: source.to_string(),
        deadline: clock.now().plus(*publish_time),
        iam: Iam::Unchecked,
    });
    next(Request::from_parts(head, Body::empty())).await
}

/// Runs the request. Half a publish would only hinder the next attempt, so it goes on when its client has left. A request
/// that only reads ends: a receive would hide messages for a client that does not get them.
async fn complete(shared: &Shared, client: &Arc<Client>, request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let outlives_client = !method.is_safe() && !crate::sqs::is_receive(&request);
    client
        .run(next.run(request), outlives_client)
        .await
        .unwrap_or_else(|| {
            // The panic hook has logged where.
            shared.options.metrics.panics.inc();
            refusals::internal().answer(&method, &uri)
        })
}

/// Another answer to the same request. The log still shows the route and the client of the first one.
fn replace(response: &Response, refused: Refused, method: &Method, uri: &Uri) -> Response {
    let mut refused = refused.answer(method, uri);
    if let Some(outcome) = refused.extensions_mut().get_mut::<Outcome>() {
        let known = response.extensions().get::<Outcome>().cloned();
        *outcome = Outcome {
            rule: outcome.rule.take(),
            ..known.unwrap_or_default()
        };
    }
    refused
}

/// Where a request comes from. What one of the known proxies says of its client is believed, what anyone else says is not.
fn source(proxies: &[Networks], headers: &HeaderMap, peer: SocketAddr) -> Source {
    // Each proxy adds its client to the end. An entry is believed only when a known proxy has written it, so an entry that is
    // no address ends the search.
    let forwarded = headers.get_all(FORWARDED_FOR).iter().rev();
    let mut entries = forwarded.flat_map(|value| value.as_bytes().rsplit(|byte| *byte == b','));
    let mut source = peer.ip().to_canonical();
    while proxies.iter().any(|networks| networks.contains(source))
        && let Some(client) = entries.next().and_then(address)
    {
        source = client;
    }
    Source(source)
}

/// The address of an entry of `X-Forwarded-For`. Some proxies add the port.
fn address(entry: &[u8]) -> Option<IpAddr> {
    let entry = str::from_utf8(entry).ok()?.trim();
    let bare = entry.strip_prefix('[').and_then(|e| e.strip_suffix(']'));
    let address = match entry.parse::<SocketAddr>() {
        Ok(address) => address.ip(),
        Err(_) => bare.unwrap_or(entry).parse().ok()?,
    };
    Some(address.to_canonical())
}

/// An address, written as the limits count it. A household or a server has a whole /64 of IPv6.
#[derive(Clone, Copy)]
struct Source(IpAddr);

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            IpAddr::V4(v4) => v4.fmt(f),
            IpAddr::V6(v6) => {
                let [a, b, c, d, ..] = v6.segments();
                write!(f, "{a:x}:{b:x}:{c:x}:{d:x}::/64")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_counted_by_what_its_owner_has() {
        let of = |text: &str| Source(text.parse().unwrap()).to_string();
        assert_eq!(of("192.0.2.7"), "192.0.2.7");
        assert_eq!(of("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::/64");
        assert_eq!(of("2001:db8:1:2::9"), "2001:db8:1:2::/64");
    }
}
