//! The OAuth 2 tokens of push endpoints. They are only in the memory of this process.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use storybus_client::http::Url;
use storybus_client::oauth2::{OAuth2Client, TokenRequest};
use storybus_client::ports::Clock;
use storybus_core::domain::push_oauth2::{OAuth2Credentials, TokenSource};

/// A consumer without a push for this long may have been deleted, so its token is dropped.
const UNUSED_FOR: Duration = Duration::from_hours(24);

/// The token client of each consumer.
#[derive(Default)]
pub(crate) struct TokenClients(Mutex<HashMap<String, ConsumerTokens>>);

struct ConsumerTokens {
    revision: u64,
    /// A consumer that is deleted and created again with its fixed id repeats its revisions.
    credentials: OAuth2Credentials,
    client: Arc<OAuth2Client>,
    used_at: Duration,
}

impl TokenClients {
    /// The client for these credentials, whose token endpoint is `url`.
    pub(crate) fn get(
        &self,
        source: TokenSource<'_>,
        url: &Url,
        clock: &Arc<dyn Clock>,
    ) -> Arc<OAuth2Client> {
        let (credentials, now) = (source.credentials, clock.elapsed());
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.get_mut(source.consumer)
            && (known.revision, &known.credentials) == (source.revision, credentials)
        {
            known.used_at = now;
            return known.client.clone();
        }
        all.retain(|_, other| now.saturating_sub(other.used_at) < UNUSED_FOR);
        let request = TokenRequest {
            url: url.clone(),
            client_id: credentials.client_id.clone(),
            scope: credentials.scope.clone(),
            parameters: credentials.parameters.clone(),
        };
        let client = Arc::new(OAuth2Client::new(request, clock.clone()));
        let tokens = ConsumerTokens {
            revision: source.revision,
            credentials: credentials.clone(),
            client: client.clone(),
            used_at: now,
        };
        all.insert(source.consumer.to_owned(), tokens);
        client
    }
}
