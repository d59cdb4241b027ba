//! What a browser has sent, and whether it may be trusted.

use http::{HeaderMap, Method};
use storybus_api::{Body, Context};
use storybus_core::Bus;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_protocol::rule;

use crate::link::{Link, Params};
use crate::oidc::{Sso, is_loopback};

/// The most fields of a form or a query.
const MAX_FIELDS: usize = 1100;

/// A `GET`, or a `POST` from the console's own origin.
pub(crate) struct Request {
    pub(crate) bus: Bus,
    pub(crate) sso: Option<Sso>,
    /// The path below `/console/`.
    pub(crate) page: String,
    pub(crate) is_post: bool,
    pub(crate) query: Params,
    pub(crate) form: Params,
    pub(crate) headers: HeaderMap,
    pub(crate) context: Context,
}

impl Request {
    pub(crate) fn read<B>(bus: Bus, sso: Option<Sso>, request: http::Request<B>) -> Result<Self, Refusal> {
        let (mut head, _) = request.into_parts();
        if head.method != Method::GET && head.method != Method::POST {
            return Err(Refusal::policy(
                RefusalKind::MethodNotAllowed,
                rule::METHOD_NOT_ALLOWED,
                "the console takes only GET and POST",
            ));
        }
        let mut request = Self {
            bus,
            sso,
            page: head
                .uri
                .path()
                .strip_prefix("/console/")
                .unwrap_or_default()
                .to_owned(),
            is_post: head.method == Method::POST,
            query: Params::parse(head.uri.query().unwrap_or_default().as_bytes()),
            form: Params::default(),
            headers: head.headers,
            context: head.extensions.remove().ok_or_else(Refusal::internal)?,
        };
        if request.is_post {
            if !request.is_same_origin() {
                let why = "this form did not come from the console, so nothing was done. Open the console and try again there";
                return Err(Refusal::policy(
                    RefusalKind::Forbidden,
                    rule::REQUEST_INVALID,
                    why,
                ));
            }
            request.form = request.read_form(head.extensions.remove())?;
        }
        if request.form.0.len().max(request.query.0.len()) > MAX_FIELDS {
            return Err(Refusal::request_invalid(
                "",
                "the request has more than 1,100 fields",
            ));
        }
        Ok(request)
    }

    fn read_form(&self, body: Option<Body>) -> Result<Params, Refusal> {
        let not_text = || Refusal::request_invalid("", "the form is not UTF-8");
        match body {
            Some(Body::Complete(bytes)) if self.is_plain_form() => {
                let (name, value) = str::from_utf8(&bytes)
                    .ok()
                    .and_then(|text| text.split_once('='))
                    .ok_or_else(not_text)?;
                // A browser sends every line break as CRLF, and adds one.
                let value = value.strip_suffix("\r\n").unwrap_or(value).replace("\r\n", "\n");
                Ok(Params(vec![(name.to_owned(), value)]))
            }
            Some(Body::Complete(bytes)) => Ok(Params::parse(&bytes)),
            Some(Body::TooLarge) => {
                let why = "the form has more than 240,000 bytes, so nothing was done. Go back and shorten it";
                Err(Refusal::policy(
                    RefusalKind::TooLarge,
                    rule::MESSAGE_TOO_LARGE,
                    why,
                ))
            }
            Some(Body::Altered) | None => Err(not_text()),
        }
    }

    /// Whether the form is one field as plain text. Percent-encoding would double the size of JSON.
    pub(crate) fn is_plain_form(&self) -> bool {
        self.header("content-type").starts_with("text/plain")
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    }

    /// The base URL of the API: the public one, or else the one by which the browser came.
    pub(crate) fn api_url(&self) -> Option<String> {
        let origin = Some(self.header("origin")).filter(|origin| self.is_post && origin.contains("://"));
        (self.bus.settings().issuer.clone())
            .or_else(|| origin.map(|origin| format!("{origin}/v1/")))
            .or_else(|| storybus_api::base_url(&self.headers))
    }

    /// This page with its query, without the notice of an earlier write.
    pub(crate) fn here(&self) -> Link {
        Link::of(&self.page, self.query.clone())
            .with("done", "")
            .with("count", "")
            .with("kept", "")
            .with("repeated", "")
    }

    /// Scripts can set neither header. Older browsers, and all on plain HTTP, send only `Origin`.
    fn is_same_origin(&self) -> bool {
        match (
            self.header("sec-fetch-site"),
            self.header("origin").split_once("://"),
        ) {
            ("", Some((_, host))) => {
                let issuer = self.bus.settings().issuer.as_deref().unwrap_or_default();
                !host.is_empty()
                    && (host == self.header("host")
                        || issuer.starts_with(&format!("{}/", self.header("origin"))))
            }
            (site, _) => site == "same-origin",
        }
    }

    /// Whether the browser uses HTTPS or runs on the bus's machine. Otherwise the network could read
    /// a secret, and the browser would drop the session's cookie.
    pub(crate) fn is_secure(&self) -> bool {
        match self.header("origin").split_once("://") {
            Some((scheme, host)) => scheme == "https" || is_loopback(host),
            // Browsers send `Sec-Fetch-Site` only to such addresses.
            None => {
                !self.header("sec-fetch-site").is_empty()
                    || self.header("x-forwarded-proto").starts_with("https")
                    || is_loopback(self.header("host"))
            }
        }
    }
}
