//! What a handler returns, and the headers of every response.

use std::fmt::Display;

use askama::Template;
use axum::body::Body;
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, LOCATION, SET_COOKIE};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use storybus_api::Outcome;
use storybus_core::domain::refusal::Refusal;

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; frame-ancestors 'none'; base-uri 'none'; \
         require-trusted-types-for 'script'; trusted-types refresh",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send `Origin: null`.
    ("referrer-policy", "same-origin"),
];

/// The result of a handler.
pub(crate) type Answer = Result<Content, Refusal>;

/// A page that still needs its frame, or a complete reply.
pub(crate) enum Content {
    Page(Page),
    Reply(Reply),
}

/// The main part of a page.
pub(crate) struct Page {
    pub(crate) status: StatusCode,
    pub(crate) title: String,
    /// The console's own words before the title, which keeps its own direction.
    pub(crate) lead: &'static str,
    /// Trouble, for the title of the browser's tab.
    pub(crate) alert: Option<String>,
    /// After a save: the fields that have kept another value, with commas between their names.
    pub(crate) kept: String,
    pub(crate) html: String,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, template: &impl Template) -> Self {
        Self {
            status: StatusCode::OK,
            title: title.into(),
            lead: "",
            alert: None,
            kept: String::new(),
            html: template.to_string(),
        }
    }

    pub(crate) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }
}

pub(crate) fn page(title: impl Into<String>, template: &impl Template) -> Answer {
    Ok(Content::Page(Page::new(title, template)))
}

pub(crate) fn redirect(to: impl Display) -> Answer {
    Ok(Content::Reply(Reply::redirect(to)))
}

/// JSON that a browser saves and never shows. The name consists of ids.
pub(crate) fn download(name: &str, body: impl Into<Bytes>) -> Answer {
    let reply = Reply::new(StatusCode::OK, "application/json", body);
    Ok(Content::Reply(reply.header(
        CONTENT_DISPOSITION,
        format!("attachment; filename=\"{name}.json\""),
    )))
}

/// Marks the answer to a form that may act again.
#[derive(Clone)]
struct Repeatable;

/// A complete response.
pub(crate) struct Reply(Response<Bytes>);

impl Reply {
    pub(crate) fn new(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Self {
        let mut response = Response::new(body.into());
        *response.status_mut() = status;
        Self(response).header(CONTENT_TYPE, content_type)
    }

    pub(crate) fn redirect(to: impl Display) -> Self {
        Self::new(StatusCode::SEE_OTHER, "text/plain", "").header(LOCATION, to)
    }

    pub(crate) fn header(mut self, name: HeaderName, value: impl Display) -> Self {
        self.0
            .headers_mut()
            .extend(HeaderValue::from_bytes(value.to_string().as_bytes()).map(|value| (name, value)));
        self
    }

    pub(crate) fn cookie(self, cookie: String) -> Self {
        self.header(SET_COOKIE, cookie)
    }

    /// Where a redirect leads.
    pub(crate) fn location(&self) -> Option<&str> {
        self.0.headers().get(LOCATION)?.to_str().ok()
    }

    /// Lets a repetition of its form act again.
    pub(crate) fn repeatable(mut self) -> Self {
        self.0.extensions_mut().insert(Repeatable);
        self
    }

    pub(crate) fn is_repeatable(&self) -> bool {
        self.0.extensions().get::<Repeatable>().is_some()
    }

    /// Adds what the host logs.
    pub(crate) fn outcome(mut self, outcome: Outcome) -> Self {
        self.0.extensions_mut().insert(outcome);
        self
    }

    /// `route` names the request in logs and metrics.
    pub(crate) fn into_response(mut self, route: &'static str) -> Response<Body> {
        let headers = self.0.headers_mut();
        for (name, value) in HEADERS {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers
            .entry(CACHE_CONTROL)
            .or_insert(HeaderValue::from_static("no-store"));
        self.0.extensions_mut().get_or_insert_default::<Outcome>().route = Some(route);
        self.0.map(Body::from)
    }
}
