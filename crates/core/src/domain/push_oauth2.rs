//! The OAuth 2 client credentials of a push endpoint.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::ClientSecret;
pub use storybus_protocol::push::NO_OAUTH2_TOKEN;

/// The stored credentials, with which the bus asks for tokens (RFC 6749, 4.4).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OAuth2Credentials {
    /// The token endpoint.
    pub token_url: String,
    /// The bus's client id there.
    pub client_id: String,
    /// Its secret. It is empty for a caller who may not see its digest.
    pub client_secret: ClientSecret,
    /// The scopes, separated by spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Further parameters of a request for a token.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, String>,
}

/// The credentials for one push, with the key under which a host keeps their token.
#[derive(Debug, Clone, Copy)]
pub struct TokenSource<'a> {
    /// The consumer's id.
    pub consumer: &'a str,
    /// The revision of its endpoint. A new revision gets a new token.
    pub revision: u64,
    /// The credentials.
    pub credentials: &'a OAuth2Credentials,
}
