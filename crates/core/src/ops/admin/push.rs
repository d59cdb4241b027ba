//! The secrets that sign a consumer's webhooks.
//!
//! The bus needs these secrets itself to sign, so it keeps them, and admins can read them again.

use storybus_protocol::id::{Parsed, SecretId};
use storybus_protocol::push::PushSecret;
use storybus_protocol::rights::ManageWorkspace;

use super::connections::Write;
use super::push_settings::no_endpoint;
use super::secrets::{secret_limit, secret_not_found};
use crate::domain::connection::{Connection, Consumer, MAX_SECRETS, Push, Role};
use crate::domain::refusal::Refusal;
use crate::ops::rights::{Principal, QueueHandle};

/// An endpoint's URL without its path and query. Receivers such as Azure Functions, Zapier and Slack
/// put their key there, so only admins see them.
#[must_use]
pub fn without_key(endpoint: &str) -> String {
    let Ok(url) = url::Url::parse(endpoint) else {
        return "…".to_owned();
    };
    let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    format!(
        "{}/{}",
        url.origin().ascii_serialization(),
        if is_bare { "" } else { "…" }
    )
}

fn push_of(connection: &mut Connection) -> Result<&mut Push, Refusal> {
    match &mut connection.role {
        Role::Consumer(Consumer { push: Some(push), .. }) => Ok(push),
        _ => Err(no_endpoint()),
    }
}

fn write(action: &str, secret: &SecretId) -> Write {
    Write {
        action: action.to_owned(),
        part: Some(secret.to_string()),
        details: serde_json::json!({}),
    }
}

impl QueueHandle<ManageWorkspace> {
    /// The secrets that sign the consumer's webhooks, oldest first. None without an endpoint.
    #[must_use]
    pub fn push_secret_list(&self) -> Vec<PushSecret> {
        self.consumer
            .push()
            .map(|push| push.secrets.clone())
            .unwrap_or_default()
    }

    /// Adds a second secret. Each webhook then has a signature by both.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` without an endpoint; `409 secret.limit` when there are two.
    pub async fn push_secret_create(&self) -> Result<PushSecret, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let secret = bus.push_secret_make()?;
        let write = write("push_secret.create", &secret.secret_id);
        bus.connection_change(actor, &self.consumer, &write, |connection| {
            let secrets = &mut push_of(connection)?.secrets;
            if secrets.len() >= MAX_SECRETS {
                return Err(secret_limit());
            }
            secrets.push(secret.clone());
            Ok(())
        })
        .await?;
        Ok(secret)
    }

    /// Deletes one of two secrets.
    ///
    /// # Errors
    ///
    /// `404`; `400 request.invalid` for the only one, because every webhook is signed.
    pub async fn push_secret_delete(&self, secret: Parsed<SecretId>) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let secrets = self.push_secret_list();
        let found = secrets.iter().find(|s| Ok(&s.secret_id) == secret.as_ref());
        let secret = &found.ok_or_else(secret_not_found)?.secret_id;
        let write = write("push_secret.delete", secret);
        bus.connection_change(actor, &self.consumer, &write, |connection| {
            let secrets = &mut push_of(connection)?.secrets;
            secrets.retain(|s| s.secret_id != *secret);
            if secrets.is_empty() {
                let why =
                    "this is the only secret that signs the consumer's webhooks; create another one first";
                return Err(Refusal::request_invalid("", why));
            }
            Ok(())
        })
        .await
        .map(drop)
    }
}
