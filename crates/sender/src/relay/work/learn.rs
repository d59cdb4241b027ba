//! Applies the result of a step to the loop's state, its goal and its observer.

use super::state::Work;
use crate::outbox::step::{Claim, Stepped};
use crate::outbox::{OutboxError, State};
use crate::relay::Relay;
use crate::relay::attempt::Made;
use crate::relay::goal::Goal;
use crate::relay::observer::Ended;
use crate::relay::traffic::Traffic;

impl Relay {
    /// Takes note of what a step did. What it claimed.
    pub(super) fn learn(
        &self,
        work: &mut Work,
        goal: &mut Goal,
        asked: Option<&[i64]>,
        settling: &[Made],
        mut stepped: Stepped,
    ) -> Vec<Claim> {
        for made in settling {
            let image = &made.settling.image;
            work.busy.remove(&image.id);
            if let Some(traffic) = work.traffic.get_mut(&made.target) {
                traffic.under_way = traffic.under_way.saturating_sub(1);
                traffic.bytes = traffic.bytes.saturating_sub(made.bytes);
            }
            if let Some(stuck) = stepped.stuck.get_mut(&image.id) {
                stuck.name = Some((made.target.clone(), made.key.clone()));
            } else if !stepped.settled.contains(&image.id) {
                // A receipt often overtakes the answer to its request, and ends the claim.
                if !made.awaits_receipt() {
                    self.observer.taken_over(&made.target, &made.key);
                }
            } else if image.state != State::Pending {
                self.observer.ended(&Ended {
                    id: image.id,
                    target: &made.target,
                    key: &made.key,
                    state: image.state,
                    attempts: u64::try_from(image.attempts).unwrap_or(0),
                    rule: image.last.rule.as_deref(),
                    detail: image.last.detail.as_deref(),
                });
            }
        }
        for parked in &stepped.parked {
            self.observer.ended(&Ended {
                id: parked.id,
                target: &parked.target,
                key: &parked.key,
                state: State::Parked,
                attempts: u64::try_from(parked.attempts).unwrap_or(0),
                rule: parked.last.rule.as_deref(),
                detail: parked.last.detail.as_deref(),
            });
        }
        self.learn_stuck(work, goal, &stepped);
        for claim in &stepped.claims {
            work.busy.insert(claim.id);
            if let Some(traffic) = work.traffic.get_mut(&claim.target) {
                traffic.under_way += 1;
                traffic.bytes += claim.body.len() as u64;
            }
        }
        let idle = work.traffic.values_mut().filter(|traffic| traffic.under_way == 0);
        idle.for_each(Traffic::rests);
        if let (Goal::These(these), Some(asked)) = (goal, asked) {
            for made in settling.iter().filter(|made| made.kept) {
                these.give_up(made.settling.image.id);
            }
            let now = self.clock.elapsed();
            let patience = self.policy.patience(&self.limits);
            let given_up = work
                .traffic
                .iter()
                .filter(|(_, traffic)| traffic.state().pause.is_given_up(now, patience))
                .map(|(target, _)| target.clone())
                .collect();
            let waits = (self.limits.max_delay, patience);
            these.learn(asked, &stepped.standings, &work.busy, &given_up, waits);
        }
        stepped.claims
    }

    /// Tells once of what cannot be written. It rests until its lease is over, and is tried again then; nobody waits for it.
    fn learn_stuck(&self, work: &mut Work, goal: &mut Goal, stepped: &Stepped) {
        if stepped.stuck.is_empty() {
            work.stuck.clear();
        }
        for (id, stuck) in &stepped.stuck {
            if let Goal::These(these) = goal {
                these.give_up(*id);
            }
            let Some((target, key)) = stuck.name.clone() else {
                continue;
            };
            if work.stuck.insert(*id) {
                let trouble = stuck.trouble.clone();
                self.observer
                    .troubled(&OutboxError::Stuck { target, key, trouble });
            }
        }
    }
}
