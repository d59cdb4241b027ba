//! Prepares an event of the HTTP API, so that `lambda_http` can convert it.
//!
//! `lambda_http` makes a URL of scheme, host, stage and decoded path, which changes some paths:
//!
//! - `#` and `?` end the path, and `..` and `\` change its segments;
//! - every stage but `$default` is put before it.
//!
//! It panics if that is no URL, if the query has a character that must be encoded (a bare `<`), and
//! if a body is marked as base64 and is not. Prepared events avoid all of this. Afterwards the path
//! of the request is in `raw_http_path()`, and not in `uri()`. The body does not pass through
//! `lambda_http`: it is decoded here, once.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use lambda_http::aws_lambda_events::apigw::ApiGatewayV2httpRequest;
use storybus_api::{Body, max_body};

use super::uri;

/// The event, ready for `lambda_http`, and its body.
pub(super) fn prepared(mut event: ApiGatewayV2httpRequest) -> (ApiGatewayV2httpRequest, Body) {
    let path = uri::path(
        event.raw_path.as_deref().unwrap_or_default(),
        &event.request_context,
    );
    event.raw_path = Some(path);
    event.raw_query_string = event.raw_query_string.as_deref().map(uri::query);
    // Without a host, `lambda_http` makes the URL from the path alone. The bus has its own address in
    // its settings.
    event.headers.remove(HOST);
    event.request_context.domain_name = None;
    event.request_context.stage = None;
    // One cookie beyond ASCII would make `lambda_http` drop them all. Only other programs set such cookies.
    if let Some(cookies) = &mut event.cookies {
        cookies.retain(|cookie| cookie.is_ascii());
    }
    let body = take_body(&mut event);
    (event, body)
}

/// The body. The gateway hands on as text what it takes for text, and writes U+FFFD for bytes that
/// are not UTF-8. Then the length differs from the one that the client declared.
fn take_body(event: &mut ApiGatewayV2httpRequest) -> Body {
    let text = event.body.take().unwrap_or_default();
    let decoded = if event.is_base64_encoded {
        STANDARD.decode(text)
    } else {
        Ok(text.into_bytes())
    };
    let Ok(bytes) = decoded else {
        return Body::Altered;
    };
    let declared = event
        .headers
        .get(CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok());
    let declared: usize = declared
        .and_then(|length| length.trim().parse().ok())
        .unwrap_or(bytes.len());
    if declared.max(bytes.len()) > max_body(event.raw_path.as_deref().unwrap_or_default()) {
        Body::TooLarge
    } else if declared != bytes.len() {
        Body::Altered
    } else {
        Body::Complete(Bytes::from(bytes))
    }
}

#[cfg(test)]
mod tests {
    use lambda_http::request::LambdaRequest;

    use super::*;

    #[test]
    fn a_cookie_beyond_ascii_does_not_take_the_others_with_it() {
        let mut event = ApiGatewayV2httpRequest::default();
        event.raw_path = Some("/console/overview".to_owned());
        event.cookies = Some(vec!["desk=Zürich".to_owned(), "session=1".to_owned()]);
        let request = lambda_http::Request::from(LambdaRequest::ApiGatewayV2(prepared(event).0));
        let cookies = request.headers().get("cookie").map(|it| it.as_bytes());
        assert!(cookies.is_some_and(|it| it.ends_with(b"session=1")));
    }
}
