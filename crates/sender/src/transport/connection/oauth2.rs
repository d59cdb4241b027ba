//! The OAuth 2 tokens of a partner: its settings, and what a missing token means for a message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use storybus_client::http::{Http, Options, Tls, within};
use storybus_client::oauth2::{self, TokenError, TokenRequest};
use storybus_client::text;
use url::Url;

use super::header::HeaderText;
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::ports::Clock;
use crate::transport::Secret;

/// The table `[partners.NAME.oauth2]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OAuth2Config {
    /// The token endpoint.
    pub token_url: String,
    /// Our name there.
    pub client_id: String,
    /// A file is read again for each token.
    pub client_secret: HeaderText,
    /// Scopes, separated by spaces.
    pub scope: Option<String>,
    /// Further parameters of the request, such as `audience`.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
}

/// Keeps one token for all attempts.
#[derive(Debug)]
pub struct OAuth2Client {
    tokens: oauth2::OAuth2Client,
    secret: HeaderText,
    http: Http,
}

impl OAuth2Client {
    /// Validates the settings. It asks for no token yet.
    pub fn new(config: OAuth2Config, tls: &Tls, clock: Arc<dyn Clock>) -> Result<Self, String> {
        let url = Url::parse(config.token_url.trim())
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https") && !url.authority().contains('@'))
            .ok_or(
                "token_url must be a URL such as https://login.partner.example/token, without a password",
            )?;
        let http = Http::for_partner(&url, tls, Options::default(), clock.clone())?;
        let request = TokenRequest {
            url,
            client_id: config.client_id,
            scope: config.scope,
            parameters: config.parameters,
        };
        let client = Self {
            tokens: oauth2::OAuth2Client::new(request, clock),
            secret: config.client_secret,
            http,
        };
        client.secret().map(|_| client)
    }

    fn secret(&self) -> Result<Secret, String> {
        let read = self.secret.read(&|name| std::env::var(name).ok());
        read.map(|(value, _)| Secret::new(value))
            .map_err(|why| format!("client_secret: {why}"))
    }

    pub(super) async fn token(&self) -> Result<Secret, Answer> {
        let token = self.tokens.token(|| Ok((self.http.clone(), self.secret()?)));
        token
            .await
            .map(|token| token.value)
            .map_err(|error| failed(&error))
    }

    pub(super) async fn check(&self) -> Result<(), Answer> {
        match within(self.http.clock(), Duration::from_secs(30), self.token()).await {
            Some(token) => token.map(drop),
            None => Err(no_token(About::Moment, "the token endpoint does not answer")),
        }
    }

    /// Many rejections of one token lead to one request for a new one.
    pub(super) async fn forget(&self, rejected: &Secret) {
        self.tokens.forget(rejected).await;
    }
}

fn failed(error: &TokenError) -> Answer {
    let (about, advice) = match error {
        _ if error.is_temporary() => (About::Moment, ""),
        TokenError::Answered {
            status: 200..=299, ..
        } => (About::Sender, "; check oauth2.token_url"),
        TokenError::Answered { .. } => (About::Sender, "; check the table oauth2"),
        TokenError::Unprepared(_) | TokenError::NoReply(_) => (About::Sender, ""),
    };
    Answer {
        retry_after: error.retry_after(),
        ..no_token(about, &format!("{error}{advice}"))
    }
}

fn no_token(about: About, why: &str) -> Answer {
    Answer {
        outcome: Outcome::TokenError,
        status: None,
        rule: None,
        detail: Some(text::clean(&format!("no OAuth 2 token: {why}"))),
        retry: if about == About::Moment {
            Retry::Backoff
        } else {
            Retry::No
        },
        retry_after: None,
        about,
        left: Left::Nothing,
    }
}
