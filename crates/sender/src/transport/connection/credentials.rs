//! A partner's configured headers and its bearer token, renewed when the partner rejects them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue};
use storybus_client::http::Reply;
use storybus_client::text;

use super::header::HeaderText;
use super::oauth2::OAuth2Client;
use crate::answer::Answer;
use crate::outbox::PartnerResponse;
use crate::transport::Secret;

/// A shorter text is in many answers by chance, and is no secret.
const SHORTEST_SECRET: usize = 8;

/// Whether a header that is written into the settings holds a credential, unlike a merchant number or
/// the version of an API. Answers repeat those, and must keep them.
fn is_credential(name: &HeaderName, value: &str) -> bool {
    const WORDS: [&str; 11] = [
        "auth",
        "cookie",
        "credential",
        "hmac",
        "jwt",
        "key",
        "pass",
        "secret",
        "session",
        "signature",
        "token",
    ];
    let scheme = value.split(' ').next().unwrap_or_default().to_ascii_lowercase();
    WORDS.iter().any(|word| name.as_str().contains(word)) || matches!(scheme.as_str(), "basic" | "bearer")
}

/// The headers of one request.
#[derive(Debug, Clone, Default)]
pub struct CredentialHeaders {
    /// To be added to the request.
    pub headers: HeaderMap,
    secrets: HeaderMap<Secret>,
}

impl CredentialHeaders {
    fn set(&mut self, name: &HeaderName, (value, secret): (String, Secret), is_secret: bool) -> Option<()> {
        // As bytes, because `http` converts a text only if it is ASCII.
        let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
        value.set_sensitive(true);
        self.headers.insert(name, value);
        if is_secret {
            self.secrets.insert(name, secret);
        }
        Some(())
    }

    /// The text without these credentials: a server may repeat what it was sent.
    #[must_use]
    pub fn redact(&self, said: &str) -> String {
        // A value such as `Bearer TOKEN` may come back without its first word.
        let forms = self
            .secrets
            .values()
            .map(Secret::expose)
            .flat_map(|secret| [secret, secret.rsplit(' ').next().unwrap_or(secret)]);
        let secrets: Vec<&str> = forms.filter(|secret| secret.len() >= SHORTEST_SECRET).collect();
        text::without(said.to_owned(), &secrets)
    }

    /// What an outbox keeps of the reply to this request.
    #[must_use]
    pub fn response(&self, reply: &Reply) -> PartnerResponse {
        let header = |name| reply.headers.get(name)?.to_str().ok();
        let mut body = Vec::new();
        for chunk in reply.body.utf8_chunks() {
            body.extend(
                self.redact(chunk.valid())
                    .as_bytes()
                    .iter()
                    .chain(chunk.invalid()),
            );
            if body.len() >= PartnerResponse::MAX_BODY {
                body.truncate(PartnerResponse::MAX_BODY);
                break;
            }
        }
        PartnerResponse {
            status: reply.status,
            content_type: header(CONTENT_TYPE).map(text::clean),
            location: header(LOCATION).map(|url| text::clean(&self.redact(url))),
            body,
        }
    }
}

/// The credentials for one partner.
#[derive(Debug)]
pub struct PartnerCredentials {
    current: Mutex<CredentialHeaders>,
    files: Vec<(HeaderName, HeaderText)>,
    oauth2: Option<OAuth2Client>,
}

impl PartnerCredentials {
    /// Without headers yet.
    #[must_use]
    pub fn new(oauth2: Option<OAuth2Client>) -> Self {
        Self {
            current: Mutex::default(),
            files: Vec::new(),
            oauth2,
        }
    }

    /// Adds a header with the value that was read from `source`. An error follows the header's name.
    pub fn add_header(
        &mut self,
        name: HeaderName,
        source: &HeaderText,
        value: (String, Secret),
    ) -> Result<(), &'static str> {
        if name == AUTHORIZATION && self.oauth2.is_some() {
            return Err("is set by oauth2; remove one of the two");
        }
        let is_secret = !matches!(source, HeaderText::Plain(_)) || is_credential(&name, &value.0);
        self.current()
            .set(&name, value, is_secret)
            .ok_or("has a value that cannot stand in a header: a line break, perhaps")?;
        if matches!(source, HeaderText::File { .. }) {
            self.files.push((name, source.clone()));
        }
        Ok(())
    }

    fn current(&self) -> MutexGuard<'_, CredentialHeaders> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The headers for the next request, or the answer of an attempt that got no token.
    pub async fn headers(&self) -> Result<CredentialHeaders, Answer> {
        let mut headers = self.current().clone();
        if let Some(oauth2) = &self.oauth2 {
            let token = oauth2.token().await?;
            headers.set(
                &AUTHORIZATION,
                (format!("Bearer {}", token.expose()), token),
                true,
            );
        }
        Ok(headers)
    }

    /// Gets a token, if there are OAuth 2 settings, within a time that a person waits.
    pub async fn check(&self) -> Result<(), Answer> {
        match &self.oauth2 {
            Some(oauth2) => oauth2.check().await,
            None => Ok(()),
        }
    }

    /// After a status that rejects the credentials, reads the files again and forgets the token.
    /// Returns whether a retry would have other credentials.
    pub async fn renew(&self, used: &CredentialHeaders, status: u16) -> bool {
        // Some gateways answer an expired token with 403.
        if !matches!(status, 401 | 403) {
            return false;
        }
        let mut has_changed = false;
        for (name, source) in &self.files {
            // A file may be missing or empty while another program renews it.
            if let Ok(value) = source.read(&|_| None) {
                let mut current = self.current();
                current.set(name, value, true);
                has_changed |= current.headers.get(name) != used.headers.get(name);
            }
        }
        if let (Some(oauth2), Some(token)) = (&self.oauth2, used.secrets.get(AUTHORIZATION)) {
            oauth2.forget(token).await;
            has_changed |= status == 401;
        }
        has_changed
    }
}
