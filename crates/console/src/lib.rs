//! The web console: pages that the server renders from the operations of the core.
//!
//! A host mounts two routers next to the API. On one machine they share a process. On AWS only
//! the token function can sign, so it has [`Console::sign_in`], and the admin function has
//! [`Console::pages`].
//!
//! # What holds on every page
//!
//! - All pages are directly below `/console/`, and all links are relative. So the console works
//!   below any path prefix. Ids are in the query, because API Gateway decodes paths.
//! - `GET` changes nothing. A `POST` must come from the console's own origin.
//! - A form writes only what was edited, and acts once.
//! - Templates escape every value. `|safe` is only for markup that this crate has rendered.
//! - No page needs JavaScript.
//!
//! To add a page: a line in the table of `routes.rs`, a handler in `pages/`, and a template.

mod assets;
mod chart;
mod cookies;
mod digest;
mod form;
mod frame;
mod link;
mod marks;
pub mod oidc;
mod outline;
mod pages;
mod pasted;
mod reply;
mod request;
mod routes;
mod sign_in;
mod sso;
mod submission;
mod text;
mod values;
mod visit;
mod zone;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::routing::any;
use http::header::ACCEPT;
use http::{Method, Request as HttpRequest};
use storybus_core::Bus;

use oidc::Sso;
use reply::Reply;
use request::Request;

/// The console of a bus.
#[derive(Clone)]
pub struct Console {
    bus: Bus,
    sso: Option<Sso>,
}

impl Console {
    /// The console of this bus. With a `host`, it offers single sign-on.
    #[must_use]
    pub fn new(bus: Bus, host: Option<Arc<dyn oidc::Host>>) -> Self {
        Self {
            bus,
            sso: host.map(Sso),
        }
    }

    /// The pages.
    pub fn pages(&self) -> Router {
        self.route("/console/{*page}", routes::answer)
    }

    /// The routes that begin a session. They need the private signing key.
    pub fn sign_in(&self) -> Router {
        let with_secret = self.route("/console/session", sign_in::begin_session);
        match self.sso.clone() {
            Some(sso) => with_secret
                .merge(self.route("/console/sso", move |request| sso::answer(request, sso.clone()))),
            None => with_secret,
        }
    }

    fn route<F>(
        &self,
        path: &'static str,
        answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
    ) -> Router
    where
        F: Future<Output = Reply> + Send + 'static,
    {
        let console = self.clone();
        let handler = move |request: HttpRequest<Body>| async move {
            let reply = match Request::read(console.bus, console.sso, request) {
                Ok(request) => answer(request).await,
                Err(refusal) => frame::bare(frame::error(&refusal)),
            };
            reply.into_response(path)
        };
        Router::new().route(path, any(handler))
    }
}

/// Sends a browser from `/`, `/console` and `/console/` to the first page. For other clients, `/`
/// stays a path that does not exist.
pub fn entrances() -> Router {
    let entrances = [
        ("/", "console/overview"),
        ("/console", "console/overview"),
        ("/console/", "overview"),
    ];
    entrances
        .into_iter()
        .fold(Router::new(), |router, (path, target)| {
            let handler = move |request: HttpRequest<Body>| async move {
                let accept = request
                    .headers()
                    .get(ACCEPT)
                    .and_then(|value| value.to_str().ok());
                let wanted = path != "/" || accept.is_some_and(|types| types.contains("text/html"));
                if wanted && request.method() == Method::GET {
                    return Reply::redirect(target).into_response("/console/");
                }
                storybus_api::refuse(request.method(), path, storybus_api::not_found()).map(Body::from)
            };
            router.route(path, any(handler))
        })
}
