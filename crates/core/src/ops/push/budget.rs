//! The connections and bytes that all pushes of a process share.
//!
//! A request cannot be ended early, so fairness lies in who may begin one. The fuller the budget is,
//! the fewer may:
//!
//! | in use | who may begin a request |
//! |---|---|
//! | below a quarter | every consumer |
//! | below a half | one whose endpoint answers quickly, or that has no request running |
//! | below three quarters | one that has no request running |
//! | the rest | one that has no request running, unless its endpoint is known to be slow |

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use futures::channel::oneshot;

use crate::ops::token_cache::locked;

/// A limit for the requests of all pushers, which share it by cloning.
#[derive(Clone)]
pub struct Budget(Arc<Shared>);

struct Shared {
    requests: usize,
    bytes: usize,
    in_use: Mutex<InUse>,
}

#[derive(Default)]
struct InUse {
    requests: usize,
    bytes: usize,
    /// At most one for each consumer, so the consumers take turns.
    waiters: VecDeque<(Claim, oneshot::Sender<Permit>)>,
}

/// How fast an endpoint has answered last.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Speed {
    Unknown,
    Quick,
    Slow,
}

/// What a consumer asks for.
#[derive(Clone)]
pub(super) struct Claim {
    /// The number of its requests. It changes only under the budget's lock.
    pub(super) running: Arc<AtomicUsize>,
    pub(super) speed: Speed,
    pub(super) bytes: usize,
}

/// The right to run one request, until it is dropped.
pub(super) struct Permit {
    budget: Budget,
    claim: Claim,
}

impl Budget {
    /// For so many requests at a time, with so many bytes of messages.
    #[must_use]
    pub fn new(requests: usize, bytes: usize) -> Self {
        Self(Arc::new(Shared {
            requests,
            bytes,
            in_use: Mutex::default(),
        }))
    }

    /// The bytes of the claim itself do not count, so that a large message is not passed over.
    fn grant(&self, in_use: &mut InUse, claim: &Claim) -> Option<Permit> {
        let quarters = match (claim.running.load(Ordering::Relaxed), claim.speed) {
            (0, Speed::Quick | Speed::Unknown) => 4,
            (0, Speed::Slow) => 3,
            (_, Speed::Quick) => 2,
            (_, Speed::Unknown | Speed::Slow) => 1,
        };
        if in_use.requests * 4 >= self.0.requests * quarters || in_use.bytes * 4 >= self.0.bytes * quarters {
            return None;
        }
        in_use.requests += 1;
        in_use.bytes += claim.bytes;
        claim.running.fetch_add(1, Ordering::Relaxed);
        Some(Permit {
            budget: self.clone(),
            claim: claim.clone(),
        })
    }

    pub(super) fn try_take(&self, claim: &Claim) -> Option<Permit> {
        self.grant(&mut locked(&self.0.in_use), claim)
    }

    /// Waits for a permit.
    pub(super) async fn take(&self, claim: Claim) -> Option<Permit> {
        let (sender, granted) = oneshot::channel();
        {
            let mut in_use = locked(&self.0.in_use);
            if let Some(permit) = self.grant(&mut in_use, &claim) {
                return Some(permit);
            }
            in_use.waiters.push_back((claim, sender));
        }
        granted.await.ok()
    }
}

impl Permit {
    /// Uses it for a message of another size than was claimed.
    pub(super) fn resized(mut self, bytes: usize) -> Self {
        {
            let mut in_use = locked(&self.budget.0.in_use);
            in_use.bytes = in_use.bytes - self.claim.bytes + bytes;
        }
        self.claim.bytes = bytes;
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut granted = Vec::new();
        {
            let mut in_use = locked(&self.budget.0.in_use);
            in_use.requests -= 1;
            in_use.bytes -= self.claim.bytes;
            self.claim.running.fetch_sub(1, Ordering::Relaxed);
            for (claim, sender) in std::mem::take(&mut in_use.waiters) {
                if sender.is_canceled() {
                    continue;
                }
                match self.budget.grant(&mut in_use, &claim) {
                    Some(permit) => granted.push((sender, permit)),
                    None => in_use.waiters.push_back((claim, sender)),
                }
            }
        }
        // Outside the lock, because a permit that nobody takes is dropped in turn.
        for (sender, permit) in granted {
            drop(sender.send(permit));
        }
    }
}
