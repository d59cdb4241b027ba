//! The setting `push_oauth2`: its checks, and how a request changes it.

use serde_json::Value;
use storybus_protocol::Violation;
use storybus_protocol::admin::{PushOAuth2, PushOAuth2Members};

use super::limits::{self, fault};
use crate::domain::connection::Push;
use crate::domain::networks::{Networks, is_same_origin};
use crate::domain::push_oauth2::OAuth2Credentials;
use crate::domain::refusal::Refusal;

pub(super) const TOKEN_URL: &str = "/push_oauth2/token_url";
const CLIENT_SECRET: &str = "/push_oauth2/client_secret";
const PARAMETERS: &str = "/push_oauth2/parameters";
const LONGEST_TEXT: usize = 1000;
const LONGEST_SECRET: usize = 4096;
const MAX_PARAMETERS: usize = 10;
/// The parameters that the bus sends itself. Those of `parameters` are shown, so no secret may go there.
const RESERVED: [&str; 4] = ["grant_type", "client_id", "client_secret", "scope"];
/// Why credentials without a `client_secret` are refused.
pub const NEEDS_SECRET: &str =
    "is needed at first, and again whenever the host or the port of push_url or token_url changes";

pub(super) fn check(faults: &mut Vec<Violation>, members: &PushOAuth2Members) {
    faults.extend(limits::endpoint(TOKEN_URL, &members.token_url, &Networks::all()));
    let mut text = |path: &str, value: &str, longest| limits::text(faults, path.to_owned(), value, longest);
    text("/push_oauth2/client_id", &members.client_id, LONGEST_TEXT);
    if let Some(secret) = &members.client_secret {
        text(CLIENT_SECRET, &secret.0, LONGEST_SECRET);
    }
    if let Some(scope) = &members.scope {
        text("/push_oauth2/scope", scope, LONGEST_TEXT);
    }
    let Some(parameters) = &members.parameters else {
        return;
    };
    let is_text = |text: &str| (1..=LONGEST_TEXT).contains(&text.chars().count());
    let is_valid = |(name, value): (&String, &Value)| is_text(name) && value.as_str().is_some_and(is_text);
    if parameters.len() > MAX_PARAMETERS || !parameters.iter().all(is_valid) {
        let why = "must have at most 10 entries, whose names and values are strings of 1 to 1,000 characters";
        faults.push(fault(PARAMETERS, why));
    } else if let Some(name) = RESERVED.iter().find(|name| parameters.contains_key(**name)) {
        faults.push(fault(
            PARAMETERS,
            format!("must not have {name}, which the bus sends itself"),
        ));
    }
}

/// The credentials of `push`, which already has the request's URL and headers. `given` is the request's member.
pub(super) fn changed(
    given: Option<Option<&PushOAuth2Members>>,
    before: &Push,
    push: &Push,
) -> Result<Option<OAuth2Credentials>, Refusal> {
    // Otherwise an admin could read the secret or a token, by pointing a URL at a server of their own.
    let kept = (before.oauth2.as_ref()).filter(|_| is_same_origin(&before.url, &push.url));
    let needs_secret = || Refusal::request_invalid(CLIENT_SECRET, NEEDS_SECRET);
    let credentials = match given {
        Some(None) => return Ok(None),
        None if before.oauth2.is_none() => return Ok(None),
        None => kept.ok_or_else(needs_secret)?.clone(),
        Some(Some(members)) => {
            let kept = kept.filter(|it| is_same_origin(&it.token_url, &members.token_url));
            let secret = (members.client_secret.as_ref()).or(kept.map(|it| &it.client_secret));
            let parameters = members.parameters.iter().flatten();
            OAuth2Credentials {
                token_url: members.token_url.clone(),
                client_id: members.client_id.clone(),
                client_secret: secret.ok_or_else(needs_secret)?.clone(),
                scope: members.scope.clone(),
                parameters: parameters
                    .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
                    .collect(),
            }
        }
    };
    match (push.headers.iter()).any(|header| is_authorization(&header.name)) {
        true => Err(Refusal::request_invalid("/push_headers", TWO_AUTHORIZATIONS)),
        false => Ok(Some(credentials)),
    }
}

pub(super) const TWO_AUTHORIZATIONS: &str =
    "has Authorization, which push_oauth2 sets; remove one of the two";

pub(super) fn is_authorization(header: &str) -> bool {
    header.eq_ignore_ascii_case("authorization")
}

impl From<&OAuth2Credentials> for PushOAuth2 {
    fn from(credentials: &OAuth2Credentials) -> Self {
        Self {
            token_url: credentials.token_url.clone(),
            client_id: credentials.client_id.clone(),
            scope: credentials.scope.clone(),
            parameters: credentials.parameters.clone(),
        }
    }
}
