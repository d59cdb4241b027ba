//! What the server refuses by itself, before and around the routes.

use axum::body::Body;
use http::header::{CONNECTION, HeaderValue};
use http::{Method, Response, StatusCode, Uri};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_protocol::rule;

/// A refusal, and what it means for the connection.
#[derive(Debug)]
pub(crate) struct Refused {
    refusal: Refusal,
    /// The status, where that of the refusal's kind does not say enough.
    status: Option<StatusCode>,
    closes: bool,
}

impl Refused {
    fn new(kind: RefusalKind, rule: &'static str, message: &str) -> Self {
        Self {
            refusal: Refusal::policy(kind, rule, message),
            status: None,
            closes: false,
        }
    }

    /// The request is invalid, and how it goes on is not known.
    fn invalid(message: &str) -> Self {
        Self {
            closes: true,
            ..Self::new(RefusalKind::Invalid, rule::REQUEST_INVALID, message)
        }
    }

    fn unavailable(message: &str) -> Self {
        Self::new(RefusalKind::Unavailable, rule::BUS_UNAVAILABLE, message)
    }

    fn status(self, status: StatusCode) -> Self {
        Self {
            status: Some(status),
            ..self
        }
    }

    fn closes(self) -> Self {
        Self { closes: true, ..self }
    }

    /// The answer to a request, in the form that its path has.
    pub(crate) fn answer(self, method: &Method, uri: &Uri) -> Response<Body> {
        let mut response = storybus_api::refuse(method, uri.path(), self.refusal);
        if let Some(status) = self.status {
            *response.status_mut() = status;
        }
        if self.closes {
            let headers = response.headers_mut();
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(Body::from)
    }
}

/// A request without a host, or with several.
pub(crate) fn no_host() -> Refused {
    Refused::invalid(
        "a request has one Host header, no fewer and no more (RFC 9112, section 3.2); nothing was done",
    )
}

/// A body that did not come in time.
pub(crate) fn slow_body() -> Refused {
    Refused::invalid("the body did not come within 30 s; nothing was done: send the same request again")
        .status(StatusCode::REQUEST_TIMEOUT)
}

/// A body that is not framed as its head says.
pub(crate) fn broken_body() -> Refused {
    Refused::invalid(
        "the body is not framed as the headers say (Content-Length or chunked), or was cut off; nothing was done: check those headers, and send the whole request again",
    )
}

/// No memory for one more large body.
pub(crate) fn no_memory_for_body() -> Refused {
    Refused::unavailable(
        "too many large requests come in at once; nothing was done: send the same request again",
    )
    .closes()
}

/// No memory for one more large answer.
pub(crate) fn no_memory_for_answer() -> Refused {
    Refused::unavailable(
        "too many large answers wait to be taken by their clients: send the same request again",
    )
}

/// The handler panicked.
pub(crate) fn internal() -> Refused {
    Refused {
        refusal: Refusal::internal(),
        status: None,
        closes: false,
    }
}

/// Another method where there is only something to read.
pub(crate) fn only_get() -> Refused {
    Refused::new(
        RefusalKind::MethodNotAllowed,
        rule::METHOD_NOT_ALLOWED,
        "this path takes GET alone",
    )
}
