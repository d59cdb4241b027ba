//! Gives a restored bus the delivered messages that it has lost.
//!
//! Until the outbox knows the bus's newest restore, the bus refuses its new messages. So it is enough to
//! store that restore last: whichever relays run or die meanwhile, no new message overtakes a lost one.

use storybus_client::resend::KnownRestore;
use storybus_client::{Error, Producer};
use storybus_protocol::restore::NewestRestore;

use super::Relay;
use super::observer::ResendEvent;
use super::republish::{RepublishOutcome, Republished, republish};
use crate::outbox::OutboxError;
use crate::outbox::resends::LostPage;

/// Why a resend has stopped. The next one continues it.
#[derive(Debug, thiserror::Error)]
pub(super) enum ResendError {
    #[error(transparent)]
    Outbox(#[from] OutboxError),
    #[error(transparent)]
    Bus(#[from] Error),
    #[error(
        "POST /v1/jwt/restore-check got {0}, but not from the bus: let the proxy in front of the bus pass that route"
    )]
    CheckBlocked(u16),
}

impl ResendError {
    /// A proxy with a list of allowed paths may not know the route of the check.
    fn of_check(error: Error) -> Self {
        match error {
            Error::Rejected(rejection) if rejection.violations.is_empty() => {
                Self::CheckBlocked(rejection.status)
            }
            error => Self::Bus(error),
        }
    }
}

impl Relay {
    /// Asks the bus for its newest restore, and resends what that has lost. Returns the restore that the
    /// outbox knows afterwards, or `None` if the bus cannot say.
    ///
    /// `is_demanded`: the bus has refused a message with `bus.restored`.
    pub(super) async fn check_restore(
        &self,
        target: &str,
        bus: &Producer,
        is_demanded: bool,
    ) -> Option<KnownRestore> {
        if !is_demanded && bus.can_check_restore().await != Ok(true) {
            return None;
        }
        let mut has_begun = is_demanded;
        match self.resend_until_current(target, bus, &mut has_begun).await {
            Ok(known) => Some(known),
            Err(error) => {
                // An idle relay does not complain about a bus that is away.
                if has_begun {
                    let reason = error.to_string();
                    self.observer
                        .resend(target, &ResendEvent::Interrupted { reason: &reason });
                }
                None
            }
        }
    }

    async fn resend_until_current(
        &self,
        target: &str,
        bus: &Producer,
        has_begun: &mut bool,
    ) -> Result<KnownRestore, ResendError> {
        let mut messages = 0;
        loop {
            let record = self.outbox.bus_record(target).await?;
            let newest = bus.check_restore(&record.known, record.not_resent).await;
            let newest = newest.map_err(ResendError::of_check)?;
            let restore = known(&newest);
            if record.known == restore {
                return Ok(restore);
            }
            let page = self.outbox.next_lost_page(target, &newest).await?;
            if page.messages.is_empty() {
                // First the report, so that a relay that dies in between repeats it.
                let not_resent = page.record.not_resent + page.left_out;
                if known(&bus.check_restore(&restore, not_resent).await?) != restore {
                    continue;
                }
                self.outbox.note_resent(target, &page, page.left_out).await?;
                if page.left_out > 0 {
                    let messages = page.left_out;
                    self.observer.resend(target, &ResendEvent::LeftOut { messages });
                }
                if messages > 0 {
                    self.observer
                        .resend(target, &ResendEvent::Finished { messages, not_resent });
                }
                continue;
            }
            *has_begun = true;
            if messages == 0 {
                self.observer.resend(target, &ResendEvent::Begun);
            }
            let not_resent = self.resend_page(target, bus, &page, &restore).await?;
            self.outbox.note_resent(target, &page, not_resent).await?;
            messages += page.messages.len() as u64;
        }
    }

    /// Returns how many of the page's messages the bus does not get, although it may need them.
    async fn resend_page(
        &self,
        target: &str,
        bus: &Producer,
        page: &LostPage,
        restore: &KnownRestore,
    ) -> Result<u64, Error> {
        let mut not_resent = 0;
        republish(
            bus,
            &page.messages,
            Some(restore),
            |Republished { key, outcome, .. }| {
                if let RepublishOutcome::Failed(reason) = &outcome {
                    not_resent += 1;
                    self.observer
                        .resend(target, &ResendEvent::Skipped { key, reason });
                }
            },
        )
        .await?;
        Ok(not_resent)
    }
}

fn known(newest: &NewestRestore) -> KnownRestore {
    KnownRestore::new(newest.tenant.as_str(), newest.restore)
}
