//! Asks a partner whether it is back, without risking a message.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;

use super::Relay;
use super::attempt::{doubt_pauses, millis};
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::outbox::{Filter, GatewayOutage, MAY_REPEAT, State};
use crate::transport::Transport;
use crate::transport::connection::is_gateway_failure;

/// A partner that needs longer for a request without a message counts as down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many of the newest parked messages a relay reads at its start.
const RECENTLY_PARKED: usize = 1_000;

/// A probe that is over.
#[derive(Debug)]
pub(super) struct FinishedProbe {
    pub(super) target: String,
    pub(super) failure: Option<Answer>,
}

impl Relay {
    pub(super) async fn probe(&self, target: &str, transport: &dyn Transport) -> FinishedProbe {
        let result = tokio::select! {
            biased;
            // After a panic, the next message shows whether the partner is back.
            result = AssertUnwindSafe(transport.probe()).catch_unwind() => result.unwrap_or(Ok(())),
            () = self.clock.sleep(PROBE_TIMEOUT) => Err(Answer {
                outcome: Outcome::NetworkError,
                status: None,
                rule: None,
                detail: Some(format!("no answer to a probe within {} s", PROBE_TIMEOUT.as_secs())),
                retry: Retry::Backoff,
                retry_after: None,
                about: About::Moment,
                left: Left::Nothing,
            }),
        };
        self.observer.probed(target, result.as_ref().err());
        FinishedProbe {
            target: target.to_owned(),
            failure: result.err(),
        }
    }

    /// The outages of partners that deduplicate. Otherwise every relay that a timer starts would try a
    /// whole window of further messages.
    pub(super) async fn unfinished_outages(&self) -> Vec<GatewayOutage> {
        // The first step reports a database that fails.
        let mut outages = self.outbox.gateway_outages().await.unwrap_or_default();
        outages.retain(|it| {
            self.transports
                .get(&it.target)
                .is_some_and(|it| !it.memory().is_zero())
        });
        outages
    }

    /// The other targets that an earlier process would still be probing, each with the time that is left.
    /// Otherwise every `send`, and every relay that a timer starts, would leave one more message in doubt.
    pub(super) async fn unfinished_probes(&self) -> Vec<(String, Duration)> {
        if self.transports.values().all(|it| !it.memory().is_zero()) {
            return Vec::new();
        }
        let parked = Filter {
            state: Some(State::Parked),
            newest_first: true,
            ..Filter::default()
        };
        // The first step reports a database that fails.
        let entries = self.outbox.list(&parked, RECENTLY_PARKED).await;
        let now = millis(self.clock.since_epoch());
        let mut probes = Vec::new();
        for entry in entries.unwrap_or_default() {
            let Some(transport) = self.transports.get(&entry.target) else {
                continue;
            };
            let was_attempted = entry.last.outcome.as_deref() == Some(Outcome::Refused.as_str());
            if !transport.memory().is_zero()
                || !was_attempted
                || entry.last.rule.as_deref() != Some(MAY_REPEAT)
                || !is_gateway_failure(entry.last.status)
            {
                continue;
            }
            let age = now.saturating_sub(entry.finished_at.unwrap_or(0));
            let age = Duration::from_millis(u64::try_from(age).unwrap_or(0));
            if let Some(left) = doubt_pauses(transport.schedule()).max_delay.checked_sub(age) {
                probes.push((entry.target, left));
            }
        }
        probes
    }
}
