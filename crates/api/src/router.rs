//! Turns the routes into an axum router.

use std::sync::Arc;

use axum::Router;
use axum::body::Body as HttpBody;
use axum::routing::{MethodFilter, MethodRouter};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, HeaderValue};
use http::{Method, Request, Response};
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::endpoint::Login;

use crate::extract::{self, Call, Context, Iam, Outcome};
use crate::page_size;
use crate::refusal::{Refused, not_found};
use crate::route::Route;

/// Where clients look for the metadata of an issuer `https://host/v1/`: RFC 8414 puts the
/// well-known part in front of the path. Some keep the slash at the end.
const METADATA: [&str; 2] = [
    "/.well-known/oauth-authorization-server/v1",
    "/.well-known/oauth-authorization-server/v1/",
];

/// The longest path that can exist.
const MAX_PATH: usize = 4096;

/// The routes as an axum router.
pub(crate) fn router(bus: &Arc<Bus>, routes: &'static [Route], is_served: fn(&Route) -> bool) -> Router {
    let mut paths: Vec<(&'static str, Vec<&'static Route>)> = Vec::new();
    for route in routes {
        match paths.iter_mut().find(|(template, _)| *template == route.template) {
            Some((_, routes)) => routes.push(route),
            None => paths.push((&route.template, vec![route])),
        }
    }
    let router = Router::new().fallback(async || respond(Err(not_found().into()), Outcome::default()));
    paths.into_iter().fold(router, |router, (template, routes)| {
        let methods = methods(bus, &routes, is_served);
        let router = match template {
            "/.well-known/oauth-authorization-server" => METADATA
                .into_iter()
                .fold(router, |router, path| router.route(path, methods.clone())),
            "/" => router.route("/v1", methods.clone()),
            _ => router,
        };
        router.route(&format!("/v1{template}"), methods)
    })
}

/// The methods of one path. `HEAD` is refused here, because axum would run the handler of `GET`.
fn methods(bus: &Arc<Bus>, routes: &[&'static Route], is_served: fn(&Route) -> bool) -> MethodRouter {
    let allow: Vec<&str> = routes.iter().map(|route| route.method.as_str()).collect();
    let (allow, first) = (allow.join(", "), routes.first().copied());
    let refuse = move |request: Request<HttpBody>| {
        let refused = match first.and_then(|route| parameters(route, &request)) {
            Some(_) => Refused::method(allow.clone()),
            None => not_found().into(),
        };
        std::future::ready(respond(Err(refused), Outcome::default()))
    };
    let methods = MethodRouter::new()
        .on(MethodFilter::HEAD, refuse.clone())
        .fallback(refuse);
    routes.iter().copied().fold(methods, |methods, route| {
        let bus = bus.clone();
        let answer = move |request: Request<HttpBody>| answer(bus.clone(), route, request);
        match MethodFilter::try_from(route.method.clone()) {
            Ok(method) if is_served(route) => methods.on(method, answer),
            Ok(method) => methods.on(method, async || {
                respond(Err(not_found().into()), Outcome::default())
            }),
            // The declarations have only standard methods.
            Err(_) => methods,
        }
    })
}

/// Runs a route's handler.
async fn answer(bus: Arc<Bus>, route: &'static Route, request: Request<HttpBody>) -> Response<HttpBody> {
    let Some(path) = parameters(route, &request) else {
        return respond(Err(not_found().into()), Outcome::default());
    };
    let (mut head, _) = request.into_parts();
    let (Some(context), Some(body)) = (head.extensions.remove(), head.extensions.remove()) else {
        tracing::error!("a request came without its context and its body");
        return respond(Err(Refusal::internal().into()), Outcome::default());
    };
    let mut outcome = Outcome {
        route: Some(&route.template),
        ..Outcome::default()
    };
    let mut call = Call {
        endpoint: route.endpoint,
        login: route.login,
        path,
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body,
        context,
        receives: head.extensions.remove(),
    };
    let mut answered = (route.handler)(&bus, &call, &mut outcome).await;
    // A receive is a GET too, but has no action. It hides its messages, so it must run only once.
    let is_repeatable = route.method == Method::GET && route.endpoint.action.is_some();
    while is_repeatable && let Some(query) = page_size::shorter_query(&call.query, &answered) {
        call.query = query;
        answered = (route.handler)(&bus, &call, &mut outcome).await;
    }
    respond(answered.map_err(Refused::from), outcome)
}

/// The response, with the outcome as an extension.
fn respond(answered: Result<Response<Bytes>, Refused>, mut outcome: Outcome) -> Response<HttpBody> {
    let mut response = answered.unwrap_or_else(|refused| {
        refused.note(&mut outcome);
        refused.into_response()
    });
    let headers = response.headers_mut();
    headers
        .entry(CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    response.extensions_mut().insert(outcome);
    response.map(HttpBody::from)
}

/// The values of the template's parameters, decoded. `None` if there is no such path: an id is
/// empty, an escape is malformed, or this host checks no signatures.
fn parameters(route: &Route, request: &Request<HttpBody>) -> Option<Vec<String>> {
    let (template, context) = (&route.template, request.extensions().get::<Context>());
    let unchecked = context.is_none_or(|context| context.iam == Iam::Unchecked);
    if unchecked && route.login == Login::Signature {
        return None;
    }
    if !template.contains('{') {
        return Some(Vec::new());
    }
    let path = request.uri().path().strip_prefix("/v1")?;
    if path.len() > MAX_PATH {
        return None;
    }
    let segments = template.split('/').zip(path.split('/'));
    segments
        .filter(|(expected, _)| expected.starts_with('{'))
        .map(|(_, segment)| extract::decode(segment, false).filter(|id| !id.is_empty()))
        .collect()
}
