//! Time that passes only while the relay has nothing to do, and then at once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use storybus_sender::Outbox;
use storybus_sender::answer::Answer;
use storybus_sender::ports::{Clock, SystemClock};
use storybus_sender::relay::{Attempted, Observer};
use storybus_sender::transport::{
    Attempt, AttemptRecovery, Claimed, Delivery, Outgoing, Schedule, Transport,
};

/// How long an idle relay sleeps. Its only longer sleep with no request under way is the time limit of a step.
pub(super) const POLL: Duration = Duration::from_secs(50);

/// The clock of relay, database and gateway.
pub(super) struct IdleClock {
    now: Mutex<Duration>,
    requests_under_way: AtomicUsize,
    outbox: Outbox,
}

impl IdleClock {
    pub(super) fn new(outbox: Outbox) -> Arc<Self> {
        Arc::new(Self {
            now: Mutex::default(),
            requests_under_way: AtomicUsize::new(0),
            outbox,
        })
    }

    async fn standing_still<T>(&self, request: impl Future<Output = T>) -> T {
        self.requests_under_way.fetch_add(1, Ordering::SeqCst);
        let result = request.await;
        self.requests_under_way.fetch_sub(1, Ordering::SeqCst);
        result
    }
}

#[async_trait]
impl Clock for IdleClock {
    fn elapsed(&self) -> Duration {
        *self.now.lock().unwrap()
    }

    fn since_epoch(&self) -> Duration {
        SystemClock.since_epoch() + self.elapsed()
    }

    /// A request takes no time, so no time limit is ever reached, however busy the machine is.
    async fn sleep(&self, span: Duration) {
        if span.is_zero() {
            return;
        }
        if span > POLL || self.requests_under_way.load(Ordering::SeqCst) > 0 {
            return std::future::pending().await;
        }
        self.outbox.advance(span);
        *self.now.lock().unwrap() += span;
    }
}

/// An attempt ends with its verdict, for which the relay may ask its database. A slow answer of that must take no time.
impl Observer for IdleClock {
    fn attempted(&self, _: &Attempted<'_>) {
        assert!(self.requests_under_way.fetch_sub(1, Ordering::SeqCst) > 0);
    }
}

/// Stops the clock while a transport works. The clock must be the relay's observer.
pub(super) struct InstantTransport {
    pub(super) inner: Box<dyn Transport>,
    pub(super) clock: Arc<IdleClock>,
}

#[async_trait]
impl Transport for InstantTransport {
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        self.clock.standing_still(self.inner.attempt(message, how)).await
    }

    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        let delivery = self.clock.standing_still(self.inner.deliver(claimed, how)).await;
        if !matches!(delivery, Delivery::AwaitingOriginal { .. }) {
            self.clock.requests_under_way.fetch_add(1, Ordering::SeqCst);
        }
        delivery
    }

    async fn probe(&self) -> Result<(), Answer> {
        self.clock.standing_still(self.inner.probe()).await
    }

    fn attempt_recovery(&self) -> Option<Arc<dyn AttemptRecovery>> {
        self.inner.attempt_recovery()
    }

    fn schedule(&self) -> Option<Schedule> {
        self.inner.schedule()
    }

    fn attempt_timeout(&self) -> Option<Duration> {
        self.inner.attempt_timeout()
    }

    fn max_concurrency(&self) -> Option<usize> {
        self.inner.max_concurrency()
    }

    fn memory(&self) -> Duration {
        self.inner.memory()
    }

    fn longest_wait(&self) -> Option<Duration> {
        self.inner.longest_wait()
    }

    fn parks(&self, answer: &Answer) -> bool {
        self.inner.parks(answer)
    }

    fn holds_group(&self, answer: &Answer) -> bool {
        self.inner.holds_group(answer)
    }
}
