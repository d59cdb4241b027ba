//! The loop's requests: those that are running, and the claims for a bus that wait for a slot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::state::{FinishedRequest, LoopState};
use crate::outbox::step::{ClaimKind, ClaimedRun};
use crate::relay::Relay;
use crate::relay::attempt::{AttemptContext, FinishedAttempt, LoopSignals};
use crate::relay::scope::Scope;

/// A claim that has waited for this long is given back, so that another relay or an operator can have it.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

type WaitingRun<'a> = (ClaimedRun, AttemptContext<'a>);

/// How many slots of a window must be free before waiting claims begin. If each free slot were filled at once, the batches
/// would fall apart.
pub(super) fn a_quarter(window: usize) -> usize {
    window / 4
}

pub(super) struct LoopRequests<'a> {
    relay: &'a Relay,
    pub(super) signals: &'a LoopSignals,
    /// The attempts, probes and restore checks that have not ended.
    pub(super) running: FuturesUnordered<BoxFuture<'a, FinishedRequest>>,
    /// The claims that were made ahead, for each target that has some.
    waiting: BTreeMap<String, VecDeque<WaitingRun<'a>>>,
}

impl<'a> LoopRequests<'a> {
    pub(super) fn new(relay: &'a Relay, signals: &'a LoopSignals) -> Self {
        Self {
            relay,
            signals,
            running: FuturesUnordered::new(),
            waiting: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.waiting.is_empty()
    }

    /// Begins a run, or lets it wait if it was claimed ahead.
    pub(super) fn add(&mut self, state: &mut LoopState, run: ClaimedRun, context: AttemptContext<'a>) {
        let Some(traffic) = state.traffic.get_mut(&run.first.target) else {
            return;
        };
        traffic.runs += usize::from(!run.followers.is_empty());
        if run.first.kind == ClaimKind::Immediate {
            return self.begin(state, (run, context));
        }
        traffic.waiting += 1;
        let queue = self.waiting.entry(run.first.target.clone()).or_default();
        // Otherwise a busy story would wait behind all claimed messages, once for each of its runs.
        match run.followers.is_empty() {
            true => queue.push_back((run, context)),
            false => queue.push_front((run, context)),
        }
    }

    fn begin(&mut self, state: &mut LoopState, (run, context): WaitingRun<'a>) {
        if let Some(traffic) = state.traffic.get_mut(&run.first.target) {
            traffic.sending += 1;
        }
        state.slow_requests += usize::from(context.transport.schedule().is_some());
        let attempts = self.relay.send_run(run, context);
        self.running.push(attempts.map(FinishedRequest::Attempts).boxed());
    }

    /// Keeps a finished request for the next step, and passes its slot on.
    pub(super) fn note_finished(
        &mut self,
        state: &mut LoopState,
        scope: &mut Scope,
        request: FinishedRequest,
    ) {
        state.note_finished(self.relay, scope, request);
        self.begin_waiting(state, a_quarter);
    }

    /// Fills the free slots of each target that has at least `fewest` for its window, or one for each waiting claim.
    /// It gives back the claims of a target that takes no messages now.
    pub(super) fn begin_waiting(&mut self, state: &mut LoopState, fewest: fn(usize) -> usize) {
        if self.waiting.is_empty() {
            return;
        }
        let now = self.relay.clock.elapsed();
        let mut waiting = std::mem::take(&mut self.waiting);
        for (target, queue) in &mut waiting {
            if !state.takes_messages(target, now) {
                queue.drain(..).for_each(|(run, _)| self.give_back(state, run));
            } else if let Some(traffic) = state.traffic.get_mut(target) {
                let window = traffic.window();
                let count = window.saturating_sub(traffic.sending).min(queue.len());
                if count >= fewest(window).min(queue.len()) {
                    traffic.waiting -= count;
                    queue.drain(..count).for_each(|run| self.begin(state, run));
                }
            }
        }
        waiting.retain(|_, queue| !queue.is_empty());
        self.waiting = waiting;
    }

    /// Gives back the claims that have waited for too long, or `all` of them.
    pub(super) fn give_back_old(&mut self, state: &mut LoopState, all: bool) {
        let now = self.relay.clock.elapsed();
        let is_old = |(_, context): &WaitingRun<'_>| all || now >= context.claimed + LONGEST_WAIT;
        for (target, queue) in std::mem::take(&mut self.waiting) {
            let (old, kept): (VecDeque<_>, VecDeque<_>) = queue.into_iter().partition(is_old);
            old.into_iter().for_each(|(run, _)| self.give_back(state, run));
            self.waiting.extend((!kept.is_empty()).then_some((target, kept)));
        }
    }

    /// Begins no further request, and gives back all waiting claims.
    pub(super) fn stop(&mut self, state: &mut LoopState) {
        self.signals.is_stopping.store(true, Ordering::Relaxed);
        self.give_back_old(state, true);
    }

    fn give_back(&self, state: &mut LoopState, run: ClaimedRun) {
        if let Some(traffic) = state.traffic.get_mut(&run.first.target) {
            traffic.waiting -= 1;
            traffic.runs -= usize::from(!run.followers.is_empty());
        }
        let claims = std::iter::once(run.first).chain(run.followers);
        let results = claims.map(|claim| FinishedAttempt::given_back(claim, &self.relay.owner));
        state.finished.extend(results);
    }
}
