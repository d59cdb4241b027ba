//! The output of `storybus send` while it sends: lines of JSON, a progress bar on a terminal, or a word about each pause.

use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use storybus_protocol::rule;
use storybus_sender::answer::{About, Outcome, Retry};
use storybus_sender::outbox::OutboxError;
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::relay::{Attempted, Ended, Observer, ResendEvent, StepTaken};
use tokio::sync::Notify;

use super::printer::Printer;
use crate::sender::events;

/// Up to this many messages, each pause gets a line.
const FEW: usize = 20;

/// Who watches.
pub(super) struct Watch {
    json: bool,
    printer: Printer,
    answered: AtomicBool,
    expected: AtomicUsize,
    troubled: AtomicBool,
    /// Why the partner refuses this sender, since it took something last.
    sender_refused: Mutex<Option<String>>,
    /// With what words it asks to wait, since it took something last.
    put_off: Mutex<Option<String>>,
    /// A restored bus is held, or has asked for its lost messages first.
    met_restore: Notify,
}

impl Watch {
    pub(super) fn new(json: bool, printer: Printer) -> Self {
        Self {
            json,
            printer,
            answered: AtomicBool::new(false),
            expected: AtomicUsize::new(0),
            troubled: AtomicBool::new(false),
            sender_refused: Mutex::new(None),
            put_off: Mutex::new(None),
            met_restore: Notify::new(),
        }
    }

    /// Why the partner refuses this sender itself, if that was its last word.
    pub(super) fn sender_refused(&self) -> Option<String> {
        self.refusal().clone()
    }

    /// With what words the partner asks to wait, if those were its last.
    pub(super) fn put_off(&self) -> Option<String> {
        self.put_off
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Ends when a restored bus still takes no new messages after this time.
    pub(super) async fn restore_outlasts(&self, patience: Duration) {
        self.met_restore.notified().await;
        SystemClock.sleep(patience).await;
        self.met_restore.notified().await;
    }

    fn refusal(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.sender_refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Of so many messages in all, `now` are going to be sent.
    pub(super) fn expect(&self, total: usize, now: usize) {
        self.expected.store(total, Ordering::Relaxed);
        if total > FEW {
            self.printer.progress(total.saturating_sub(now), total);
        }
    }

    /// Nothing is being sent for now.
    pub(super) fn rest(&self) {
        self.printer.rest();
    }

    /// Whether anything has answered since it was asked last.
    pub(super) fn has_answered(&self) -> bool {
        self.answered.swap(false, Ordering::Relaxed)
    }
}

impl Observer for Watch {
    fn attempted(&self, attempt: &Attempted<'_>) {
        if attempt.answer.status.is_some() {
            self.answered.store(true, Ordering::Relaxed);
        }
        let answer = attempt.answer;
        if matches!(answer.rule.as_deref(), Some(rule::BUS_HELD | rule::BUS_RESTORED)) {
            self.met_restore.notify_waiters();
        }
        let asks = answer.about == About::Moment && matches!(answer.status, Some(429 | 503));
        *self.put_off.lock().unwrap_or_else(PoisonError::into_inner) = asks.then(|| said(attempt));
        match (answer.about, answer.outcome, answer.retry) {
            (_, outcome, _) if outcome.is_yes() => *self.refusal() = None,
            (About::Message, Outcome::Refused, _) => *self.refusal() = None,
            (About::Sender, _, Retry::No | Retry::NewToken) => *self.refusal() = Some(said(attempt)),
            _ => {}
        }
        if self.json {
            self.printer.result(format!("{}\n", events::line(attempt)));
            return;
        }
        let few = self.expected.load(Ordering::Relaxed) <= FEW;
        if let (true, Some(delay)) = (few && !answer.outcome.is_yes(), attempt.delay) {
            let (key, seconds) = (attempt.key, delay.as_secs_f64());
            self.printer
                .note(&format!("{key}: {}; again in {seconds:.1} s", said(attempt)));
        }
    }

    fn ended(&self, _: &Ended<'_>) {
        self.printer.done();
    }

    fn resend(&self, _: &str, event: &ResendEvent<'_>) {
        self.printer.note(&match *event {
            ResendEvent::Begun => {
                "the bus was restored from a backup: first resending the messages that it has lost".to_owned()
            }
            ResendEvent::Skipped { key, reason } => format!(
                "{key}: the restored bus does not get this earlier message: {reason}\n  \
                 to do: correct the cause, and run storybus outbox resend --delivered-since"
            ),
            ResendEvent::LeftOut { messages } => format!(
                "the restored bus may lack {}: this outbox has served another workspace or bus since, or they were confirmed \
                 by hand, or are too old\n  \
                 to do: storybus outbox resend --delivered-since also sends those of the other workspace, so check them first \
                 with storybus outbox list. Give each producer its own --outbox",
                crate::output::count(messages, "earlier message", "earlier messages")
            ),
            ResendEvent::Interrupted { reason } => format!(
                "the resend to the restored bus has stopped, and new messages wait: {reason}\n  \
                 --no-resend lets them overtake the lost ones"
            ),
            _ => return,
        });
    }

    fn troubled(&self, error: &OutboxError) {
        if !self.troubled.swap(true, Ordering::Relaxed) {
            self.printer
                .note(&format!("{error}; trying again for half a minute"));
        }
    }

    fn stepped(&self, _: &StepTaken) {
        self.troubled.store(false, Ordering::Relaxed);
    }
}

/// An answer in few words.
fn said(attempt: &Attempted<'_>) -> String {
    let answer = attempt.answer;
    let parts = [
        answer.status.map(|status| status.to_string()),
        answer.rule.clone(),
        answer.detail.clone(),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        answer.outcome.as_str().to_owned()
    } else {
        parts.join(" ")
    }
}
