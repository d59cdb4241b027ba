//! When the loop asks a target whether it is back.

use futures::FutureExt as _;

use super::Run;
use super::state::FinishedRequest;
use crate::relay::goal::Goal;

impl Run<'_> {
    pub(super) async fn resume_probes(&mut self) {
        let relay = self.relay;
        let is_relaying = matches!(self.goal, Goal::Everything);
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
            if let Some(traffic) = self.work.traffic.get_mut(&outage.target) {
                traffic.state().pause.resume_outage(&outage, now);
            }
        }
        for (target, left) in probes {
            if let Some(traffic) = self.work.traffic.get_mut(&target) {
                traffic.state().pause.probe_until(now, now + left);
            }
        }
    }

    pub(super) fn begin_probes(&mut self) {
        let relay = self.relay;
        let now = relay.clock.elapsed();
        for (target, transport) in &relay.transports {
            if let Some(traffic) = self.work.traffic.get_mut(target)
                && traffic.state().pause.begin_probe(now)
            {
                self.work.slow += 1;
                let probe = relay.probe(target, &**transport);
                self.running.push(probe.map(FinishedRequest::Probe).boxed());
            }
        }
    }
}
