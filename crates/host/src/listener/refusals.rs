//! What the listener answers by itself, where no request reaches the router. The answers have the
//! form of every refusal of the bus, and close the connection.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use http::{Response, StatusCode};
use storybus_protocol::answer::Refused;
use storybus_protocol::{Source, Violation, rule};

fn refusal(status: StatusCode, rule: &'static str, message: &str) -> Response<Bytes> {
    let body = serde_json::to_vec(&Refused {
        accepted: false,
        violations: vec![Violation::new(Source::Policy, rule, message)],
    });
    // The members are plain texts, so writing them cannot fail.
    let mut response = Response::new(Bytes::from(body.unwrap_or_default()));
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
        (CONNECTION, "close"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// A head that is no HTTP/1.1 request, or too long a one. The status is hyper's.
pub(super) fn unreadable(status: StatusCode) -> Response<Bytes> {
    let message = match status {
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            "the request line and its headers are longer than 16,384 bytes, or more than 100 headers"
        }
        StatusCode::URI_TOO_LONG => "the request line is too long",
        _ => "this is not an HTTP/1.1 request (see RFC 9112)",
    };
    refusal(status, rule::REQUEST_INVALID, message)
}

/// Plain HTTP at a port that serves HTTPS.
pub(super) fn plain_http() -> Response<Bytes> {
    refusal(
        StatusCode::BAD_REQUEST,
        rule::REQUEST_INVALID,
        "this port serves HTTPS; nothing was done: use https:// instead of http://",
    )
}

/// A head that did not come in time.
pub(super) fn slow_head() -> Response<Bytes> {
    refusal(
        StatusCode::REQUEST_TIMEOUT,
        rule::REQUEST_INVALID,
        "the request line and headers did not come within 10 s; nothing was done: send the same request again",
    )
}

/// No room for one more connection.
pub(super) fn too_many_connections() -> Response<Bytes> {
    let mut response = refusal(
        StatusCode::SERVICE_UNAVAILABLE,
        rule::BUS_UNAVAILABLE,
        "all connections of the server are busy; nothing was done: connect again in a moment",
    );
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(1));
    response
}
