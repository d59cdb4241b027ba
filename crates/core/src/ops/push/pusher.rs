//! Carries out what the state machine decides for one message.

use std::slice;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::join;
use storybus_protocol::push::PushResult;

use super::attempts::{RingPlaces, logged};
use super::endpoint::{EndpointState, Failures, FinishedAttempt, LONGEST_REST, Limits, QueueWait, Step};
use super::memos::{Order, WaitingMessage};
use super::target::Target;
use crate::bus::Bus;
use crate::domain::delivery::{Delivery, QueueKey, Settled};
use crate::domain::message::About;
use crate::domain::time::Millis;
use crate::domain::webhook::{Webhook, rejection_reason};
use crate::ops::token_cache::locked;
use crate::ports::{Endpoints, Memo, StoreError};

/// The time to settle a message after its request has timed out.
pub(super) const SETTLING: Duration = Duration::from_secs(4);
/// How long a message waits after the store has failed.
const AFTER_ERROR: Duration = Duration::from_secs(5);
/// While all requests succeed, the last answer is stored once in this time.
const RESOLUTION: Duration = Duration::from_secs(60);
/// From this number of waiting stories on, it is compared with the queue, which may have been purged.
const CROWD: u32 = 200;

/// Pushes the messages of one consumer.
pub struct Pusher {
    pub(super) bus: Bus,
    pub(super) queue: QueueKey,
    endpoints: Arc<dyn Endpoints>,
    log: RingPlaces,
    known: Mutex<Known>,
    /// Held while the stored state is read, changed and written. It has the time of the last write that
    /// failed.
    storing: futures::lock::Mutex<Option<Millis>>,
}

/// The pusher's copy of what is stored about its endpoint.
#[derive(Default)]
struct Known {
    revision: Option<u64>,
    endpoint: EndpointState,
    stored_at: Option<Millis>,
    counted_at: Option<Millis>,
}

/// What is left to do with a message that the pusher has looked at.
pub(super) enum Next {
    /// It has left the queue.
    Nothing,
    /// Put it back for so long.
    Wait(Duration),
    /// Send it, after these failures.
    Send(Option<Failures>),
    /// The same if it gets a turn: see [`Step::Retry`].
    Retry {
        earlier: Option<Failures>,
        turn: Duration,
        probe: Option<Duration>,
    },
}

impl Pusher {
    /// A pusher for the consumer of this queue. It reads the consumer's settings for each message.
    #[must_use]
    pub fn new(bus: Bus, endpoints: Arc<dyn Endpoints>, queue: QueueKey) -> Self {
        Self {
            log: RingPlaces::new(&bus),
            bus,
            queue,
            endpoints,
            known: Mutex::default(),
            storing: futures::lock::Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Millis {
        self.bus.ports.clock.now()
    }

    pub(super) fn endpoint<T>(&self, read: impl FnOnce(&EndpointState) -> T) -> T {
        read(&locked(&self.known).endpoint)
    }

    /// The consumer's present settings. While nothing may be pushed, the error says for about how long.
    pub(super) async fn target(&self) -> Result<Target, Duration> {
        match self.read_target().await {
            Ok(target) => target.ok_or(LONGEST_REST),
            Err(error) => {
                tracing::error!(consumer = %self.queue.consumer, %error, "cannot read a push consumer's settings");
                Err(AFTER_ERROR)
            }
        }
    }

    async fn read_target(&self) -> Result<Option<Target>, StoreError> {
        let client = self.bus.ports.connections.get(&self.queue.consumer).await?;
        let target = client.and_then(Target::of);
        let Some(target) = target.filter(|target| self.bus.settings.pushes && !target.is_stopped) else {
            return Ok(None);
        };
        let workspace = self
            .bus
            .ports
            .workspaces
            .get_shared(&self.queue.workspace)
            .await?;
        if workspace.is_some_and(|workspace| workspace.is_held()) {
            return Ok(None);
        }
        let revision = Some(target.push.revision);
        if locked(&self.known).revision < revision {
            let endpoint = self
                .bus
                .endpoint_at(&self.queue.consumer, target.push.revision)
                .await?;
            let mut known = locked(&self.known);
            if known.revision < revision {
                *known = Known {
                    revision,
                    stored_at: endpoint.last.as_ref().map(|last| last.at),
                    endpoint,
                    counted_at: None,
                };
            }
        }
        Ok(Some(target))
    }

    /// Decides what becomes of a message, and moves it to the dead letters if that is due.
    pub(super) async fn look(&self, target: &Target, limits: Limits, message: &Delivery) -> Next {
        let (earlier, order) = match self.history(target, message).await {
            Ok(history) => history,
            Err(error) => {
                tracing::error!(consumer = %self.queue.consumer, %error, "cannot read the earlier attempts at a push");
                return Next::Wait(AFTER_ERROR);
            }
        };
        let jitter = |span| self.bus.spread(span);
        let step = match order {
            Some(Order::Retry) => Step::Send,
            Some(Order::DeadLetter) => {
                let last = match earlier.map(|earlier| earlier.last_status) {
                    None => String::new(),
                    Some(None) => " without an answer".to_owned(),
                    Some(Some(status)) => format!(" with HTTP {status}"),
                };
                let reason = format!("moved here by hand after its push had failed{last}");
                return self.dead_letter(target, message, &reason).await;
            }
            None => self.endpoint(|endpoint| endpoint.decide(earlier.as_ref(), limits, self.now(), &jitter)),
        };
        match step {
            Step::Send => Next::Send(earlier),
            Step::Retry { turn, probe } => Next::Retry { earlier, turn, probe },
            Step::Wait(wait) => Next::Wait(self.rest(wait)),
            Step::DeadLetter => {
                let reason = rejection_reason(earlier.unwrap_or_default().status);
                self.dead_letter(target, message, &reason).await
            }
        }
    }

    /// A message's failures at the present endpoint, and an order that is not carried out yet.
    async fn history(
        &self,
        target: &Target,
        message: &Delivery,
    ) -> Result<(Option<Failures>, Option<Order>), StoreError> {
        if message.receive_count <= 1 {
            return Ok((None, None));
        }
        let waiting = Memo::failed_push(&self.queue.consumer, message.message_id);
        let order = Memo::push_order(&self.queue.consumer, message.message_id);
        let keys = [waiting.key(), order.key()].map(str::to_owned);
        let texts = self.bus.ports.memos.get(&keys).await?;
        let text = |index: usize| texts.get(index).and_then(Option::as_deref);
        let waiting = waiting
            .decode(text(0))
            .filter(|one| one.redelivery == message.redelivery);
        let Some(waiting) = waiting else {
            return Ok((None, None));
        };
        let order = order.decode(text(1)).filter(|placed| {
            let is_open = placed.order == Order::DeadLetter || Some(placed.at) > waiting.failures.began;
            is_open && placed.redelivery == message.redelivery
        });
        let earlier = (waiting.revision == target.push.revision).then_some(waiting.failures);
        Ok((earlier, order.map(|placed| placed.order)))
    }

    async fn dead_letter(&self, target: &Target, message: &Delivery, reason: &str) -> Next {
        let handle = slice::from_ref(&message.receipt_handle);
        match self.bus.ports.queues.reject(&self.queue, handle, reason).await {
            Ok(settled) if settled == [Settled::Done] => {
                self.forget(message).await;
                self.change(target, |endpoint| endpoint.gave_up(message.message_id))
                    .await;
                Next::Nothing
            }
            Ok(settled) => {
                let error = match settled.first() {
                    Some(Settled::NotArchived) => "it is not in the archive",
                    _ => "its visibility timeout is over",
                };
                tracing::warn!(consumer = %self.queue.consumer, message_id = %message.message_id, error, "cannot move a pushed message to the dead letters; trying again");
                Next::Wait(AFTER_ERROR)
            }
            Err(error) => {
                tracing::error!(consumer = %self.queue.consumer, %error, "cannot move a pushed message to the dead letters");
                Next::Wait(AFTER_ERROR)
            }
        }
    }

    async fn forget(&self, message: &Delivery) {
        let memo = Memo::failed_push(&self.queue.consumer, message.message_id);
        self.bus.end_push_memo(&memo).await;
    }

    /// Sends the message once. If it stays in the queue, the error says how long it must be hidden.
    /// An attempt that delivers is logged only with `logs_all`.
    pub(super) async fn attempt(
        &self,
        target: &Target,
        limits: Limits,
        message: &Delivery,
        earlier: Option<Failures>,
        logs_all: bool,
    ) -> Result<(), Duration> {
        let (consumer, began) = (&self.queue.consumer, self.now());
        let webhook = Webhook {
            message_id: message.message_id,
            body: message.body.clone(),
            redelivery: message.redelivery.clone(),
            trace: message.attributes.trace.clone(),
            story_epoch: message.attributes.story_epoch,
        };
        let reply = self
            .endpoints
            .post(
                target.request(&webhook, self.bus.ports.clock.wall_time()),
                target.timeout,
            )
            .await;
        let attempt = FinishedAttempt {
            message_id: message.message_id,
            began,
            ended: self.now(),
            reply,
        };
        let mut entry = logged(&attempt, &target.push.url);
        if entry.result != PushResult::Delivered || (logs_all && entry.answer.is_some()) {
            entry.story_id = About::of_message(&message.body, &message.attributes).story_id;
            entry.correlation_id = message.attributes.correlation_id.parse().ok();
        }
        entry.redelivery.clone_from(&message.redelivery);
        let noted = self.note(target, limits, &attempt, message.enqueued_at, earlier.as_ref());
        let Some(failures) = noted.await else {
            // It may also have failed at an earlier endpoint.
            let has_waited = message.receive_count > 1;
            join!(self.acknowledge(message), async {
                if logs_all {
                    self.log.log(&self.bus, &self.queue, &entry, has_waited).await;
                }
                if has_waited {
                    self.forget(message).await;
                }
            });
            return Ok(());
        };
        let wait = attempt.ended.until(failures.due.unwrap_or(attempt.ended));
        let waiting = WaitingMessage {
            failures,
            revision: target.push.revision,
            redelivery: message.redelivery.clone(),
            enqueued_at: Some(message.enqueued_at),
        };
        let memo = Memo::failed_push(consumer, message.message_id);
        join!(
            self.bus.put_push_memo(&memo, &waiting),
            self.log.log(&self.bus, &self.queue, &entry, true),
        );
        let is_present = locked(&self.known).revision == Some(target.push.revision);
        Err(if is_present {
            self.rest(wait)
        } else {
            Duration::ZERO
        })
    }

    async fn acknowledge(&self, message: &Delivery) {
        let handle = slice::from_ref(&message.receipt_handle);
        if let Err(error) = self.bus.ports.queues.acknowledge(&self.queue, handle).await {
            tracing::error!(consumer = %self.queue.consumer, %error, "cannot acknowledge a pushed message; it may be pushed again");
        }
    }

    async fn note(
        &self,
        target: &Target,
        limits: Limits,
        attempt: &FinishedAttempt,
        enqueued_at: Millis,
        earlier: Option<&Failures>,
    ) -> Option<Failures> {
        let note = |endpoint: &mut EndpointState| {
            let failures = endpoint.note(attempt, earlier, limits, &|span| self.bus.spread(span));
            endpoint.note_message(attempt, enqueued_at, failures.as_ref());
            if earlier.is_none() {
                let sent_at = attempt.began;
                endpoint.last_wait = Some(QueueWait { enqueued_at, sent_at });
            }
            failures
        };
        {
            let mut known = locked(&self.known);
            if known.revision == Some(target.push.revision)
                && earlier.is_none()
                && known.endpoint.is_routine(attempt)
                && known
                    .stored_at
                    .is_some_and(|at| at.until(attempt.ended) < RESOLUTION)
            {
                return note(&mut known.endpoint);
            }
        }
        self.change(target, note).await
    }

    /// Changes the endpoint's state and stores it. On AWS, other functions change it, too.
    async fn change<T>(&self, target: &Target, change: impl FnOnce(&mut EndpointState) -> T) -> T {
        let (consumer, revision) = (&self.queue.consumer, target.push.revision);
        let asked_at = self.now();
        let mut failed_at = self.storing.lock().await;
        let memo = Memo::push_endpoint(consumer, revision);
        let (stored, depth) = join!(memo.get(&*self.bus.ports.memos), self.crowded_depth());
        let (result, changed) = {
            let (mut known, now) = (locked(&self.known), self.now());
            // The reply of a former endpoint says nothing about the present one.
            if known.revision != Some(revision) {
                return change(&mut EndpointState::default());
            }
            known.stored_at = Some(now);
            let endpoint = &mut known.endpoint;
            if let Ok(Some(stored)) = stored {
                endpoint.refresh(stored);
            }
            endpoint.waiting = endpoint.waiting.min(depth.unwrap_or(u32::MAX));
            let before = endpoint.status(now).state;
            let (result, after) = (change(endpoint), endpoint.status(now));
            if let Some(answer) = after.last_answer.filter(|_| after.state != before) {
                tracing::info!(%consumer, state = %after.state, %answer, "the state of a push endpoint changed");
            }
            (result, endpoint.clone())
        };
        // The pushes that have waited behind a write that failed do not try one after the other.
        if failed_at.is_none_or(|at| at < asked_at) {
            let is_written = self.bus.put_push_memo_unless_slow(&memo, &changed).await;
            *failed_at = (!is_written).then(|| self.now());
        }
        result
    }

    /// The depth of the queue, now and then, while many stories are said to wait.
    async fn crowded_depth(&self) -> Option<u32> {
        {
            let (mut known, now) = (locked(&self.known), self.now());
            if known.endpoint.waiting < CROWD || known.counted_at.is_some_and(|at| at.until(now) < RESOLUTION)
            {
                return None;
            }
            known.counted_at = Some(now);
        }
        self.bus
            .ports
            .queues
            .depth(&self.queue)
            .await
            .ok()?
            .try_into()
            .ok()
    }

    fn rest(&self, wait: Duration) -> Duration {
        self.endpoint(|endpoint| endpoint.rest(wait))
    }

    /// How long a retry is hidden whose turn it is not.
    pub(super) fn until_next_turn(&self) -> Duration {
        self.rest(EndpointState::until_next_turn(&|span| self.bus.spread(span)))
    }

    /// Hides messages for so long from now. Returns whether all were still ours. After a failure they
    /// return with their visibility timeout.
    pub(super) async fn hide(&self, handles: &[String], delay: Duration) -> bool {
        // SQS counts in seconds, and must not round a wait down to none.
        let delay = Duration::from_secs(delay.as_secs() + u64::from(delay.subsec_nanos() > 0));
        match self.bus.ports.queues.release(&self.queue, handles, delay).await {
            Ok(settled) => settled.iter().all(|one| *one == Settled::Done),
            Err(error) => {
                tracing::error!(consumer = %self.queue.consumer, %error, "cannot return messages to their queue");
                false
            }
        }
    }
}
