//! A clock that stands still, one that runs and skips, and numbers that come again.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use storybus_sender::ports::{Clock, Random, SystemClock};
use tokio::sync::{Semaphore, watch};

/// A clock of which the test is the master. Clones show the same time.
#[derive(Clone)]
pub(crate) struct HandClock {
    now: Arc<watch::Sender<Duration>>,
    pub(crate) sleeps: Arc<watch::Sender<Vec<Duration>>>,
    /// The time since the Unix epoch at which `now` was zero.
    origin: Duration,
}

impl Default for HandClock {
    fn default() -> Self {
        Self {
            now: Arc::new(watch::Sender::new(Duration::from_secs(1_000))),
            sleeps: Arc::default(),
            origin: Duration::from_secs(1_789_144_860),
        }
    }
}

impl HandClock {
    pub(crate) fn at(since_epoch: Duration) -> Self {
        Self {
            now: Arc::default(),
            sleeps: Arc::default(),
            origin: since_epoch,
        }
    }

    pub(crate) fn advance(&self, by: Duration) {
        self.now.send_modify(|now| *now += by);
    }

    /// Comes back when so many sleeps have begun.
    pub(crate) async fn has_slept(&self, count: usize) {
        let mut sleeps = self.sleeps.subscribe();
        tokio::time::timeout(super::SOON, sleeps.wait_for(|sleeps| sleeps.len() >= count))
            .await
            .expect("somebody sleeps")
            .expect("the clock lives");
    }
}

#[async_trait]
impl Clock for HandClock {
    fn elapsed(&self) -> Duration {
        *self.now.borrow()
    }

    fn since_epoch(&self) -> Duration {
        self.origin + self.elapsed()
    }

    async fn sleep(&self, span: Duration) {
        let until = self.elapsed() + span;
        self.sleeps.send_modify(|sleeps| sleeps.push(span));
        // The sender lives as long as this clock does.
        let _ = self.now.subscribe().wait_for(|now| *now >= until).await;
    }
}

/// The machine's clock, which the test can put forward.
#[derive(Default)]
pub(crate) struct SkippingClock {
    skipped: Mutex<Duration>,
    wakeups: Option<Arc<Semaphore>>,
}

impl SkippingClock {
    /// Each permit ends one sleep, and time ends none.
    pub(crate) fn woken_by(wakeups: Arc<Semaphore>) -> Self {
        Self {
            skipped: Mutex::default(),
            wakeups: Some(wakeups),
        }
    }

    pub(crate) fn skip(&self, span: Duration) {
        *self.skipped.lock().expect("no panic") += span;
    }
}

#[async_trait]
impl Clock for SkippingClock {
    fn elapsed(&self) -> Duration {
        SystemClock.elapsed() + *self.skipped.lock().expect("no panic")
    }

    fn since_epoch(&self) -> Duration {
        SystemClock.since_epoch() + *self.skipped.lock().expect("no panic")
    }

    async fn sleep(&self, span: Duration) {
        match &self.wakeups {
            Some(wakeups) => wakeups.acquire().await.expect("it is open").forget(),
            None => SystemClock.sleep(span).await,
        }
    }
}

/// Different for each, and the same in each run of one.
pub(crate) struct Seed(Mutex<u64>);

impl Seed {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(Mutex::new(NEXT.fetch_add(1, Ordering::Relaxed)))
    }
}

impl Random for Seed {
    fn fill(&self, bytes: &mut [u8]) {
        let mut state = self.0.lock().expect("no test panics in here");
        for byte in bytes {
            // SplitMix64: enough to spread pauses.
            *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
            let mut mixed = *state;
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
            // No pause is near zero: the database's clock runs by itself, and would end it before the test does.
            *byte = (mixed >> 32) as u8 | 0xC0;
        }
    }
}
