//! Pushing on one machine: a loop for each consumer.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{Fuse, FusedFuture as _};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _, select_biased};

use super::budget::{Budget, Claim, Permit, Speed};
use super::endpoint::{Failures, LONGEST_REST, Limits};
use super::pusher::{Next, Pusher, SETTLING};
use super::target::Target;
use crate::domain::delivery::Delivery;
use crate::domain::time::Millis;
use crate::ops::token_cache::locked;
use crate::ports::Memo;
use crate::ports::queues::Receive;

/// The most requests at a time to an endpoint that has no setting of its own.
pub const AT_ONCE: u32 = 16;
/// How long one receive waits for a message.
const LONG_POLL: Duration = Duration::from_secs(20);
/// How often the loop looks whether an operator has ended a wait.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// Retries may run ahead of their turns by this time, so that quick ones never wait for a turn.
const BURST: Duration = Duration::from_secs(1);
/// So many hidden messages can be fetched early. Others come when their rest is over.
const REMEMBERED: usize = 1000;
/// An endpoint that comes and goes makes the hidden messages come at most once in this time.
const BETWEEN_RECOVERIES: Duration = Duration::from_secs(20);

struct Process<'a> {
    pusher: &'a Pusher,
    budget: &'a Budget,
    running: Arc<AtomicUsize>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    at_once: usize,
    /// The size of a message that went back because the budget was used up.
    short_of: Option<usize>,
    /// The messages that were put back: until when, and their receipt handles.
    hidden: VecDeque<(Millis, String)>,
    /// Of quick retries and of slow ones, so that a message that hangs does not starve the others.
    next_retry_at: [Option<Millis>; 2],
    next_probe_at: Option<Millis>,
    /// Until then messages are received although none may be sent, because one of them has an order.
    open_until: Option<Millis>,
    /// The revision with which the loop last fetched its hidden messages, or began.
    revision: Option<u64>,
}

/// A message that may be sent.
struct Ready {
    target: Target,
    message: Delivery,
    earlier: Option<Failures>,
    permit: Permit,
}

fn limits(target: &Target) -> Limits {
    let lanes = target.push.concurrency.unwrap_or(AT_ONCE);
    Limits {
        max_rejections: target.max_rejections,
        at_once: lanes as usize,
        lanes,
    }
}

impl Pusher {
    /// Receives and pushes until `stop` returns, then waits for the running requests.
    pub async fn run(&self, budget: &Budget, stop: impl Future<Output = ()>) {
        let process = Process {
            pusher: self,
            budget,
            running: Arc::default(),
            state: Mutex::default(),
        };
        let mut sending = FuturesUnordered::new();
        {
            let (mut stop, mut watching) = (pin!(stop.fuse()), pin!(process.watch().fuse()));
            let mut receiving = pin!(Fuse::terminated());
            loop {
                let most = locked(&process.state).at_once;
                if receiving.is_terminated()
                    && sending.len() < self.endpoint(|endpoint| endpoint.at_once(most))
                {
                    receiving.set(process.next().fuse());
                }
                select_biased! {
                    () = stop => break,
                    () = sending.select_next_some() => {}
                    () = watching => {}
                    ready = receiving => sending.extend(Option::map(ready, |ready| process.send(ready))),
                }
            }
        }
        while sending.next().await.is_some() {}
    }
}

impl Process<'_> {
    /// Takes one message from the queue, and returns it if it is to be sent now.
    async fn next(&self) -> Option<Ready> {
        let (message, timeout, reserved) = self.receive().await?;
        // Before anything else is awaited: a publish may just have woken hundreds of pushers.
        let bytes = message.body.len();
        let reserved = reserved.map(|permit| permit.resized(bytes));
        let Some(permit) = reserved.or_else(|| self.budget.try_take(&self.claim(bytes))) else {
            // The message waits in the queue, not in memory.
            locked(&self.state).short_of = Some(bytes);
            return self.put_back(message, Duration::ZERO).await;
        };
        // The settings may have changed while the receive waited.
        let mut target = match self.pusher.target().await {
            Ok(target) => target,
            Err(_) => return self.put_back(message, LOOK_AGAIN).await,
        };
        // The message is hidden for no longer.
        target.timeout = target.timeout.min(timeout);
        let (earlier, turn) = match self.pusher.look(&target, limits(&target), &message).await {
            Next::Nothing => return None,
            Next::Wait(rest) => return self.put_back(message, rest).await,
            Next::Send(earlier) => (earlier, None),
            Next::Retry { earlier, turn, probe } if self.has_turn(turn, probe.is_some()) => {
                (earlier, Some((turn, probe)))
            }
            Next::Retry { .. } => return self.put_back(message, self.pusher.until_next_turn()).await,
        };
        if let Some((turn, probe)) = turn {
            let (mut state, now) = (locked(&self.state), self.pusher.now());
            let next = &mut state.next_retry_at[usize::from(turn > BURST)];
            *next = Some(next.unwrap_or(now).max(now).plus(turn));
            state.next_probe_at = probe.map(|wait| now.plus(wait)).or(state.next_probe_at);
        }
        Some(Ready {
            target,
            message,
            earlier,
            permit,
        })
    }

    /// A message, how long its request may take, and a permit if the loop had to wait for one.
    async fn receive(&self) -> Option<(Delivery, Duration, Option<Permit>)> {
        let (pusher, ports) = (self.pusher, &self.pusher.bus.ports);
        let target = pusher.target().await.ok().filter(|_| {
            let (mut state, now) = (locked(&self.state), pusher.now());
            state.open_until.take_if(|until| *until < now);
            state.open_until.is_some() || !self.is_closed()
        });
        let Some(target) = target else {
            ports.clock.sleep(LOOK_AGAIN).await;
            return None;
        };
        let short_of = {
            let mut state = locked(&self.state);
            state.at_once = limits(&target).at_once;
            state.revision.get_or_insert(target.push.revision);
            state.short_of.take()
        };
        let reserved = match short_of {
            Some(bytes) => self.budget.take(self.claim(bytes)).await,
            None => None,
        };
        let receive = Receive {
            max: 1,
            wait: if reserved.is_some() {
                Duration::ZERO
            } else {
                LONG_POLL
            },
            // Not the consumer's own: a request that the end of the bus cuts off is repeated after this time.
            visibility: target.timeout + SETTLING,
            max_receives: u32::MAX,
            attempt: None,
        };
        match ports.queues.receive(&pusher.queue, &receive).await {
            Ok(mut messages) => Some((messages.pop()?, target.timeout, reserved)),
            Err(error) => {
                tracing::error!(consumer = %pusher.queue.consumer, %error, "cannot receive a message to push");
                drop(reserved);
                ports.clock.sleep(LOOK_AGAIN).await;
                None
            }
        }
    }

    fn is_closed(&self) -> bool {
        self.pusher
            .endpoint(|endpoint| endpoint.closed_for(self.pusher.now()).is_some())
    }

    fn has_turn(&self, turn: Duration, is_probe: bool) -> bool {
        let (state, now) = (locked(&self.state), self.pusher.now());
        state.next_retry_at[usize::from(turn > BURST)] <= Some(now.plus(BURST))
            && (!is_probe || state.next_probe_at <= Some(now))
    }

    fn claim(&self, bytes: usize) -> Claim {
        Claim {
            running: Arc::clone(&self.running),
            speed: self.pusher.endpoint(|endpoint| match endpoint.last {
                None => Speed::Unknown,
                Some(_) if endpoint.is_slow => Speed::Slow,
                Some(_) => Speed::Quick,
            }),
            bytes,
        }
    }

    async fn send(&self, ready: Ready) {
        let Ready {
            target,
            message,
            earlier,
            permit,
        } = ready;
        let attempted = self
            .pusher
            .attempt(&target, limits(&target), &message, earlier, true)
            .await;
        if let Err(rest) = attempted {
            self.put_back(message, rest).await;
        }
        drop(permit);
    }

    /// Always `None`, for those who then have nothing to send.
    async fn put_back(&self, message: Delivery, rest: Duration) -> Option<Ready> {
        let Delivery {
            receipt_handle, body, ..
        } = message;
        drop(body);
        self.pusher
            .hide(std::slice::from_ref(&receipt_handle), rest)
            .await;
        let mut state = locked(&self.state);
        if rest > LOOK_AGAIN && state.hidden.len() < REMEMBERED {
            state
                .hidden
                .push_back((self.pusher.now().plus(rest), receipt_handle));
        }
        None
    }

    /// Fetches the hidden messages when their wait has lost its reason. It never returns.
    async fn watch(&self) {
        let pusher = self.pusher;
        let (mut last_order, mut fetched_at) = (None::<String>, pusher.now());
        loop {
            pusher.bus.ports.clock.sleep(LOOK_AGAIN).await;
            let now = pusher.now();
            let has_hidden = {
                let hidden = &mut locked(&self.state).hidden;
                hidden.retain(|(until, _)| now < *until);
                !hidden.is_empty()
            };
            if !has_hidden && !self.is_closed() {
                continue;
            }
            let Ok(target) = pusher.target().await else {
                continue;
            };
            let memo = Memo::last_push_order(&pusher.queue.consumer);
            let order = memo.get(&*pusher.bus.ports.memos).await;
            let order: Option<String> = order.unwrap_or_else(|_| last_order.clone());
            let has_order = order.is_some() && order != last_order;
            last_order = order;
            let recovered_at = pusher.endpoint(|endpoint| endpoint.breaker.recovered_at());
            let has_recovered =
                recovered_at > Some(fetched_at) && fetched_at.until(now) >= BETWEEN_RECOVERIES;
            let handles: Vec<_> = {
                let mut state = locked(&self.state);
                let has_changed = state.revision.replace(target.push.revision) != Some(target.push.revision);
                if has_changed {
                    (state.next_retry_at, state.next_probe_at) = ([None; 2], None);
                }
                if has_order {
                    state.open_until = Some(now.plus(LONGEST_REST + SETTLING));
                }
                if !(has_changed || has_order || has_recovered) {
                    continue;
                }
                state.hidden.drain(..).map(|(_, handle)| handle).collect()
            };
            fetched_at = now;
            pusher.hide(&handles, Duration::ZERO).await;
        }
    }
}
