//! The HTTP API below `/v1`: a request in, one operation of the core, an answer out.
//!
//! [`Api::router`] is an axum router. [`Api::handle`] passes it a request whose body has been read.
//! Neither knows a server or a runtime, so the server on one machine and the functions on AWS use
//! the same routes.
//!
//! [`storybus_protocol::endpoint`] declares the routes. Each module here has the handlers of one resource, and
//! lists them in its `routes`.
//!
//! # What a host does
//!
//! It reads the body up to [`max_body`] bytes, and passes [`Body::TooLarge`] if there is more. It
//! gives the client's address and a deadline in the [`Context`]. It logs and counts by the
//! [`Outcome`], which every response carries as an extension. What it refuses itself, it refuses
//! with [`refuse`].
//!
//! # What holds on every route
//!
//! - Every refusal has the body of docs/http-api.md, except on `POST /v1/oauth/token`, which speaks RFC
//!   6749.
//! - Only ids in a path may be percent-encoded. A trailing or a double slash makes another path,
//!   which does not exist.
//! - Only the declared methods exist. `HEAD` does not, because a receive without an answer
//!   would still hide messages. `OPTIONS` does not, because no browser calls the bus from another
//!   origin.
//! - Unknown query parameters are ignored. Known ones are refused if they are out of range, or
//!   repeated without being a list. Unknown members of a body are refused.
//! - Only the token route reads `Content-Type`. A `Content-Encoding` other than `identity` is
//!   refused.
//! - Caches may keep the JWKS and nothing else.
//! - Tokens, secrets and bodies are never logged. Answers repeat only short parts of what a client
//!   sent.

mod answer;
mod archive;
mod batch;
mod body;
mod clients;
mod dead_letters;
mod documents;
mod extract;
mod health;
mod history;
mod jobs;
mod members;
mod page_size;
mod publish;
mod pull;
mod push;
mod query;
mod refusal;
mod restore;
mod route;
mod router;
mod secrets;
mod snapshots;
mod stories;
mod token;
mod workspaces;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body as HttpBody;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Collected};
use route::{Handled, Route};
use storybus_core::Bus;
use storybus_core::domain::message::MAX_REFUSED_BODY;
use storybus_protocol::endpoint::Function;
use tower::ServiceExt as _;

pub use extract::{Context, Iam, Outcome, ReceiveLimit, ReceivePlace, base_url};
pub use refusal::{not_found, refuse, status};
pub use storybus_core::domain::message::Body;

/// The most bytes of a body, except of a batch: a message of the largest size.
pub const MAX_BODY: usize = storybus_core::domain::message::MAX_BODY;

/// The most bytes of a body that a host reads for this path.
#[must_use]
pub fn max_body(path: &str) -> usize {
    let (before, most) = match path.rsplit_once('/') {
        Some((before, "messages:batch")) => (before, storybus_protocol::batch::MAX_BYTES),
        Some((before, "messages")) => (before.strip_suffix("/iam").unwrap_or(before), MAX_REFUSED_BODY),
        _ => return MAX_BODY,
    };
    match Vec::from_iter(before.splitn(5, '/'))[..] {
        ["", "v1", "jwt"] | ["", "v1", "tenants", _] => most,
        _ => MAX_BODY,
    }
}

/// The bus behind HTTP. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    bus: Bus,
    router: Router,
}

impl Api {
    /// The API of a bus.
    #[must_use]
    pub fn new(bus: Bus) -> Self {
        Self::serving(bus, |_| true)
    }

    /// The API of the function `publish` on AWS, which also gets every path that the gateway does not
    /// know. It lacks the rights for the other functions' routes, so it answers those with `404`.
    #[must_use]
    pub fn of_publish_function(bus: Bus) -> Self {
        Self::serving(bus, |route| route.endpoint.function == Function::Publish)
    }

    fn serving(bus: Bus, is_served: fn(&Route) -> bool) -> Self {
        // axum clones a handler for each request, and without a state also builds its service anew.
        let router = router::router(&Arc::new(bus.clone()), &ROUTES, is_served).with_state(());
        Self { bus, router }
    }

    /// Adds other routes, such as those of the console.
    #[must_use]
    pub fn with(mut self, routes: Router) -> Self {
        self.router = self.router.merge(routes);
        self
    }

    /// The bus behind it.
    #[must_use]
    pub fn bus(&self) -> &Bus {
        &self.bus
    }

    /// The routes, to be served next to others. A request needs its [`Context`] and its [`Body`] as
    /// extensions.
    pub fn router(&self) -> Router {
        self.router.clone()
    }

    /// Answers a request. The response always carries an [`Outcome`] as an extension.
    pub async fn handle(&self, request: Request<Body>, context: Context) -> Response<Bytes> {
        let (mut head, body) = request.into_parts();
        head.extensions.insert(context);
        head.extensions.insert(body);
        let request = Request::from_parts(head, HttpBody::empty());
        let Ok(response) = self.router.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        // The routes answer with whole bodies, so there is nothing to wait for and nothing to fail.
        let body = body.collect().await.map(Collected::to_bytes).unwrap_or_default();
        Response::from_parts(head, body)
    }
}

/// Every route. Of the methods of one path, `Allow` lists them in this order.
static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let modules = [
        token::routes,
        documents::routes,
        publish::routes,
        batch::routes,
        pull::routes,
        snapshots::routes,
        workspaces::routes,
        restore::routes,
        clients::routes,
        secrets::routes,
        health::routes,
        dead_letters::routes,
        push::routes,
        jobs::routes,
        stories::routes,
        history::routes,
        archive::routes,
    ];
    modules
        .into_iter()
        .flat_map(|routes| routes())
        .flat_map(Handled::routes)
        .collect()
});

/// The method and the path of every route. A path is below `/v1`, and has its parameters in braces.
pub fn routes() -> impl Iterator<Item = (&'static Method, &'static str)> {
    ROUTES
        .iter()
        .map(|route| (&route.method, route.template.as_str()))
}
