//! Sends a run: the next messages of one order group, in as few requests as its transport can make.
//!
//! A group has one request in flight, and the bus publishes none of its messages before it has accepted the one before.
//! The first message that is not accepted gets the ordinary policy, and those behind it are given back.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use storybus_protocol::rule;

use super::Relay;
use super::attempt::{AttemptContext, FinishedAttempt};
use crate::answer::{Answer, Left};
use crate::outbox::State;
use crate::outbox::step::{Claim, ClaimedRun};
use crate::transport::Delivery;

impl Relay {
    /// Returns a result for each claim of the run, in their order.
    pub(super) async fn send_run(
        &self,
        run: ClaimedRun,
        context: AttemptContext<'_>,
    ) -> Vec<FinishedAttempt> {
        let first_claim = (run.first.id, run.first.fence);
        let mut left = VecDeque::from(run.followers);
        left.push_front(run.first);
        let mut finished = Vec::with_capacity(left.len());
        let mut sent = VecDeque::new();
        while !left.is_empty() {
            if sent.is_empty() {
                let is_stopping = context.signals.is_stopping.load(Ordering::Relaxed);
                if !finished.is_empty() && (is_stopping || !self.has_time_for_a_request(&context)) {
                    break;
                }
                let began = self.clock.elapsed();
                let deliveries = self.send_together(left.make_contiguous(), &context).await;
                sent.extend(deliveries.into_iter().map(|delivery| (delivery, began)));
            }
            let Some(claim) = left.pop_front() else {
                break;
            };
            let mut attempt = self.attempt(claim, &context, sent.pop_front()).await;
            attempt.result.update.first_claim = (!finished.is_empty()).then_some(first_claim);
            let is_delivered = attempt.result.update.state == State::Delivered;
            finished.push(attempt);
            if !is_delivered {
                break;
            }
        }
        let given_back = left
            .into_iter()
            .map(|it| FinishedAttempt::given_back(it, &self.owner));
        finished.extend(given_back);
        finished
    }

    /// Sends the first of these messages in one request, if at least two can share it. Returns their results, up to the
    /// first that is not accepted. Those behind it that may have arrived are put in doubt.
    async fn send_together(&self, claims: &mut [Claim], context: &AttemptContext<'_>) -> Vec<Delivery> {
        if claims.len() < 2 || !self.has_time_for_a_request(context) {
            return Vec::new();
        }
        let intact = claims.iter().take_while(|claim| !claim.is_damaged());
        let run = Vec::from_iter(intact.map(|claim| context.claimed(claim)));
        let how = self.attempt_settings(context.transport, false);
        let request = self.guarded(context.transport.deliver_run(&run, how), how);
        let for_all = |answer| vec![Delivery::Answered(answer); run.len()];
        let mut deliveries = request.await.unwrap_or_else(for_all);

        let is_accepted = |it: &&Delivery| answer_of(it).is_some_and(|answer| answer.outcome.is_yes());
        let accepted = deliveries.iter().take_while(is_accepted).count();
        for (claim, delivery) in claims.iter_mut().zip(&deliveries).skip(accepted + 1) {
            claim.was_in_doubt |=
                answer_of(delivery).is_none_or(|it| it.left == Left::Maybe && !is_unattempted(it));
        }
        // The bus has run out of time before that message, so it begins the next request.
        let is_cut_short = deliveries
            .get(accepted)
            .and_then(answer_of)
            .is_some_and(is_unattempted);
        deliveries.truncate(accepted + usize::from(accepted == 0 || !is_cut_short));
        deliveries
    }
}

fn answer_of(delivery: &Delivery) -> Option<&Answer> {
    match delivery {
        Delivery::Answered(answer) | Delivery::Exchanged { answer, .. } => Some(answer),
        Delivery::Published(attempt) => Some(&attempt.answer),
        Delivery::AwaitingOriginal { .. } | Delivery::AwaitingReceipt { .. } => None,
    }
}

fn is_unattempted(answer: &Answer) -> bool {
    answer.rule.as_deref() == Some(rule::BATCH_NOT_ATTEMPTED)
}
