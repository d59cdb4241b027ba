//! An OpenID Connect client for the authorization code flow with PKCE.
//!
//! It reads only the members that it needs from the provider's answers, and takes a number or a
//! boolean also as text. Providers differ in the JSON types of the rest, and a client that reads
//! them all locks their users out. `jsonwebtoken` checks the signatures.
//!
//! An error is a sentence for the log. It never quotes a token or a secret.

mod identity;
mod provider;
mod settings;
mod token;

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::grants::Grants;
use storybus_core::ops::session::RoleMapping;

pub(crate) use identity::identify;
pub(crate) use provider::Provider;
pub use provider::{Host, MAX_ANSWER};
pub use settings::Settings;
pub(crate) use settings::is_loopback;

/// Single sign-on, as a host offers it.
#[derive(Clone)]
pub(crate) struct Sso(pub(crate) Arc<dyn Host>);

#[async_trait]
impl RoleMapping for Sso {
    async fn grants(&self, groups: &[String]) -> Option<Grants> {
        let locked_out = |error: &String| {
            tracing::error!(
                error,
                "users of single sign-on are locked out until its settings can be read"
            )
        };
        self.0
            .settings()
            .await
            .inspect_err(locked_out)
            .ok()?
            .grants(groups)
    }
}
