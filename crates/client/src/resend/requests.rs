//! The requests of a producer that resends.

use http::Method;
use storybus_protocol::restore::{NewestRestore, RestoreCheck};

use super::{KnownRestore, ResentMessage};
use crate::connection::Call;
use crate::error::Error;
use crate::producer::{Producer, Published};

impl Producer {
    /// Whether the bus says that it can answer [`check_restore`](Self::check_restore). Releases up to 0.6 cannot.
    pub async fn can_check_restore(&self) -> Result<bool, Error> {
        let token = self.0.token().await.map_err(|failed| failed.error)?;
        Ok(token.offers_restore_check)
    }

    /// Asks the bus once what it has lost since the `known` restore. If that is its newest, this also reports
    /// that the producer has finished, and how many messages it could not resend.
    pub async fn check_restore(&self, known: &KnownRestore, not_resent: u64) -> Result<NewestRestore, Error> {
        let token = self.0.token().await.map_err(|failed| failed.error)?;
        let check = RestoreCheck::new(known.restore_of(token.workspace()), not_resent);
        let body = serde_json::to_vec(&check).map_err(|error| Error::Invalid(error.to_string()))?;
        let call = Call::new(Method::POST, "jwt/restore-check", &body);
        let reply = self.0.call(&call).await.map_err(|failed| failed.error)?;
        serde_json::from_slice(&reply.body)
            .map_err(|_| Error::NotABus("the answer did not come from a bus; is the URL right?".to_owned()))
    }

    /// Publishes messages again, as [`publish_all`](Self::publish_all) does. Each snapshot keeps its epoch.
    ///
    /// `restore` is the one that has lost them. If the bus has had another since, it rejects the next message
    /// with `bus.restored`, and no more is sent.
    pub async fn resend(
        &self,
        messages: &[ResentMessage<'_>],
        restore: Option<&KnownRestore>,
    ) -> Vec<Result<Published, Error>> {
        self.publish_in_order(messages, restore).await
    }
}
