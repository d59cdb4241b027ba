//! A consumer's settings for one request.

use std::time::Duration;

use storybus_protocol::id::ConnectionId;

use crate::domain::connection::{Connection, Push, Role};
use crate::domain::push_oauth2::TokenSource;
use crate::domain::time::Millis;
use crate::domain::webhook::{LONGEST_TIMEOUT, Request, SigningKey, Webhook};

pub(super) struct Target {
    consumer: ConnectionId,
    pub(super) push: Push,
    pub(super) max_rejections: u32,
    /// How long the endpoint has for its answer.
    pub(super) timeout: Duration,
    /// Whether an operator has paused or disabled the consumer.
    pub(super) is_stopped: bool,
}

impl Target {
    /// `None` unless the client is a consumer with an endpoint.
    pub(super) fn of(client: Connection) -> Option<Self> {
        let Role::Consumer(consumer) = client.role else {
            return None;
        };
        Some(Self {
            consumer: client.id,
            push: *consumer.push?,
            max_rejections: consumer.max_receives,
            timeout: Duration::from_secs(consumer.visibility_seconds.into()).min(LONGEST_TIMEOUT),
            is_stopped: consumer.paused || client.disabled,
        })
    }

    pub(super) fn request(&self, webhook: &Webhook, now: Millis) -> Request<'_> {
        let secrets = self.push.secrets.iter();
        let keys: Vec<_> = secrets
            .filter_map(|secret| SigningKey::of(&secret.secret))
            .collect();
        Request {
            secret_headers: &self.push.headers,
            trust: self.push.trust.as_deref(),
            oauth2: self.push.oauth2.as_ref().map(|credentials| TokenSource {
                consumer: self.consumer.as_str(),
                revision: self.push.revision,
                credentials,
            }),
            ..webhook.signed(&self.push.url, &keys, now)
        }
    }
}
