//! What the connections to REST, AS2 and AS4 partners have in common.

mod credentials;
mod doubt;
pub(super) mod header;
mod oauth2;
mod probe;

use std::time::Duration;

pub use credentials::{CredentialHeaders, PartnerCredentials};
pub use doubt::prevent_retry;
pub use oauth2::{OAuth2Client, OAuth2Config};
pub(crate) use probe::is_gateway_failure;
pub use probe::probe_result;
use storybus_client::http::Reply;
pub use storybus_client::http::Tls;

/// Why nothing is sent to a partner whose settings have neither `memory` nor `dedupes = false`.
pub const NO_MEMORY: &str = "memory: the entry must say whether the partner recognises a retry, or a lost answer \
    could make it act twice. Ask the partner how long it remembers a key, and write that, such as memory = \"24h\". \
    If it does not, or you do not know, write dedupes = false";

/// Whether a reply announces maintenance or a rate limit: 503 or 429 with `Retry-After`.
#[must_use]
pub fn is_put_off(reply: &Reply) -> bool {
    matches!(reply.status, 429 | 503) && reply.retry_after.is_some()
}

/// The settings that every kind of partner has.
#[derive(Debug)]
#[non_exhaustive]
pub struct ConnectionSettings {
    /// The time limit of an attempt.
    pub timeout: Option<Duration>,
    /// The most attempts at once, from each relay.
    pub concurrency: Option<usize>,
    /// Whether the partner recognises a repetition. If not, a message that may have arrived is parked.
    pub dedupes: bool,
    /// Whether the partner has not taken a request that it [puts off](is_put_off). A proxy may answer
    /// its own timeout like that, so this can deliver a message twice.
    pub trust_retry_after: bool,
    /// Pinned certificates, and our client certificate.
    pub tls: Option<Tls>,
    /// Where the bearer token comes from.
    pub oauth2: Option<OAuth2Client>,
}

impl Default for ConnectionSettings {
    fn default() -> Self {
        Self {
            timeout: None,
            concurrency: None,
            dedupes: true,
            trust_retry_after: false,
            tls: None,
            oauth2: None,
        }
    }
}
