//! Ids and secrets that the caller chooses: those of a definitions file.

use storybus_protocol::rights::ManageBus;

use super::connections::Write;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::ops::rights::{Principal, SecretsHandle};

/// What a creation uses instead of a random id and secret.
#[derive(Clone, Copy, Default)]
pub struct Fixed<'a> {
    /// The id. The caller has checked that it fits the kind.
    pub id: Option<&'a str>,
    /// A client's first secret.
    pub secret: Option<&'a str>,
}

impl Bus {
    pub(super) fn id_or_fresh<T: std::str::FromStr>(
        &self,
        fixed: Fixed<'_>,
        prefix: char,
    ) -> Result<T, Refusal> {
        match fixed.id {
            Some(id) => id.parse().map_err(|_| Refusal::internal()),
            None => self.fresh_id(prefix),
        }
    }
}

impl SecretsHandle {
    /// Whether this is one of a client's secrets.
    ///
    /// # Errors
    ///
    /// `503` when the hasher is busy.
    pub async fn secret_matches(&self, secret: &str) -> Result<bool, Refusal> {
        let Principal { bus, .. } = &self.caller;
        for stored in &self.client.secrets {
            let matches = bus.ports.hasher.verify(secret, &stored.hash).await;
            if matches.map_err(|_| Refusal::unavailable())? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Makes this the only secret of a client, in one write. Only who manages the bus may choose a secret.
    ///
    /// # Errors
    ///
    /// `503` when the hasher is busy.
    pub async fn secret_replace(&self, secret: &str) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        self.caller.whole_bus(ManageBus)?;
        let (stored, _) = bus.secret_make(Some(secret)).await?;
        let write = Write {
            action: "secret.create".to_owned(),
            part: Some(stored.id.to_string()),
            details: serde_json::json!({"replaces_others": true}),
        };
        bus.connection_change(actor, &self.client, &write, |connection| {
            connection.secrets = vec![stored.clone()];
            Ok(())
        })
        .await?;
        Ok(())
    }
}
