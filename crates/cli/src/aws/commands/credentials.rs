//! Loads the caller's AWS credentials once. A `credential_process` may take long, or ask for a code.

use std::time::{Duration, UNIX_EPOCH};

use aws_config::SdkConfig;
use aws_config::identity::IdentityCache;
use aws_credential_types::Credentials;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider, future};
use storybus_client::ports::{Clock as _, SystemClock};
use tokio::sync::Mutex;

/// Credentials are renewed so long before they expire.
const RENEWAL_MARGIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct CachedCredentials {
    source: SharedCredentialsProvider,
    loaded: Mutex<Option<Credentials>>,
}

/// The same settings with one cache for the SDKs and for our own requests. Each command begins with
/// one of ours, which waits for the credentials without a time limit.
pub(super) fn with_cached_credentials(shared: SdkConfig) -> SdkConfig {
    let Some(source) = shared.credentials_provider() else {
        return shared;
    };
    let cached = CachedCredentials {
        source,
        loaded: Mutex::default(),
    };
    shared
        .into_builder()
        .credentials_provider(SharedCredentialsProvider::new(cached))
        // The SDK's own cache gives up after five seconds.
        .identity_cache(IdentityCache::no_cache())
        .build()
}

impl ProvideCredentials for CachedCredentials {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            let mut loaded = self.loaded.lock().await;
            let needed_until = UNIX_EPOCH + SystemClock.since_epoch() + RENEWAL_MARGIN;
            match &*loaded {
                Some(valid) if valid.expiry().is_none_or(|expiry| expiry > needed_until) => Ok(valid.clone()),
                _ => Ok(loaded.insert(self.source.provide_credentials().await?).clone()),
            }
        })
    }
}
