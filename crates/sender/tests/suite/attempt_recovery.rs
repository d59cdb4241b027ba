//! When the recovery of a transport fails or is slow, targets that need no recovery go on.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;
use storybus_sender::answer::Answer;
use storybus_sender::message::{Message, Target};
use storybus_sender::transport::{Attempt, AttemptRecovery, Outgoing, Transport};

use crate::relay::Running;
use crate::support::clock::HandClock;
use crate::support::recorder::Told;
use crate::support::{Db, Partner, Recorder, SOON, message, on_both};

#[derive(Default)]
struct Tables {
    lost: Vec<i64>,
    /// How many calls succeed before the outage. `None`: all.
    calls_left: Option<usize>,
    failures: usize,
    /// The time that each message takes, and the clock on which it passes.
    delay: Option<(Duration, HandClock)>,
    calls: Vec<usize>,
}

#[derive(Clone)]
struct Recovering {
    partner: Arc<Partner>,
    tables: Arc<Mutex<Tables>>,
}

impl Recovering {
    fn call<T>(&self, work: impl FnOnce(&mut Vec<i64>) -> T) -> Result<T, Box<dyn Error + Send + Sync>> {
        let mut tables = self.tables.lock().expect("no panic");
        if tables.calls_left == Some(0) {
            tables.failures += 1;
            return Err("too many connections".into());
        }
        tables.calls_left = tables.calls_left.map(|left| left - 1);
        Ok(work(&mut tables.lost))
    }
}

#[async_trait]
impl AttemptRecovery for Recovering {
    async fn find_messages(&self) -> Result<Vec<i64>, Box<dyn Error + Send + Sync>> {
        self.call(|lost| lost.clone())
    }

    async fn recover(&self, ids: &[i64]) -> Result<(), Box<dyn Error + Send + Sync>> {
        {
            let mut tables = self.tables.lock().expect("no panic");
            tables.calls.push(ids.len());
            if let Some((each, clock)) = &tables.delay {
                clock.advance(*each * u32::try_from(ids.len())?);
            }
        }
        self.call(|lost| lost.retain(|id| !ids.contains(id)))
    }
}

#[async_trait]
impl Transport for Recovering {
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        assert!(self.tables.lock().expect("no panic").lost.is_empty());
        self.partner.attempt(message, how).await
    }

    fn memory(&self) -> Duration {
        self.partner.memory()
    }

    fn attempt_recovery(&self) -> Option<Arc<dyn AttemptRecovery>> {
        Some(Arc::new(self.clone()))
    }
}

/// A target with one pending message, whose recovery takes at least four calls.
async fn recovering(db: &Db, name: &str, calls_left: Option<usize>) -> (Target, Arc<Recovering>) {
    let target = Target::new(name).expect("a target");
    let invoice = Message {
        target: target.clone(),
        ..message("invoice")
    };
    db.enqueue(&invoice).await;
    let tables = Tables {
        lost: (0..250).collect(),
        calls_left,
        ..Tables::default()
    };
    let transport = Recovering {
        partner: Partner::new(),
        tables: Arc::new(Mutex::new(tables)),
    };
    (target, Arc::new(transport))
}

fn is_troubled(told: &[Told]) -> bool {
    told.iter()
        .any(|it| matches!(it, Told::Troubled(text) if text.contains("too many connections")))
}

on_both! {
    async fn other_targets_go_on_whichever_call_fails(db) {
        let mut runner = TestRunner::deterministic();
        for case in 0..12 {
            let settings = (proptest::option::weighted(0.8, 0..4_usize), 1..5_usize, 8..30_usize, proptest::bool::ANY);
            let (calls_left, concurrency, count, ends_when_empty) = settings.new_tree(&mut runner).expect("settings").current();
            let (target, edi) = recovering(&db, &format!("edi{case}"), calls_left).await;
            let stories = Vec::from_iter((0..count).map(|n| message(&format!("{case}-{n}"))));
            db.outbox.enqueue_together(&stories).await.expect("enqueued");
            let (bus, recorder) = (Partner::new(), Recorder::new());
            let relay = db.relay(&bus, &recorder).transport(target, edi.clone()).concurrency(concurrency);
            let relay = Running::start(if ends_when_empty { relay.until_empty() } else { relay });
            // The clock stands still, so these messages wait for no pause.
            recorder.ended(count).await;
            if calls_left.is_some() {
                recorder.until(is_troubled).await;
                assert!(edi.partner.got().is_empty());
                let mut tables = edi.tables.lock().expect("no panic");
                assert_eq!(tables.failures, 1);
                tables.calls_left = None;
            }
            db.while_time_passes(recorder.ended(count + 1)).await;
            db.while_time_passes(relay.stop()).await;
            assert_eq!((bus.got().len(), edi.partner.got().len()), (count, 1));
            assert_eq!(is_troubled(&recorder.told()), calls_left.is_some());
        }
    }

    async fn a_part_fits_into_the_leases_of_its_step_at_any_distance(db) {
        for (case, (millis, count)) in [(2, 250), (900, 20), (4_000, 5)].into_iter().enumerate() {
            let (target, edi) = recovering(&db, &format!("edi{case}"), None).await;
            let each = Duration::from_millis(millis);
            edi.tables.lock().expect("no panic").lost.truncate(count);
            edi.tables.lock().expect("no panic").delay = Some((each, db.clock.clone()));
            let recorder = Recorder::new();
            let relay = Running::start(db.relay(&Partner::new(), &recorder).transport(target, edi.clone()));
            db.while_time_passes(recorder.ended(1)).await;
            db.while_time_passes(relay.stop()).await;
            let calls = edi.tables.lock().expect("no panic").calls.clone();
            let largest = u32::try_from(calls.iter().copied().max().expect("a call")).expect("a few");
            assert!(each * largest <= Duration::from_secs(4), "{millis} ms: {calls:?}");
            // A near database needs few steps.
            assert!(millis > 2 || calls.len() < 10, "{millis} ms: {calls:?}");
        }
    }

    async fn a_run_that_must_end_reports_a_lasting_failure(db) {
        let (target, edi) = recovering(&db, "edi", Some(0)).await;
        let relay = db.relay(&Partner::new(), &Recorder::new()).transport(target, edi.clone()).until_empty();
        let run = tokio::time::timeout(SOON, relay.run(std::future::pending()));
        let ended = db.while_time_passes_by(Duration::from_millis(50), run).await.expect("it ends");
        assert!(ended.expect_err("it fails").to_string().contains("too many connections"));
        assert!(edi.partner.got().is_empty());
    }
}
