//! Client secrets: shown once, kept as a slow hash, two at most.

use storybus_protocol::id::{Parsed, SecretId};
use storybus_protocol::rule;

use super::connections::{NewSecret, Write};
use crate::bus::Bus;
use crate::domain::connection::{MAX_SECRETS, Secret};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::rights::{Principal, SecretsHandle};

pub(super) fn secret_limit() -> Refusal {
    Refusal::policy(
        RefusalKind::Conflict,
        rule::SECRET_LIMIT,
        "two secrets are live already; delete the one that is no longer used, then make a new one",
    )
}

pub(super) fn secret_not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::SECRET_NOT_FOUND,
        "this connection has no such secret",
    )
}

impl Bus {
    /// A new secret: as it is kept, and as it is shown once.
    pub(super) async fn secret_make(&self, fixed: Option<&str>) -> Result<(Secret, NewSecret), Refusal> {
        let secret = fixed.map_or_else(|| self.fresh_secret(), str::to_owned);
        let hash = self.ports.hasher.hash(&secret).await.map_err(|busy| {
            tracing::warn!(%busy, "no secret made");
            let mut refusal = Refusal::unavailable();
            if let Some(first) = refusal.violations.first_mut() {
                "too many secrets are being checked at once; nothing was written: send the same request again later"
                    .clone_into(&mut first.message);
            }
            refusal
        })?;
        let (id, created_at): (SecretId, _) = (self.fresh_id('s')?, self.ports.clock.now());
        Ok((
            Secret {
                id: id.clone(),
                hash,
                created_at,
            },
            NewSecret {
                id,
                secret,
                created_at,
            },
        ))
    }
}

impl SecretsHandle {
    /// Makes a second secret (or a first, when all were deleted).
    ///
    /// # Errors
    ///
    /// `409 secret.limit` when two are live.
    pub async fn secret_create(&self) -> Result<NewSecret, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        // before the slow hash is made
        if self.client.secrets.len() >= MAX_SECRETS {
            return Err(secret_limit());
        }
        let (secret, new) = bus.secret_make(None).await?;
        let write = Write {
            action: "secret.create".to_owned(),
            part: Some(new.id.to_string()),
            details: serde_json::json!({}),
        };
        bus.connection_change(actor, &self.client, &write, |connection| {
            if connection.secrets.len() >= MAX_SECRETS {
                return Err(secret_limit());
            }
            connection.secrets.push(secret.clone());
            Ok(())
        })
        .await?;
        Ok(new)
    }

    /// The live secrets, oldest first; never what they are.
    #[must_use]
    pub fn secret_list(self) -> Vec<Secret> {
        self.client.secrets
    }

    /// Deletes one: its tokens end with it. The last one can be deleted too, which keeps a client out until an
    /// operator makes a new one; but not that of the last operator that can log in.
    ///
    /// # Errors
    ///
    /// `404 secret.not_found`; `400 request.invalid` for the last operator's last secret.
    pub async fn secret_delete(&self, secret: Parsed<SecretId>) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let id = self
            .client
            .secrets
            .iter()
            .map(|s| &s.id)
            .find(|id| Ok(*id) == secret.as_ref())
            .ok_or_else(secret_not_found)?;
        let write = Write {
            action: "secret.delete".to_owned(),
            part: Some(id.to_string()),
            details: serde_json::json!({}),
        };
        bus.connection_change(actor, &self.client, &write, |connection| {
            connection.secrets.retain(|s| s.id != *id);
            Ok(())
        })
        .await?;
        Ok(())
    }
}
