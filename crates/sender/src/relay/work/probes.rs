//! Begins the probes that ask a paused target whether it is back.

use futures::FutureExt as _;

use super::Run;
use super::state::FinishedRequest;
use crate::relay::scope::Scope;

impl Run<'_> {
    /// Continues the outages and the probes that the outbox shows, so that a restart sends no message into an outage.
    pub(super) async fn resume_probes(&mut self) {
        let relay = self.relay;
        let is_relaying = matches!(self.scope, Scope::Everything);
        let unfinished = async {
            let outages = match is_relaying {
                true => relay.unfinished_outages().await,
                false => Vec::new(),
            };
            (outages, relay.unfinished_probes().await)
        };
        let (outages, probes) = tokio::select! {
            biased;
            () = &mut self.stop => {
                self.stopping = true;
                return;
            }
            unfinished = unfinished => unfinished,
        };
        let now = self.relay.clock.elapsed();
        for outage in outages {
            if let Some(traffic) = self.state.traffic.get_mut(&outage.target) {
                traffic.state().pause.resume_outage(&outage, now);
            }
        }
        for (target, left) in probes {
            if let Some(traffic) = self.state.traffic.get_mut(&target) {
                traffic.state().pause.probe_until(now, now + left);
            }
        }
    }

    /// Begins a probe of each target for which one is due.
    pub(super) fn begin_probes(&mut self) {
        let relay = self.relay;
        let now = relay.clock.elapsed();
        for (target, transport) in &relay.transports {
            if let Some(traffic) = self.state.traffic.get_mut(target)
                && traffic.state().pause.begin_probe(now)
            {
                self.state.slow_requests += 1;
                let probe = relay.probe(target, &**transport);
                self.requests
                    .running
                    .push(probe.map(FinishedRequest::Probe).boxed());
            }
        }
    }
}
