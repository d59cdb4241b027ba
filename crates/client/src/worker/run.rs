//! Receives, handlers and settlements side by side, in one task.
//!
//! Each receive takes one message, and only for a free handler: a message that waited in a batch would
//! use up its receives through the crashes of others. To make up for that, a message is acknowledged
//! while the next one is received.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use storybus_protocol::time::Millis;

use super::health::WorkerVitals;
use super::held::{HeldMessage, Settlement};
use super::schedule::{WorkerSchedule, WorkerStep};
use super::settings::WorkerSettings;
use crate::consumer::{Consumer, Message};
use crate::error::Error;
use crate::http::{seconds, within};
use crate::ports::Clock;

/// How often the loop looks whether something is due.
const TICK: Duration = Duration::from_secs(1);
/// While every message fails, the loop asks this often and does not wait at the queue. So the waiting
/// receive of another process goes first.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LONG_POLL: Duration = Duration::from_secs(20);
const MOST_RETURNS: usize = 4;
/// How long the last settlements may take.
const LAST_CALLS: Duration = Duration::from_secs(10);

pub(super) struct HandlerFailure {
    /// The error's type, which holds no secret.
    pub(super) kind: &'static str,
    pub(super) text: String,
}

/// A call of the handler that has ended.
struct Handled {
    held: HeldMessage,
    result: Result<(), HandlerFailure>,
    /// Whether the handler has settled the message itself.
    is_settled: bool,
}

fn now(clock: &dyn Clock) -> Millis {
    Millis(0).plus(clock.elapsed())
}

pub(super) async fn run<F: Future<Output = Result<(), HandlerFailure>>>(
    consumer: &Consumer,
    settings: WorkerSettings,
    vitals: &Arc<WorkerVitals>,
    handler: impl Fn(Message) -> F,
    stop: impl Future,
) -> Result<(), Error> {
    let clock = consumer.clock();
    let consumer = consumer.clone().max(1).visibility(settings.visibility);
    let mut stop = pin!(stop.map(drop));
    let mut schedule = WorkerSchedule::default();
    let mut receiving = FuturesUnordered::new();
    let mut running = FuturesUnordered::new();
    // The settlements of handlers that have just ended, and those of kept messages.
    let mut settling = FuturesUnordered::new();
    let mut returning = FuturesUnordered::new();
    // The result of `run`, from the moment at which the loop begins to stop.
    let mut end = None;
    let result = loop {
        let time = now(clock);
        if end.is_some() {
            receiving.clear();
            schedule.stop();
        }
        loop {
            match schedule.next_step(running.len(), settling.len(), settings, time) {
                WorkerStep::Handle(held) => {
                    running.push(handle(
                        handler(held.message.clone()),
                        *held,
                        settings,
                        vitals,
                        clock,
                    ));
                }
                WorkerStep::Receive { may_wait } => {
                    receiving
                        .push(receive(&consumer, may_wait, vitals).map(move |received| (time, received)));
                }
                WorkerStep::Wait => break,
            }
        }
        while returning.len() < MOST_RETURNS
            && let Some(settlement) = schedule.next_return(time)
        {
            returning.push(settlement.send(&consumer));
        }
        vitals.readings().in_progress = running.len();
        if running.is_empty()
            && let Some(result) = end.take()
        {
            break result;
        }
        tokio::select! {
            biased;
            () = &mut stop, if end.is_none() => end = Some(Ok(())),
            Some((postponed, took)) = settling.next() => schedule.settled(postponed, took, now(clock)),
            Some(_) = returning.next() => {}
            Some(handled) = running.next() => {
                let settlement = note(handled, &mut schedule, settings, vitals, now(clock));
                settling.extend(settlement.map(|settlement| settle(settlement, &consumer)));
            }
            Some((began, received)) = receiving.next() => match received {
                Ok(message) => {
                    // One at a time, so that the pause begins before more have used their last receive.
                    if message.is_none() && running.is_empty() {
                        let release = schedule.next_release(now(clock));
                        settling.extend(release.map(|release| settle(release, &consumer)));
                    }
                    schedule.received(message, began, settings, now(clock));
                }
                Err(error) => {
                    tracing::error!("the consumer ends: {error}");
                    vitals.readings().ended_by = Some(error.to_string());
                    end = Some(Err(error));
                }
            },
            () = clock.sleep(TICK), if receiving.is_empty() || schedule.has_timers() => {}
        }
    };
    let last_calls = async {
        while let Some((postponed, took)) = settling.next().await {
            schedule.settled(postponed, took, now(clock));
        }
        for settlement in schedule.into_settlements(now(clock)) {
            returning.push(settlement.send(&consumer));
            if returning.len() >= MOST_RETURNS {
                returning.next().await;
            }
        }
        returning.count().await;
    };
    within(clock, LAST_CALLS, last_calls).await;
    result
}

/// Also returns how long it took.
async fn settle(settlement: Settlement, consumer: &Consumer) -> (Option<String>, Duration) {
    let began = now(consumer.clock());
    (
        settlement.send(consumer).await,
        began.until(now(consumer.clock())),
    )
}

/// One message, if one comes. Fails only if trying again is of no use.
async fn receive(
    consumer: &Consumer,
    may_wait: bool,
    vitals: &Arc<WorkerVitals>,
) -> Result<Option<Message>, Error> {
    let (noted, notify) = (Arc::clone(vitals), consumer.0.on_retry.clone());
    let receiver = consumer
        .clone()
        .wait(if may_wait { LONG_POLL } else { Duration::ZERO })
        .patience(Duration::MAX)
        .on_retry(move |retry| {
            if noted
                .readings()
                .disconnected_by
                .replace(retry.reason.to_owned())
                .is_none()
            {
                tracing::warn!(error = retry.reason, "cannot receive; trying again");
            }
            notify.iter().for_each(|notify| notify(retry));
        });
    let mut received = receiver.receive().await?.pop();
    vitals.readings().disconnected_by = None;
    if let Some(message) = &mut received {
        // Settlements have the consumer's own patience.
        message.consumer = consumer.clone();
    } else if !may_wait {
        consumer.clock().sleep(POLL_INTERVAL).await;
    }
    Ok(received)
}

async fn handle(
    work: impl Future<Output = Result<(), HandlerFailure>>,
    mut held: HeldMessage,
    settings: WorkerSettings,
    vitals: &WorkerVitals,
    clock: &dyn Clock,
) -> Handled {
    held.spread(settings.visibility).await;
    let limit = settings.handler_timeout;
    let warning = limit.map_or(settings.visibility, |limit| limit / 2);
    let mut is_slow = false;
    let too_late = async {
        clock.sleep(warning).await;
        tracing::warn!(
            message_id = held.id,
            "a handler has run for {}, and holds up its story",
            seconds(warning)
        );
        is_slow = true;
        vitals.readings().slow_handlers += 1;
        let Some(limit) = limit else {
            return std::future::pending().await;
        };
        clock.sleep(limit - warning).await;
        format!("it did not end within {}", seconds(limit))
    };
    let failure = |kind, text| Err(HandlerFailure { kind, text });
    let result = tokio::select! {
        biased;
        ended = AssertUnwindSafe(work).catch_unwind() => ended.unwrap_or_else(|_| failure("a panic", "it panicked".to_owned())),
        text = too_late => failure("a timeout", text),
    };
    if is_slow {
        let mut readings = vitals.readings();
        readings.slow_handlers = readings.slow_handlers.saturating_sub(1);
    }
    let is_settled = *held.message.is_settled.lock().await;
    Handled {
        held,
        result,
        is_settled,
    }
}

fn note(
    handled: Handled,
    schedule: &mut WorkerSchedule,
    settings: WorkerSettings,
    vitals: &WorkerVitals,
    now: Millis,
) -> Option<Settlement> {
    schedule.handler_ended(&handled.held);
    let Err(HandlerFailure { kind, text }) = handled.result else {
        schedule.succeeded();
        if vitals.readings().paused_by.take().is_some() {
            tracing::info!("the handler works again");
        }
        return (!handled.is_settled).then_some(Settlement::Ack(handled.held));
    };
    tracing::warn!(message_id = handled.held.id, error = text, "the handler failed");
    if handled.is_settled {
        return None;
    }
    let reason = if settings.send_error_text {
        format!("the handler failed: {kind:.200}: {text:.700}")
    } else {
        format!("the handler failed: {kind:.900}")
    };
    let settlement = schedule.failed(handled.held, reason, settings, now);
    if schedule.is_paused() && vitals.readings().paused_by.replace(text).is_none() {
        tracing::error!(
            "every message fails, so the consumer keeps them from the dead letters until one succeeds"
        );
    }
    settlement
}
