//! Reports what a relay does: to the log, the metrics, the health, the lines of `--json`, the spool and the table.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use storybus_host::logging::NonBlockingWriter;
use storybus_sender::answer::Answer;
use storybus_sender::outbox::{MAY_REPEAT, Outbox, OutboxError, State, cause};
use storybus_sender::ports::{Clock, SystemClock};
use storybus_sender::relay::{Attempted, Ended, Observer, ResendEvent, StepTaken, TargetChange};
use storybus_sender::stories::saves::is_message_of_save;
use tokio::sync::mpsc;

use super::events;
use super::health::Health;
use super::metrics::Metrics;
use super::spool::EndedKeys;

/// How often an outbox that keeps failing is logged.
const AGAIN: Duration = Duration::from_secs(60);

pub(super) struct RelayObserver {
    lines: Option<NonBlockingWriter>,
    outbox: Outbox,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    clock: SystemClock,
    logged_at: Mutex<Option<Duration>>,
    pub(super) spools: EndedKeys,
    pub(super) table: Option<mpsc::Sender<(String, String)>>,
}

impl RelayObserver {
    pub(super) fn new(
        lines: Option<NonBlockingWriter>,
        outbox: Outbox,
        metrics: Arc<Metrics>,
        health: Arc<Health>,
        clock: SystemClock,
    ) -> Self {
        Self {
            lines,
            outbox,
            metrics,
            health,
            clock,
            logged_at: Mutex::new(None),
            spools: EndedKeys::default(),
            table: None,
        }
    }
}

impl Observer for RelayObserver {
    fn attempted(&self, attempt: &Attempted<'_>) {
        if let Some(lines) = &self.lines {
            lines.line(format!("{}\n", events::line(attempt)).as_bytes());
        }
        self.metrics.attempted(attempt);
        let answer = attempt.answer;
        let (target, rule) = (attempt.target, answer.rule.as_deref());
        tracing::debug!(
            target_name = target,
            key = attempt.key,
            attempt = attempt.attempt,
            status = answer.status,
            outcome = answer.outcome.as_str(),
            rule,
            delay_ms = attempt.delay.map(events::milliseconds),
            "attempted"
        );
    }

    fn target_changed(&self, target: &str, change: &TargetChange) {
        match change {
            TargetChange::Unreachable(outage) => {
                let text = match outage.is_held {
                    true => {
                        "the bus is held after a restore; its messages wait until an operator runs `storybus restores resume`"
                    }
                    false => {
                        "nothing gets through to this target; its messages are kept, and tried again until it works"
                    }
                };
                tracing::warn!(
                    target_name = target,
                    since = outage.since.to_rfc3339(),
                    detail = outage.detail,
                    "{text}"
                );
            }
            TargetChange::Reachable(after) => tracing::info!(
                target_name = target,
                seconds = after.as_secs(),
                "the target can be reached again"
            ),
            TargetChange::RefusesSender { key, answer } if answer.is_ambiguous() => tracing::error!(
                target_name = target,
                key,
                status = answer.status,
                rule = answer.rule.as_deref(),
                detail = answer.detail.as_deref(),
                "the partner refuses this sender, or only this message; it is tried again after a pause"
            ),
            TargetChange::RefusesSender { answer, .. } => tracing::error!(
                target_name = target,
                status = answer.status,
                rule = answer.rule.as_deref(),
                detail = answer.detail.as_deref(),
                "the partner refuses this sender; nothing is refused for it, and one message is tried after each pause"
            ),
            TargetChange::AcceptsSender => {
                tracing::info!(target_name = target, "the partner takes messages again")
            }
            _ => {}
        }
    }

    fn probed(&self, target: &str, failure: Option<&Answer>) {
        tracing::debug!(target_name = target, succeeded = failure.is_none(), "probed");
    }

    fn database_changed(&self, messages: u64) {
        tracing::warn!(
            messages,
            "the database has failed over, or was restored or moved: unfinished messages may have arrived"
        );
    }

    fn resend(&self, target: &str, event: &ResendEvent<'_>) {
        match *event {
            ResendEvent::Begun => tracing::warn!(
                target_name = target,
                "the bus was restored from a backup: resending the messages that it has lost; new messages wait"
            ),
            ResendEvent::Skipped { key, reason } => tracing::error!(
                target_name = target,
                key,
                reason,
                "cannot resend this message to the restored bus; correct the cause, and run `storybus outbox resend --delivered-since`"
            ),
            ResendEvent::LeftOut { messages } => tracing::error!(
                target_name = target,
                messages,
                "the restored bus may lack these earlier messages, which were not resent: the outbox has served another workspace \
                 or bus since, or they were confirmed by hand, or are too old. `storybus outbox resend --delivered-since` also \
                 sends those of the other workspace, so check them first with `storybus outbox list`"
            ),
            ResendEvent::Interrupted { reason } => tracing::warn!(
                target_name = target,
                reason,
                "the resend to the restored bus has stopped; it continues later, and new messages wait"
            ),
            ResendEvent::Finished { messages, not_resent } => {
                tracing::info!(
                    target_name = target,
                    messages,
                    not_resent,
                    "the resend has finished"
                );
            }
            _ => {}
        }
    }

    fn clock_set_back(&self, messages: u64) {
        tracing::warn!(
            messages,
            "the database's clock was ahead: corrected the times of unfinished messages"
        );
    }

    fn ended(&self, message: &Ended<'_>) {
        if is_message_of_save(message.key) {
            self.outbox.wake_saves();
            // The save reports its failure, unless the relay cures it.
            if message.state != State::Delivered {
                return;
            }
        }
        self.metrics.ended(message);
        let (target, key) = (message.target, message.key);
        let (rule, detail) = (message.rule, message.detail);
        match message.state {
            State::Delivered => tracing::debug!(target_name = target, key, "delivered"),
            State::Refused => tracing::warn!(target_name = target, key, rule, detail, "refused"),
            State::Parked => {
                let doubt = detail.filter(|_| rule == Some(MAY_REPEAT));
                tracing::warn!(
                    target_name = target,
                    key,
                    cause = doubt.and_then(cause::from_detail).or(rule),
                    rule,
                    detail,
                    attempts = message.attempts,
                    "parked"
                );
            }
            State::Pending => {}
        }
        self.spools.send(target, key);
        if let Some(table) = &self.table {
            // If the channel is full, the table's next sweep finds the message.
            drop(table.try_send((target.to_owned(), key.to_owned())));
        }
    }

    fn taken_over(&self, target: &str, key: &str) {
        self.metrics.taken_over();
        tracing::warn!(
            target_name = target,
            key,
            "another relay has taken this message over: the lease was over before the attempt was written down"
        );
    }

    fn paused(&self, target: &str, pause: Duration) {
        tracing::debug!(target_name = target, seconds = pause.as_secs(), "paused");
    }

    fn stepped(&self, step: &StepTaken) {
        self.metrics.stepped(step);
        if self.health.stepped() {
            tracing::info!("the outbox works again");
            *self.logged_at.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    fn troubled(&self, error: &OutboxError) {
        let text = error.to_string();
        self.metrics.troubled();
        let first = self.health.troubled(&text);
        let now = self.clock.elapsed();
        let logs = {
            let mut logged_at = self.logged_at.lock().unwrap_or_else(PoisonError::into_inner);
            let logs = first || logged_at.is_none_or(|at| now.saturating_sub(at) >= AGAIN);
            if logs {
                *logged_at = Some(now);
            }
            logs
        };
        if logs {
            tracing::error!(error = text, "the outbox fails; trying again until it works");
        }
    }
}
