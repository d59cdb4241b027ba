//! The HTTP API below `/v1`: a request in, one operation of the core, an answer out.
//!
//! [`Api::router`] is an axum router. [`Api::handle`] passes it a request whose body has been read.
//! Neither knows a server or a runtime, so the server on one machine and the functions on AWS use
//! the same routes.
//!
//! The table of routes is below. To add a route, add a line to it and a handler to the module of
//! its resource.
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
//! - Only the methods of the table exist. `HEAD` does not, because a receive without an answer
//!   would still hide messages. `OPTIONS` does not, because no browser calls the bus from another
//!   origin.
//! - Unknown query parameters are ignored. Known ones are refused if they are out of range, or
//!   repeated without being a list. Unknown members of a body are refused.
//! - Only the token route reads `Content-Type`. A `Content-Encoding` other than `identity` is
//!   refused.
//! - Caches may keep the JWKS and nothing else.
//! - Tokens, secrets and bodies are never logged. Answers repeat only short parts of what a client
//!   sent.

mod admin;
mod answer;
mod archive;
mod batch;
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
mod refusal;
mod restore;
mod snapshots;
mod stories;
mod token;

use std::sync::Arc;

use std::pin::Pin;

use axum::Router;
use axum::body::Body as HttpBody;
use axum::routing::{MethodFilter, MethodRouter};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, HeaderValue};
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Collected};
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::rights::Action;
use tower::ServiceExt as _;

use answer::Answer;
use extract::Call;
use refusal::Refused;

pub use extract::{Context, Iam, Outcome, ReceiveLimit, ReceivePlace, base_url};
pub use refusal::{not_found, refuse, status};
pub use storybus_core::domain::message::Body;

/// The most bytes of a body, except of a batch: a message of the largest size.
pub const MAX_BODY: usize = storybus_core::domain::message::MAX_BODY;

/// The most bytes of a body that a host reads for this path.
#[must_use]
pub fn max_body(path: &str) -> usize {
    let segments: Vec<&str> = match path.strip_suffix("/messages:batch") {
        Some(before) => before.splitn(5, '/').collect(),
        None => Vec::new(),
    };
    match segments[..] {
        ["", "v1", "jwt"] | ["", "v1", "tenants", _] => storybus_protocol::batch::MAX_BYTES,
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
        Self::serving(bus, |route| route.function == "Publish")
    }

    fn serving(bus: Bus, is_served: fn(&Route) -> bool) -> Self {
        // axum clones a handler for each request, and without a state also builds its service anew.
        let router = router(&Arc::new(bus.clone()), is_served).with_state(());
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

/// Checks the credentials first, then reads the request, calls one operation of the core and wraps
/// its result.
type Handler = for<'a> fn(&'a Bus, &'a Call, &'a mut Outcome) -> BoxFuture<'a, Answer>;
type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// One line of the table.
struct Route {
    /// The Lambda function that serves it on AWS.
    function: &'static str,
    method: Method,
    /// The path below `/v1`. A segment in braces matches any that is not empty.
    template: &'static str,
    handler: Handler,
    /// The right that the caller needs. Public routes, publishing and pulling have none.
    action: Option<Action>,
}

macro_rules! table {
    (@action) => { None };
    (@action $action:ident) => { Some(Action::$action) };
    ($([$function:ident] $($method:ident $template:literal => $($handler:ident)::+ $(, $action:ident)?;)*)*) => {
        &[$($(Route {
            function: stringify!($function),
            method: Method::$method,
            template: $template,
            action: table!(@action $($action)?),
            handler: |bus, call, outcome| Box::pin($($handler)::+(bus, call, outcome)),
        },)*)*]
    };
}

/// The routes of signed requests, which exist only where signatures are checked: on AWS.
static SIGNED: &[Route] = table! {
    [Publish]
    POST "/tenants/{tenant}/iam/messages" => publish::publish_by_role;
    [Token]
    POST "/iam/token" => token::issue_by_role;
};

/// Every other route, below the name of the function that serves it on AWS.
/// `tests/template/run` compares these names with the routes of `template.yaml`.
static TABLE: &[Route] = table! {
    [Token]
    POST "/oauth/token" => token::issue;
    GET "/.well-known/jwks.json" => token::keys;

    [Publish]
    GET "/.well-known/oauth-authorization-server" => token::metadata;
    GET "/" => documents::index;
    GET "/openapi.json" => documents::openapi;
    GET "/asyncapi.json" => documents::asyncapi;
    GET "/schemas/{schema}" => documents::schema;

    POST "/tenants/{tenant}/messages" => publish::publish;
    POST "/jwt/messages" => publish::publish_by_token;
    POST "/tenants/{tenant}/messages:batch" => batch::publish;
    POST "/jwt/messages:batch" => batch::publish;
    POST "/tenants/{tenant}/validate" => publish::validate;
    GET "/tenants/{tenant}/messages/{message_id}" => publish::state;
    POST "/jwt/restore-check" => restore::check;

    [Pull]
    GET "/tenants/{tenant}/consumers/{consumer}/messages" => pull::receive;
    POST "/tenants/{tenant}/consumers/{consumer}/ack" => pull::acknowledge;
    POST "/tenants/{tenant}/consumers/{consumer}/nack" => pull::release;
    POST "/tenants/{tenant}/consumers/{consumer}/reject" => pull::reject;
    GET "/tenants/{tenant}/stories/{story}/snapshot" => snapshots::get;

    [Admin]
    GET "/tenants/{tenant}/activity" => history::activity_list, ViewActivity;
    GET "/tenants/{tenant}/consumers/{consumer}/skills" => pull::skills;
    GET "/tenants/{tenant}/consumers/{consumer}/queue" => admin::queue_get, ViewQueue;
    GET "/tenants/{tenant}/consumers/{consumer}/health" => health::get, ViewQueue;
    POST "/tenants/{tenant}/consumers/{consumer}/messages/{message_id}/dead-letter" => dead_letters::add, Redeliver;
    GET "/tenants/{tenant}/consumers/{consumer}/dead-letters" => dead_letters::list_page, ReadQueue;
    POST "/tenants/{tenant}/consumers/{consumer}/redrives" => jobs::redrive, Redeliver;
    POST "/tenants/{tenant}/consumers/{consumer}/redrive-previews" => jobs::redrive_preview, ViewQueue;
    POST "/tenants/{tenant}/consumers/{consumer}/replay-previews" => jobs::replay_preview, ViewQueue;
    POST "/tenants/{tenant}/consumers/{consumer}/replays" => jobs::replay, Redeliver;
    GET "/tenants/{tenant}/consumers/{consumer}/jobs/{job}" => jobs::job_get, ViewJobs;
    DELETE "/tenants/{tenant}/consumers/{consumer}/jobs/{job}" => jobs::job_cancel, CancelJob;
    GET "/tenants/{tenant}/consumers/{consumer}/push-attempts" => push::attempt_list, ViewQueue;
    POST "/tenants/{tenant}/consumers/{consumer}/push-tests" => push::test, Redeliver;
    POST "/tenants/{tenant}/consumers/{consumer}/pushes/{message_id}/retry" => push::retry, Redeliver;
    POST "/tenants/{tenant}/consumers/{consumer}/pushes/{message_id}/dead-letter" => push::dead_letter, Redeliver;

    POST "/admin/tenants" => admin::tenant_create, ManageBus;
    GET "/admin/tenants" => admin::tenant_list, ViewAccount;
    GET "/admin/tenants/{tenant}" => admin::tenant_get, ViewWorkspace;
    PATCH "/admin/tenants/{tenant}" => admin::tenant_update, ManageWorkspace;
    DELETE "/admin/tenants/{tenant}" => admin::tenant_delete, ManageBus;
    GET "/admin/tenants/{tenant}/restore" => restore::status, ViewWorkspace;
    POST "/admin/tenants/{tenant}/restore/close" => restore::close, ManageWorkspace;
    POST "/admin/restore/resume" => restore::resume, ManageBus;

    POST "/admin/tenants/{tenant}/producers" => admin::producer_create, ManageWorkspace;
    GET "/admin/tenants/{tenant}/producers" => admin::producer_list, ViewWorkspace;
    GET "/admin/tenants/{tenant}/producers/{producer}" => admin::producer_get, ViewWorkspace;
    PATCH "/admin/tenants/{tenant}/producers/{producer}" => admin::producer_update, ManageWorkspace;
    DELETE "/admin/tenants/{tenant}/producers/{producer}" => admin::producer_delete, ManageWorkspace;
    POST "/admin/tenants/{tenant}/producers/{producer}/validate" => publish::validate_as, TryMessage;
    POST "/admin/tenants/{tenant}/producers/{producer}/secrets" => admin::producer_secret_create, ManageWorkspace;
    GET "/admin/tenants/{tenant}/producers/{producer}/secrets" => admin::producer_secret_list, ManageWorkspace;
    DELETE "/admin/tenants/{tenant}/producers/{producer}/secrets/{secret}" => admin::producer_secret_delete, ManageWorkspace;

    POST "/admin/tenants/{tenant}/consumers" => admin::consumer_create, ManageWorkspace;
    GET "/admin/tenants/{tenant}/consumers" => admin::consumer_list, ViewWorkspace;
    GET "/admin/tenants/{tenant}/consumers/{consumer}" => admin::consumer_get, ViewQueue;
    PATCH "/admin/tenants/{tenant}/consumers/{consumer}" => admin::consumer_update, ControlQueue;
    DELETE "/admin/tenants/{tenant}/consumers/{consumer}" => admin::consumer_delete, ManageWorkspace;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/queue" => admin::queue_get, ViewQueue;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/health" => health::get, ViewQueue;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/purge-preview" => admin::purge_preview, ViewQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/purge" => admin::queue_purge, ControlQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/messages/{message_id}/dead-letter" => dead_letters::add, Redeliver;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/dead-letters" => dead_letters::list_page, ReadQueue;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/dead-letter-groups" => dead_letters::group_list, ViewQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/dead-letter-deletions" => dead_letters::delete, ControlQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/redrives" => jobs::redrive, Redeliver;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/redrive-previews" => jobs::redrive_preview, ViewQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/replays" => jobs::replay, Redeliver;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/replay-previews" => jobs::replay_preview, ViewQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/secrets" => admin::consumer_secret_create, ManageWorkspace;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/secrets" => admin::consumer_secret_list, ManageWorkspace;
    DELETE "/admin/tenants/{tenant}/consumers/{consumer}/secrets/{secret}" => admin::consumer_secret_delete, ManageWorkspace;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/push-secrets" => push::secret_create, ManageWorkspace;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/push-secrets" => push::secret_list, ManageWorkspace;
    DELETE "/admin/tenants/{tenant}/consumers/{consumer}/push-secrets/{secret}" => push::secret_delete, ManageWorkspace;
    GET "/admin/tenants/{tenant}/consumers/{consumer}/push-attempts" => push::attempt_list, ViewQueue;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/push-tests" => push::test, Redeliver;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/pushes/{message_id}/retry" => push::retry, Redeliver;
    POST "/admin/tenants/{tenant}/consumers/{consumer}/pushes/{message_id}/dead-letter" => push::dead_letter, Redeliver;

    GET "/admin/tenants/{tenant}/jobs" => jobs::job_list, ViewJobs;
    GET "/admin/tenants/{tenant}/jobs/{job}" => jobs::job_get, ViewJobs;
    DELETE "/admin/tenants/{tenant}/jobs/{job}" => jobs::job_cancel, CancelJob;
    GET "/admin/tenants/{tenant}/erasures" => jobs::erasure_list, ViewJobs;
    GET "/admin/tenants/{tenant}/activity" => history::activity_list, ViewActivity;
    GET "/admin/tenants/{tenant}/refusals" => history::refusal_counts, ViewActivity;
    GET "/admin/tenants/{tenant}/health" => health::list_page, ViewWorkspace;
    GET "/admin/tenants/{tenant}/producer-health" => health::producer_list, ViewWorkspace;
    GET "/admin/tenants/{tenant}/stories" => stories::story_list, ViewWorkspace;
    GET "/admin/tenants/{tenant}/stories/{story}" => stories::story_get, ViewWorkspace;
    DELETE "/admin/tenants/{tenant}/stories/{story}" => jobs::erase, EraseStory;
    GET "/admin/tenants/{tenant}/stories/{story}/erasure-preview" => jobs::erasure_preview, EraseStory;
    GET "/admin/tenants/{tenant}/stories/{story}/snapshot" => snapshots::get_as_operator, ReadStory;
    POST "/admin/tenants/{tenant}/stories/{story}/reset" => stories::reset, RepairStory;
    POST "/admin/tenants/{tenant}/stories/{story}/dismiss-refusals" => stories::dismiss_refusals, RepairStory;
    POST "/admin/tenants/{tenant}/stories/{story}/handover" => stories::hand_over, RepairStory;
    GET "/admin/tenants/{tenant}/story-history" => stories::story_history, ViewWorkspace;
    GET "/admin/tenants/{tenant}/story-status" => stories::status, ViewWorkspace;
    GET "/admin/tenants/{tenant}/messages" => archive::list_page, ReadStory;
    GET "/admin/tenants/{tenant}/messages/{message}" => history::message_trace, TraceMessage;
    GET "/admin/tenants/{tenant}/messages/{message}/envelope" => history::envelope, ReadMessage;
    GET "/admin/tenants/{tenant}/messages/{message}/difference" => history::difference, ReadStory;

    POST "/admin/operators" => admin::operator_create, ManageBus;
    GET "/admin/operators" => admin::operator_list, ManageBus;
    GET "/admin/operators/{operator}" => admin::operator_get, ManageBus;
    PATCH "/admin/operators/{operator}" => admin::operator_update, ManageBus;
    DELETE "/admin/operators/{operator}" => admin::operator_delete, ManageBus;
    POST "/admin/operators/{operator}/secrets" => admin::operator_secret_create, ManageBus;
    GET "/admin/operators/{operator}/secrets" => admin::operator_secret_list, ManageBus;
    DELETE "/admin/operators/{operator}/secrets/{secret}" => admin::operator_secret_delete, ManageBus;

    GET "/admin/audit" => history::audit_list, AuditBus;
    GET "/admin/me" => admin::me, ViewAccount;
    GET "/admin/findings" => health::findings, ViewAccount;
    GET "/admin/health" => health::of_bus, ViewAccount;
    GET "/admin/limits" => admin::limits, AuditBus;
    POST "/admin/tickets" => admin::ticket_create, ViewAccount;
    DELETE "/admin/sessions" => admin::sessions_delete, ManageBus;
};

/// The method and the path of every route. A path is below `/v1`, and has its parameters in braces.
pub fn routes() -> impl Iterator<Item = (&'static Method, &'static str)> {
    let all = TABLE.iter().chain(SIGNED);
    all.map(|route| (&route.method, route.template))
}

/// Where clients look for the metadata of an issuer `https://host/v1/`: RFC 8414 puts the
/// well-known part in front of the path. Some keep the slash at the end.
const METADATA: [&str; 2] = [
    "/.well-known/oauth-authorization-server/v1",
    "/.well-known/oauth-authorization-server/v1/",
];

/// The longest path that can exist.
const MAX_PATH: usize = 4096;

/// The table as an axum router.
fn router(bus: &Arc<Bus>, is_served: fn(&Route) -> bool) -> Router {
    let mut paths: Vec<(&'static str, Vec<&'static Route>)> = Vec::new();
    for route in TABLE.iter().chain(SIGNED) {
        match paths.iter_mut().find(|(template, _)| *template == route.template) {
            Some((_, routes)) => routes.push(route),
            None => paths.push((route.template, vec![route])),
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
    let (allow, template) = (
        allow.join(", "),
        routes.first().map_or("", |route| route.template),
    );
    let refuse = move |request: Request<HttpBody>| {
        let refused = match parameters(template, &request) {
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
            // The table has only standard methods.
            Err(_) => methods,
        }
    })
}

/// Runs a route's handler.
async fn answer(bus: Arc<Bus>, route: &'static Route, request: Request<HttpBody>) -> Response<HttpBody> {
    let Some(path) = parameters(route.template, &request) else {
        return respond(Err(not_found().into()), Outcome::default());
    };
    let (mut head, _) = request.into_parts();
    let (Some(context), Some(body)) = (head.extensions.remove(), head.extensions.remove()) else {
        tracing::error!("a request came without its context and its body");
        return respond(Err(Refusal::internal().into()), Outcome::default());
    };
    let mut outcome = Outcome {
        route: Some(route.template),
        ..Outcome::default()
    };
    let mut call = Call {
        action: route.action,
        path,
        query: head.uri.query().unwrap_or_default().to_owned(),
        headers: head.headers,
        body,
        context,
        receives: head.extensions.remove(),
    };
    let mut answered = (route.handler)(&bus, &call, &mut outcome).await;
    // A receive is a GET too, but has no action. It hides its messages, so it must run only once.
    let is_repeatable = route.method == Method::GET && route.action.is_some();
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
fn parameters(template: &str, request: &Request<HttpBody>) -> Option<Vec<String>> {
    let context = request.extensions().get::<Context>();
    let unchecked = context.is_none_or(|context| context.iam == Iam::Unchecked);
    if unchecked && SIGNED.iter().any(|route| route.template == template) {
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
