//! What the connections to REST, AS2 and AS4 partners have in common.

mod credentials;
mod doubt;
pub(super) mod header;
mod oauth2;

use std::time::Duration;

pub use credentials::{CredentialHeaders, PartnerCredentials};
pub use doubt::DoubtGuard;
pub use oauth2::{OAuth2Client, OAuth2Config};
pub use storybus_client::http::Tls;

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
            tls: None,
            oauth2: None,
        }
    }
}
