//! Access tokens by OAuth 2.0 client credentials (RFC 6749 §4.4), the keys that sign them, and the
//! OAuth metadata.
//!
//! The form is checked before the secret, because checking a secret is slow.

use std::collections::HashMap;

use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, PRAGMA};
use http::{HeaderMap, StatusCode};
use storybus_core::Bus;
use storybus_core::domain::message::Body;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::token::{
    SCOPE_ADMIN, SCOPE_CONSUME, SCOPE_PUBLISH, TokenAnswer, TokenRefusal, TokenRequest,
};
use storybus_core::ports::StoreError;
use storybus_protocol::endpoint;
use storybus_protocol::{batch, rule};

use crate::answer::{Answer, json};
use crate::extract::{Call, Iam, Outcome, base_url, check_encoding, decode};
use crate::refusal::TokenError;
use crate::route::{Handled, untyped};

/// The largest form, in bytes: ids and secrets are short.
const MAX_FORM: usize = 16 * 1024;

/// Base64 with or without padding: clients differ.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::TokenIssue, issue),
        untyped!(endpoint::TokenIssueSigned, issue_by_role),
        untyped!(endpoint::KeysShow, keys),
        untyped!(endpoint::MetadataShow, metadata),
    ]
}

/// `GET /.well-known/oauth-authorization-server`: how to log in (RFC 8414). There is no OpenID
/// document next to it, because Spring would read that one first, and fail without the log-in page
/// that it must name.
async fn metadata(bus: &Bus, call: &Call, _: &mut Outcome) -> Answer {
    let issuer = bus.settings().issuer.clone().or_else(|| base_url(&call.headers));
    let issuer = issuer.ok_or_else(|| {
        Refusal::policy(
            RefusalKind::Invalid,
            rule::REQUEST_INVALID,
            "the request has no Host header that names the bus, so its address is not known",
        )
    })?;
    let base = issuer.trim_end_matches('/');
    let metadata = serde_json::json!({
        "issuer": issuer,
        "token_endpoint": format!("{base}/oauth/token"),
        "jwks_uri": format!("{base}/.well-known/jwks.json"),
        "scopes_supported": [SCOPE_PUBLISH, SCOPE_CONSUME, SCOPE_ADMIN],
        "response_types_supported": [],
        "grant_types_supported": ["client_credentials"],
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
    });
    json(StatusCode::OK, &metadata)
}

/// `GET /.well-known/jwks.json`: the keys that sign access tokens. Caches may keep them for 5
/// minutes, as the bus does.
async fn keys(bus: &Bus, _: &Call, _: &mut Outcome) -> Answer {
    let keys = bus.jwks().await.map_err(|error| {
        tracing::error!(%error, "no keys to show");
        match error {
            StoreError::Unavailable { .. } | StoreError::QueueGone { .. } | StoreError::Unknown { .. } => {
                Refusal::unavailable()
            }
            StoreError::Internal { .. } => Refusal::internal(),
        }
    })?;
    let mut response = json(StatusCode::OK, &keys)?;
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=300"));
    Ok(response)
}

/// `POST /oauth/token`.
async fn issue(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let granted = grant(bus, call, outcome).await;
    answer(granted, outcome)
}

/// `POST /iam/token`: the same for an operator, with an AWS signature instead of a secret.
async fn issue_by_role(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let granted = grant_by_role(bus, call, outcome).await;
    answer(granted, outcome)
}

fn answer(granted: Result<TokenAnswer, TokenError>, outcome: &mut Outcome) -> Answer {
    match granted {
        Ok(token) => {
            let mut response = json(StatusCode::OK, &token)?;
            let headers = response.headers_mut();
            headers.insert(PRAGMA, HeaderValue::from_static("no-cache"));
            headers.insert(batch::OFFERED, HeaderValue::from(batch::MAX_LINES));
            headers.insert(storybus_protocol::restore::CHECK_OFFERED, HeaderValue::from(1));
            Ok(response)
        }
        Err(error) => {
            outcome.rule = Some(error.error.into());
            Ok(error.into_response())
        }
    }
}

async fn grant(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Result<TokenAnswer, TokenError> {
    let form = read(call)?;
    let (client_id, client_secret) = credentials(authorization(&call.headers), &form)?;
    let request = TokenRequest {
        client_id,
        client_secret,
        scope: form.get("scope").map(str::to_owned),
        source: call.context.source.clone(),
        base_url: base_url(&call.headers),
    };
    let token = bus.token_issue(&request).await;
    note_client(bus, outcome, &request.client_id, token.as_ref().err()).await;
    token.map_err(TokenError::from)
}

async fn grant_by_role(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Result<TokenAnswer, TokenError> {
    let Iam::Signed(signer) = &call.context.iam else {
        return Err(TokenError::invalid_client(
            "the request is not signed: sign it with the operator's AWS role (Signature Version 4)",
        ));
    };
    let form = read(call)?;
    let client_id = form.get("client_id");
    let client_id = client_id.ok_or_else(|| TokenError::invalid_request("client_id is missing"))?;
    let base_url = base_url(&call.headers);
    let token = bus
        .token_issue_by_role(client_id, signer, &call.context.source, base_url.as_deref())
        .await;
    note_client(bus, outcome, client_id, token.as_ref().err()).await;
    token.map_err(|refusal| match refusal {
        TokenRefusal::InvalidClient => TokenError::invalid_client(
            "the operator is unknown or disabled, or its role_arn is not the role that signed the request",
        ),
        other => other.into(),
    })
}

async fn note_client(bus: &Bus, outcome: &mut Outcome, client_id: &str, refusal: Option<&TokenRefusal>) {
    match refusal {
        None => outcome.connection = client_id.parse().ok(),
        Some(refusal) => outcome.tried = bus.refused_client(client_id, refusal).await,
    }
}

/// The form of a request for client credentials.
fn read(call: &Call) -> Result<Form, TokenError> {
    if !is_form(&call.headers) {
        return Err(TokenError::invalid_request(
            "the body must be application/x-www-form-urlencoded",
        ));
    }
    if check_encoding(&call.headers).is_err() {
        return Err(TokenError::invalid_request(
            "a Content-Encoding other than identity is not read",
        ));
    }
    let form = match &call.body {
        Body::Complete(bytes) if bytes.len() <= MAX_FORM => {
            Form::parse(bytes).map_err(TokenError::invalid_request)?
        }
        Body::Complete(_) | Body::TooLarge => {
            return Err(TokenError::invalid_request("the form is larger than 16384 bytes"));
        }
        Body::Altered => {
            return Err(TokenError::invalid_request(
                "the form is not as long as Content-Length says",
            ));
        }
    };
    match form.get("grant_type") {
        Some("client_credentials") => Ok(form),
        Some(_) => Err(TokenError::unsupported_grant_type()),
        None => Err(TokenError::invalid_request("grant_type is missing")),
    }
}

/// The credentials, from the header or from the form. With HTTP Basic, the form may repeat the
/// `client_id` (RFC 6749 §3.2.1).
fn credentials(header: Authorization, form: &Form) -> Result<(String, String), TokenError> {
    let (id, secret) = (form.get("client_id"), form.get("client_secret"));
    match header {
        Authorization::Repeated => Err(TokenError::invalid_request("more than one Authorization header")),
        Authorization::Basic { .. } | Authorization::Unreadable if secret.is_some() => {
            Err(TokenError::invalid_request(
                "credentials in the Authorization header and in the form; use one way",
            ))
        }
        Authorization::Basic { client_id, .. } if id.is_some_and(|id| id != client_id) => Err(
            TokenError::invalid_request("the form and the Authorization header name different clients"),
        ),
        Authorization::Basic {
            client_id,
            client_secret,
        } => Ok((client_id, client_secret)),
        Authorization::Unreadable => Err(TokenError::invalid_client(
            "the Authorization header is not HTTP Basic that can be read",
        )),
        Authorization::Absent => match (id, secret) {
            (Some(id), Some(secret)) => Ok((id.to_owned(), secret.to_owned())),
            (None, Some(_)) => Err(TokenError::invalid_request("client_id is missing")),
            (_, None) => Err(TokenError::invalid_client(
                "no client credentials: send them by HTTP Basic or in the form",
            )),
        },
    }
}

/// What the `Authorization` of a token request says.
#[derive(Debug, PartialEq, Eq)]
enum Authorization {
    /// Nothing.
    Absent,
    /// HTTP Basic, both parts form-decoded (RFC 6749 §2.3.1).
    Basic {
        client_id: String,
        client_secret: String,
    },
    /// Another scheme, or Basic that cannot be read.
    Unreadable,
    /// More than one header.
    Repeated,
}

/// The client credentials of a token request, as far as they are in its headers.
fn authorization(headers: &HeaderMap) -> Authorization {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let Some(value) = values.next() else {
        return Authorization::Absent;
    };
    if values.next().is_some() {
        return Authorization::Repeated;
    }
    value
        .to_str()
        .ok()
        .and_then(basic)
        .unwrap_or(Authorization::Unreadable)
}

fn basic(value: &str) -> Option<Authorization> {
    let (scheme, credentials) = value.trim().split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = String::from_utf8(BASE64.decode(credentials.trim()).ok()?).ok()?;
    let (client_id, client_secret) = decoded.split_once(':')?;
    Some(Authorization::Basic {
        client_id: decode(client_id, true)?,
        client_secret: decode(client_secret, true)?,
    })
}

/// Whether the `Content-Type` is that of a form.
fn is_form(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(CONTENT_TYPE).iter();
    let media_type = values
        .next()
        .and_then(|v| v.to_str().ok())
        .map(|v| v.split(';').next().unwrap_or(v).trim());
    values.next().is_none()
        && media_type.is_some_and(|m| m.eq_ignore_ascii_case("application/x-www-form-urlencoded"))
}

/// The parameters of a form, decoded. Those without a value count as omitted (RFC 6749 §3.2).
struct Form(HashMap<String, String>);

impl Form {
    /// Reads a form. An error says in ASCII what is wrong with it.
    fn parse(text: &[u8]) -> Result<Self, &'static str> {
        let text = std::str::from_utf8(text).map_err(|_| "the form is not UTF-8")?;
        let mut parameters = HashMap::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let malformed = "the form is not percent-encoded UTF-8";
            let name = decode(name, true).ok_or(malformed)?;
            let value = decode(value, true).ok_or(malformed)?;
            if parameters.insert(name, value).is_some() {
                return Err("a parameter is given more than once");
            }
        }
        parameters.retain(|_, value: &mut String| !value.is_empty());
        Ok(Self(parameters))
    }

    /// A parameter's value.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::Form;

    #[test]
    fn forms() {
        let form = Form::parse(b"grant_type=client_credentials&scope=&x&client_id=a%2Bb+c&")
            .ok()
            .unwrap();
        assert_eq!(form.get("grant_type"), Some("client_credentials"));
        assert_eq!(form.get("client_id"), Some("a+b c"));
        assert_eq!(
            (form.get("scope"), form.get("x"), form.get("y")),
            (None, None, None)
        );
        for bad in [&b"a=1&a=2"[..], b"a=&a=", b"a=1&%61=2", b"a=%", b"a=%ff", b"\xff"] {
            assert!(Form::parse(bad).is_err(), "{bad:?}");
        }
    }
}
