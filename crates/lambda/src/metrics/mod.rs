//! Writes metrics as log lines in CloudWatch's embedded metric format. CloudWatch extracts them
//! from the log, so a function makes no API call for them.
//!
//! Each invocation writes one line, which is also its access log: it has the route, the status, the
//! id of the rule that refused the request, and the request's ids. A batch publish writes a further
//! line for each distinct result of its messages.
//!
//! CloudWatch charges for each combination of dimension values, so there are few dimensions, and
//! each has a bounded set of values. The deployment is combined with the function, with route and
//! status, and with the rule of a refusal. All rules of one JSON schema count as one value. Ids are
//! never dimensions.
//! <https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/CloudWatch_Embedded_Metric_Format_Specification.html>

mod line;
mod timed;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storybus_core::domain::record::Token;
use storybus_core::domain::time::Millis;

pub use line::{Directive, Property};
pub use timed::{TimedLedger, TimedTopic, timed};

use crate::logs::Lines;

/// The CloudWatch namespace of every metric.
pub const NAMESPACE: &str = "StoryBus";
/// This metric is also written with `Deployment` as its only dimension, so that one alarm watches
/// all functions.
const DAMAGED: &str = "MessagesDamaged";
/// This metric is also written with the dimension `Version`, so that the alarm of a gradual release
/// counts only the errors of the new version.
pub(crate) const INTERNAL_ERRORS: &str = "InternalErrors";
/// The embedded metric format allows at most 100 values of one metric in a log line.
const MOST_VALUES: usize = 100;

/// The CloudWatch unit of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A number of occurrences.
    Count,
    /// A duration in milliseconds.
    Milliseconds,
}

/// One metric, with the values that the current invocation has recorded.
#[derive(Debug, Clone, PartialEq)]
struct Metric {
    name: &'static str,
    unit: Unit,
    values: Vec<f64>,
}

/// The publish attempts of an invocation that have not published their message. A batch has
/// several at once.
#[derive(Default)]
struct UnpublishedAttempts {
    /// These have taken over the record of an earlier attempt.
    claimed: BTreeSet<Token>,
    /// SNS has refused a call of these. Those that remain at the end have failed for good.
    refused: BTreeSet<Token>,
}

/// Collects the metrics of an invocation, and writes them as one log line at its end.
pub struct Meter {
    deployment: String,
    function: &'static str,
    version: String,
    lines: Lines,
    metrics: Mutex<Vec<Metric>>,
    /// How many idempotency records this invocation has written or claimed, but not yet marked as
    /// published, removed or given back. A remainder is reported as `RecordsLeft`.
    held: AtomicUsize,
    unpublished: Mutex<UnpublishedAttempts>,
}

impl Meter {
    /// Creates a meter for the function's version `$LATEST`. It writes its log lines to `lines`.
    #[must_use]
    pub fn new(deployment: impl Into<String>, function: &'static str, lines: Lines) -> Arc<Self> {
        Self::of_version(deployment.into(), function, "$LATEST".to_owned(), lines)
    }

    /// Creates a meter for the given Lambda version of the function.
    pub(crate) fn of_version(
        deployment: String,
        function: &'static str,
        version: String,
        lines: Lines,
    ) -> Arc<Self> {
        Arc::new(Self {
            deployment,
            function,
            version,
            lines,
            metrics: Mutex::default(),
            held: AtomicUsize::new(0),
            unpublished: Mutex::default(),
        })
    }

    /// Notes that the invocation has written or claimed an idempotency record, or may have.
    fn hold(&self) {
        self.held.fetch_add(1, Ordering::Relaxed);
    }

    /// Notes that the invocation is no longer responsible for one record: the record is settled, or
    /// another publish attempt has taken it over.
    fn release(&self) {
        let one_less = |held: usize| held.checked_sub(1);
        let _ = self
            .held
            .try_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
    }

    /// Adds `number` to the counter `name`.
    pub fn count(&self, name: &'static str, number: usize) {
        #[expect(clippy::cast_precision_loss, reason = "counts of one invocation are small")]
        let number = number as f64;
        let mut metrics = self.metrics();
        match metrics.iter_mut().find(|m| m.name == name) {
            Some(metric) => metric.values.iter_mut().for_each(|value| *value += number),
            None => metrics.push(Metric {
                name,
                unit: Unit::Count,
                values: vec![number],
            }),
        }
    }

    /// Records one duration for the metric `name`. Values after the first 100 are dropped.
    pub fn time(&self, name: &'static str, millis: f64) {
        let mut metrics = self.metrics();
        match metrics.iter_mut().find(|m| m.name == name) {
            Some(metric) if metric.values.len() < MOST_VALUES => metric.values.push(millis),
            Some(_) => {}
            None => metrics.push(Metric {
                name,
                unit: Unit::Milliseconds,
                values: vec![millis],
            }),
        }
    }

    /// Writes the collected metrics as one log line, and resets the meter.
    pub fn finish(&self, now: Millis, directives: &[Directive], properties: &[Property<'_>]) {
        let unpublished = std::mem::take(&mut *self.unpublished());
        for (name, number) in [
            ("PublicationsRefused", unpublished.refused.len()),
            ("RecordsLeft", self.held.swap(0, Ordering::Relaxed)),
            (DAMAGED, crate::logs::take_damaged()),
        ] {
            if number > 0 {
                self.count(name, number);
            }
        }
        let metrics = std::mem::take(&mut *self.metrics());
        let line = line::write(self, now, &metrics, directives, properties);
        (self.lines)(&line);
    }

    fn unpublished(&self) -> MutexGuard<'_, UnpublishedAttempts> {
        self.unpublished.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn metrics(&self) -> MutexGuard<'_, Vec<Metric>> {
        self.metrics.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
