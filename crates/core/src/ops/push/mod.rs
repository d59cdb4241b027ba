//! PUSH: the bus receives from a consumer's queue, and posts each message to its endpoint.
//!
//! The queue keeps the order: it hands out nothing of a story while one of its messages is in
//! flight. `attempt` sends one message and settles it, and `pace` decides when to try again.
//! [`Pusher::run`] is the loop of a process; [`Pusher::push_batch`] is the same for a function that
//! is handed its messages.

mod attempt;
mod pace;

use std::pin::pin;
use std::time::Duration;

use futures::future::{Fuse, FusedFuture as _};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _, select_biased};

pub use attempt::Pusher;
pub(crate) use pace::Pace;

use crate::domain::delivery::Delivery;
use crate::domain::time::Millis;
use crate::ports::queues::Receive;
use attempt::Gate;

/// The time to settle a message after its request has timed out.
const SETTLING: Duration = Duration::from_secs(5);
/// How long one receive waits for a message.
const LONG_POLL: Duration = Duration::from_secs(20);
/// How often a process looks whether a pause was ended early.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

impl Pusher {
    /// Receives and pushes until `stop` returns, then waits for the running requests.
    pub async fn run(&self, stop: impl Future<Output = ()>) {
        let mut stop = pin!(stop.fuse());
        let mut sending = FuturesUnordered::new();
        let mut receiving = pin!(Fuse::terminated());
        loop {
            if receiving.is_terminated() && sending.len() < self.at_once() {
                receiving.set(self.receive().fuse());
            }
            select_biased! {
                () = stop => break,
                is_settled = sending.select_next_some() => {
                    let is_settled: bool = is_settled;
                    // The endpoint may pause now. A receive that is dropped hides nothing.
                    if !is_settled {
                        receiving.set(Fuse::terminated());
                    }
                }
                received = receiving => {
                    if let Some((message, timeout)) = received {
                        sending.push(self.push(message, timeout));
                    }
                }
            }
        }
        receiving.set(Fuse::terminated());
        while sending.next().await.is_some() {}
    }

    /// The next message, and how long its request may take while the message stays hidden.
    async fn receive(&self) -> Option<(Delivery, Duration)> {
        let ports = &self.bus.ports;
        let target = match self.gate().await {
            Gate::Open(target) => target,
            Gate::Closed(wait) => {
                ports.clock.sleep(wait.min(LOOK_AGAIN)).await;
                return None;
            }
        };
        let receive = Receive {
            max: 1,
            wait: LONG_POLL,
            visibility: target.visibility.max(target.timeout + SETTLING),
            max_receives: u32::MAX,
            attempt: None,
        };
        match ports.queues.receive(&self.queue, &receive).await {
            Ok(mut messages) => messages.pop().map(|message| (message, target.timeout)),
            Err(error) => {
                tracing::error!(consumer = %self.queue.consumer, %error, "cannot receive a message to push");
                ports.clock.sleep(LOOK_AGAIN).await;
                None
            }
        }
    }

    /// Pushes a message with the settings of this moment. Returns whether it has left the queue.
    async fn push(&self, message: Delivery, timeout: Duration) -> bool {
        let attempted = match self.gate().await {
            Gate::Open(mut target) => {
                target.timeout = target.timeout.min(timeout);
                self.attempt(&target, &message).await
            }
            Gate::Closed(_) => Err(LOOK_AGAIN),
        };
        if let Err(delay) = attempted {
            self.release(&[&message], delay).await;
        }
        attempted.is_ok()
    }

    /// Pushes messages that were received together: each story in order, the stories side by side.
    /// No request begins that could end after `deadline`. Returns the messages that stay in the
    /// queue.
    pub async fn push_batch<'m>(&self, messages: &'m [Delivery], deadline: Millis) -> Vec<&'m Delivery> {
        let mut stories: Vec<Vec<&Delivery>> = Vec::new();
        for message in messages {
            let id = &message.attributes.correlation_id;
            let is_same = |other: &&Delivery| other.attributes.correlation_id.eq_ignore_ascii_case(id);
            match stories
                .iter_mut()
                .find(|story| story.first().is_some_and(is_same))
            {
                Some(story) => story.push(message),
                None => stories.push(vec![message]),
            }
        }
        // Reads what is known of the endpoint, once for all stories.
        self.gate().await;
        let stories: Vec<_> = stories
            .into_iter()
            .map(|story| self.push_story(story, deadline))
            .collect();
        stream::iter(stories)
            .buffer_unordered(self.at_once())
            .concat()
            .await
    }

    async fn push_story<'m>(&self, mut story: Vec<&'m Delivery>, deadline: Millis) -> Vec<&'m Delivery> {
        while let Some(message) = story.first() {
            let attempted = match self.gate().await {
                Gate::Closed(wait) => Err(wait),
                Gate::Open(target)
                    if self.bus.ports.clock.now().plus(target.timeout + SETTLING) > deadline =>
                {
                    Err(Duration::ZERO)
                }
                Gate::Open(target) => self.attempt(&target, message).await,
            };
            if let Err(delay) = attempted {
                self.release(&story, delay).await;
                break;
            }
            story.remove(0);
        }
        story
    }
}
