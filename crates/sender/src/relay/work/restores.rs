//! Decides when the loop asks a bus whether it was restored from a backup.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{AbortHandle, abortable};
use storybus_client::resend::KnownRestore;

use super::Run;
use super::restore_watch::{FinishedRestoreCheck, RestoreWatch};
use super::state::FinishedRequest;
use crate::outbox::MEMORY;
use crate::relay::scope::Scope;

impl Run<'_> {
    /// A relay checks at its start if the bus can have lost anything: it may end again before its next check.
    pub(super) async fn watch_restores(&mut self) {
        let relay = self.relay;
        for (target, transport) in &relay.transports {
            if transport.bus().is_none() || relay.restore_check.is_zero() {
                continue;
            }
            let has_delivered = matches!(self.scope, Scope::Everything)
                && !self.stopping
                && tokio::select! {
                    biased;
                    () = &mut self.stop => {
                        self.stopping = true;
                        false
                    }
                    // The first step reports a database that fails.
                    found = relay.outbox.has_delivered(target, MEMORY) => found.unwrap_or(true),
                };
            let wait = if has_delivered {
                Duration::ZERO
            } else {
                relay.restore_check
            };
            let watch = RestoreWatch {
                next_check: relay.clock.elapsed().saturating_add(wait),
                is_demanded: false,
                running: None,
            };
            self.state.restores.insert(target.clone(), watch);
        }
    }

    /// Returns the restore that a publish to this target names, or `None` if the relay does not resend to it.
    pub(super) fn known_restore(&self, target: &str) -> Option<KnownRestore> {
        self.state.restores.get(target)?;
        Some(
            self.watches
                .known_restores
                .get(target)
                .cloned()
                .unwrap_or_default(),
        )
    }

    /// Begins the checks that are due, and returns the time until the next.
    pub(super) fn begin_restore_checks(&mut self, now: Duration) -> Option<Duration> {
        if self.is_over() {
            return None;
        }
        let relay = self.relay;
        let is_relaying = matches!(self.scope, Scope::Everything);
        let mut next_in = Vec::new();
        for (target, transport) in &relay.transports {
            let (Some(watch), Some(traffic), Some(bus)) = (
                self.state.restores.get_mut(target),
                self.state.traffic.get(target),
                transport.bus(),
            ) else {
                continue;
            };
            let may_ask = is_relaying && traffic.state().pause.paused_until(now).is_none();
            if watch.is_running() || traffic.under_way > 0 || !(watch.is_demanded || may_ask) {
                continue;
            }
            if !watch.is_demanded && now < watch.next_check {
                next_in.push(watch.next_check - now);
                continue;
            }
            let (check, handle) = abortable(relay.check_restore(target, bus, watch.is_demanded));
            watch.running = Some(handle);
            self.state.slow_requests += 1;
            let finished = check.map(|known| {
                FinishedRequest::RestoreCheck(FinishedRestoreCheck {
                    target: target.clone(),
                    known: known.ok().flatten(),
                })
            });
            self.requests.running.push(finished.boxed());
        }
        next_in.into_iter().min()
    }

    /// Lets new messages be claimed again. After a failed check, the bus refuses them, which begins the next.
    pub(super) fn apply_restore_checks(&mut self, now: Duration) {
        for FinishedRestoreCheck { target, known } in self.state.restore_checks.drain(..) {
            if let Some(watch) = self.state.restores.get_mut(&target) {
                watch.running = None;
                watch.is_demanded = false;
                watch.next_check = now.saturating_add(self.relay.restore_check);
            }
            if let Some(known) = known {
                self.watches.known_restores.insert(target, known);
            }
        }
    }

    /// A stop does not wait for a check, because its resend can take long, and any relay can continue it.
    pub(super) fn abort_restore_checks(&self) {
        let running = self
            .state
            .restores
            .values()
            .filter_map(|watch| watch.running.as_ref());
        running.for_each(AbortHandle::abort);
    }
}
