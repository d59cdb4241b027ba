//! The OAuth 2 credentials of a push endpoint: five fields that make one member of a request.

use storybus_core::domain::connection::Push;
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::admin::{ClientSecret, PushOAuth2Members};

use crate::form::{Edits, Field};

const OTHER_FIELDS: [&str; 4] = ["client_id", "client_secret", "scope", "parameters"];

pub(super) fn fact(push: &Push) -> Option<(&'static str, String)> {
    let credentials = push.oauth2.as_ref()?;
    let source = format!("{} as {}", credentials.token_url, credentials.client_id);
    Some(("OAuth 2 tokens from", source))
}

pub(super) fn fields(push: Option<&Push>) -> [Field; 5] {
    let old = push.and_then(|push| push.oauth2.as_ref());
    let parameters = old.iter().flat_map(|old| &old.parameters);
    let parameters = Vec::from_iter(parameters.map(|(name, value)| format!("{name}={value}")));
    [
        Field::text(
            "token_url",
            "OAuth 2 token URL",
            old.map(|old| old.token_url.as_str()),
        )
        .help("If the endpoint demands bearer tokens, the bus gets them there. Empty: no tokens."),
        Field::text(
            "client_id",
            "OAuth 2 client id",
            old.map(|old| old.client_id.as_str()),
        ),
        Field::text("client_secret", "OAuth 2 client secret", None)
            .with_revision(push.map_or(0, |push| push.revision))
            .help("It is never shown again. Empty: the stored one, unless a host changes."),
        Field::text(
            "scope",
            "OAuth 2 scopes",
            old.and_then(|old| old.scope.as_deref()),
        )
        .help("Optional, separated by spaces."),
        Field::lines("parameters", "Further OAuth 2 parameters", &parameters)
            .help("Optional, one on each line, such as audience=cms."),
    ]
}

/// The member `push_oauth2`. Emptying the token URL removes the credentials.
pub(super) fn member(edits: &Edits) -> Result<Option<Option<PushOAuth2Members>>, Refusal> {
    let text = |name| edits.present(name).last().cloned();
    let is_filled_in = |name: &&str| edits.optional(name).is_some_and(|value| value.is_some());
    let Some(token_url) = text("token_url") else {
        if OTHER_FIELDS.iter().any(is_filled_in) {
            let why = "is needed for the other OAuth 2 fields. Fill it in, or empty those";
            return Err(Refusal::request_invalid("/token_url", why));
        }
        return Ok(edits.has("token_url").then_some(None));
    };
    if !edits.has("token_url") && !OTHER_FIELDS.iter().any(|name| edits.has(name)) {
        return Ok(None);
    }
    let parameter = |(n, line): (usize, &String)| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().into())),
        None => Err(Refusal::request_invalid(
            format!("/parameters/{n}"),
            "must be name=value",
        )),
    };
    let lines = edits.present("parameters").iter().enumerate();
    Ok(Some(Some(PushOAuth2Members {
        token_url,
        client_id: text("client_id").unwrap_or_default(),
        client_secret: text("client_secret").map(ClientSecret),
        scope: text("scope"),
        parameters: Some(lines.map(parameter).collect::<Result<_, _>>()?),
    })))
}
