//! Prepares an event of API Gateway's HTTP API, so that `lambda_http` can convert it to a request.
//!
//! `lambda_http` builds a URL from scheme, host, stage and decoded path, which changes some paths:
//!
//! - `#` and `?` end the path, and `..` and `\` change its segments;
//! - the stage is put before the path, unless it is `$default`.
//!
//! It also panics if the result is not a valid URL, if the query has a character that must be
//! encoded (a bare `<`), or if a body is marked as base64 but is not. A prepared event avoids all
//! of this. Afterwards, read the request's path from `raw_http_path()`, not from `uri()`. The body
//! does not pass through `lambda_http`: it is decoded here, once.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use lambda_http::aws_lambda_events::apigw::ApiGatewayV2httpRequest;
use storybus_api::{Body, MAX_BODY, max_body};

use super::uri;

/// Returns the event in a form that `lambda_http` can convert, and separately its decoded body.
pub(super) fn prepared(mut event: ApiGatewayV2httpRequest) -> (ApiGatewayV2httpRequest, Body) {
    let path = uri::path(
        event.raw_path.as_deref().unwrap_or_default(),
        &event.request_context,
    );
    event.raw_path = Some(path);
    event.raw_query_string = event.raw_query_string.as_deref().map(uri::query);
    // Without a host, `lambda_http` builds the URL from the path alone. The bus does not need the
    // host, because it reads its own address from its settings.
    event.headers.remove(HOST);
    event.request_context.domain_name = None;
    event.request_context.stage = None;
    // One cookie with non-ASCII characters would make `lambda_http` drop all cookies. The bus never
    // sets such a cookie, so it is safe to discard.
    if let Some(cookies) = &mut event.cookies {
        cookies.retain(|cookie| cookie.is_ascii());
    }
    let body = take_body(&mut event);
    (event, body)
}

/// Removes the body from the event, decodes it, and checks its length.
///
/// If API Gateway considers a body to be text, it replaces bytes that are not UTF-8 with U+FFFD.
/// That is detected here, because the length then differs from the client's `Content-Length`.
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
    let path = event.raw_path.as_deref().unwrap_or_default();
    let is_altered = declared != bytes.len();
    // A message is read beyond its limit only to find a kill in it, which an altered one cannot give.
    let most = if is_altered && path.ends_with("/messages") {
        MAX_BODY
    } else {
        max_body(path)
    };
    if declared.max(bytes.len()) > most {
        Body::TooLarge
    } else if is_altered {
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
