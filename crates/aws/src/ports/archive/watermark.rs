//! Finds the *watermark*: the time before which every published message is in the archive.
//!
//! A message waits in the archive's queue before the function `archive` stores it: usually for
//! milliseconds, but for an hour if that function is down. Its sort key has the time at which it
//! entered the queue, so a reader that had already passed that time would never see it. Readers
//! therefore stop at the watermark, and wait there.
//!
//! SQS cannot list the messages in a queue, so the watermark is derived from counts and metrics:
//!
//! - *If the queue is empty* (nothing visible, in flight or delayed), everything that entered it is
//!   archived, unless it failed until SQS moved it to the dead-letter queue. The developer guide
//!   says that the counts of a FIFO queue are exact
//!   (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-resources-required-process-messages.html>),
//!   but the API reference says that they can lag by a minute. So the watermark stays
//!   [`archive_settle`](crate::Config::archive_settle) behind the present, which also covers clock
//!   skew.
//! - *If the queue is not empty*, the watermark advances minute by minute, using CloudWatch's
//!   `ApproximateAgeOfOldestMessage`. That metric ignores messages that were received three times
//!   (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-available-cloudwatch-metrics.html>),
//!   so an hour of failures could look healthy. But a third receive comes two visibility timeouts
//!   after the first, so the metric is reliable for messages younger than that. A data point is
//!   therefore used only if the watermark is already that recent, which leaves no unchecked gap.
//! - *Otherwise* the watermark stays where it is. It never goes back. It is stored in the table, so
//!   that every process can continue from it.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::ReturnValuesOnConditionCheckFailure;
use aws_sdk_sqs::types::QueueAttributeName;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Clock, StoreError};
use tokio::sync::Mutex;

use crate::clients::Aws;
use crate::dynamodb::item::{Attributes as _, n, unreadable};
use crate::dynamodb::keys;
use crate::queue_metrics::QueueAge;
use crate::settling::SKEW;

/// The longest time for which the result of a check is reused. A job may ask several times a
/// second.
const CACHED: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// CloudWatch returns at most this many data points in one response. We ask for one a minute.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_GetMetricStatistics.html>
const MINUTES: u32 = 1_440;
/// The attribute that holds the stored watermark.
const UNTIL: &str = "until";

/// The watermark that follows from finding the queue empty at `looked_at`.
fn by_count(looked_at: Millis, settle: Duration) -> Millis {
    Millis(looked_at.minus(settle).0.saturating_add(1))
}

/// Advances the watermark `known` with CloudWatch's data points of the oldest message's age.
///
/// Each data point shows that the messages that entered the queue between `from` and `to` have left
/// it. It advances the watermark only if that range begins at or before the watermark.
fn by_age(known: Millis, ages: &mut [QueueAge], visibility: Duration, settle: Duration) -> Millis {
    // A message younger than this cannot have been received three times at any instant of the
    // measured minute, so the metric counts it.
    let margin = (visibility * 2).saturating_sub(MINUTE);
    ages.sort_by_key(|it| it.minute);
    // The watermark stays `settle` behind what the metric shows, but the next data point may join where the
    // last has ended. Otherwise one failed invocation would leave a gap.
    let mut checked = known;
    ages.iter().fold(known, |known, it| {
        let (from, left) = (it.minute.plus(MINUTE).minus(margin), it.minute.minus(it.age));
        if from < left && from <= checked {
            checked = checked.max(left.minus(SKEW.min(settle)));
            known.max(left.minus(settle))
        } else {
            known
        }
    })
}

#[derive(Default)]
struct Known {
    until: Option<Millis>,
    looked_at: Option<Millis>,
    kept: Option<Millis>,
}

impl Known {
    /// Whether the cached watermark can be used without asking AWS: it already reaches `wanted`, or
    /// it was checked a moment ago.
    fn answers(&self, wanted: Millis, now: Millis, settle: Duration) -> bool {
        self.until.is_some_and(|until| until >= wanted)
            || self
                .looked_at
                .is_some_and(|at| at.until(now) < CACHED.min(settle))
    }
}

/// The attributes of the archive's queue that the watermark needs.
struct Queue {
    empty: bool,
    visibility: Duration,
}

/// Computes the watermark, and caches it for this process.
pub(super) struct Watermark {
    aws: Aws,
    clock: Arc<dyn Clock>,
    known: Mutex<Known>,
}

impl Watermark {
    pub(super) fn new(aws: Aws, clock: Arc<dyn Clock>) -> Self {
        Self {
            aws,
            clock,
            known: Mutex::default(),
        }
    }

    /// Returns the watermark: everything published before it is in the archive. `None` if no
    /// watermark is known yet. If the cached watermark already reaches `wanted`, this makes no
    /// request.
    pub(super) async fn until(&self, wanted: Millis) -> Result<Option<Millis>, StoreError> {
        let mut known = self.known.lock().await;
        let now = self.clock.now(); // taken before the check, so later arrivals have later times
        let settle = self.aws.config.archive_settle;
        if !known.answers(wanted, now, settle) {
            let queue = self.queue().await?;
            if queue.empty {
                known.until = known.until.max(Some(by_count(now, settle)));
            } else {
                known.kept = known.kept.max(self.kept().await?);
                known.until = known.until.max(known.kept);
                if let Some(until) = known.until {
                    let mut ages = self.ages(until, now).await;
                    known.until = Some(by_age(until, &mut ages, queue.visibility, settle));
                }
            }
            known.looked_at = Some(now);
            self.keep(&mut known).await;
        }
        Ok(known.until)
    }

    /// Returns the watermark without storing it, for a function that has no permission to write to
    /// the archive. If the queue is not empty, this is the value that the last sweep or replay
    /// stored.
    pub(super) async fn peek(&self) -> Result<Option<Millis>, StoreError> {
        let now = self.clock.now();
        match self.queue().await?.empty {
            true => Ok(Some(by_count(now, self.aws.config.archive_settle))),
            false => self.kept().await,
        }
    }

    async fn queue(&self) -> Result<Queue, StoreError> {
        let counts = [
            QueueAttributeName::ApproximateNumberOfMessages,
            QueueAttributeName::ApproximateNumberOfMessagesNotVisible,
            QueueAttributeName::ApproximateNumberOfMessagesDelayed,
        ];
        let mut names = counts.to_vec();
        names.push(QueueAttributeName::VisibilityTimeout);
        let url = self.aws.config.queue_url(&self.aws.config.archive_queue_name());
        let call = || async {
            let request = self.aws.sqs.get_queue_attributes().queue_url(&url);
            Ok(request.set_attribute_names(Some(names.clone())).send().await?)
        };
        let answer = self.aws.caller.read(call).await?;
        // A missing count is an error. Treating it as zero could make the queue look empty.
        let number = |name: &QueueAttributeName| {
            let reported = answer
                .attributes()
                .and_then(|all| all.get(name)?.parse::<u64>().ok());
            reported.ok_or_else(|| unreadable(format!("{name} of the archive's queue")))
        };
        let waiting = counts
            .iter()
            .try_fold(0, |sum, name| Ok::<_, StoreError>(sum + number(name)?))?;
        Ok(Queue {
            empty: waiting == 0,
            visibility: Duration::from_secs(number(&QueueAttributeName::VisibilityTimeout)?),
        })
    }

    /// Reads the watermark that this or another process has stored in the table.
    async fn kept(&self) -> Result<Option<Millis>, StoreError> {
        let table = &self.aws.config.archive_table;
        let call = || async {
            let request = self
                .aws
                .dynamodb
                .get_item()
                .table_name(table)
                .consistent_read(true);
            Ok(request.set_key(Some(keys::watermark())).send().await?)
        };
        let item = self.aws.caller.read(call).await?.item;
        Ok(item.and_then(|item| item.number(UNTIL)).map(Millis))
    }

    /// Stores the watermark, if it has advanced by at least a minute since the stored value. A
    /// failure is only logged: other processes then continue from an older value.
    async fn keep(&self, known: &mut Known) {
        let Some(until) = known
            .until
            .filter(|until| known.kept.is_none_or(|kept| kept.until(*until) >= MINUTE))
        else {
            return;
        };
        let mut item = keys::watermark();
        item.insert(UNTIL.to_owned(), n(until.0));
        let call = || async {
            let request = self
                .aws
                .dynamodb
                .put_item()
                .table_name(&self.aws.config.archive_table);
            let request = request
                .set_item(Some(item.clone()))
                .condition_expression("attribute_not_exists(pk) OR #until < :until")
                .expression_attribute_names("#until", UNTIL)
                .expression_attribute_values(":until", n(until.0))
                .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::None);
            match request.send().await {
                Err(error)
                    if error
                        .as_service_error()
                        .is_some_and(|e| e.is_conditional_check_failed_exception()) =>
                {
                    Ok(())
                }
                other => Ok(other.map(drop)?),
            }
        };
        match self.aws.caller.write(call).await {
            Ok(()) => known.kept = Some(until),
            Err(error) => tracing::warn!(%error, "how far the archive is whole was not kept"),
        }
    }

    /// Reads the ages of the queue's oldest message from CloudWatch, from `since` on. After a
    /// failure it returns none, so the watermark stays and the reader waits.
    async fn ages(&self, since: Millis, now: Millis) -> Vec<QueueAge> {
        let end = now.min(since.plus(MINUTE * MINUTES));
        if since.plus(MINUTE) > end {
            return Vec::new();
        }
        let queue = self.aws.config.archive_queue_name();
        self.aws
            .queue_ages(&queue, since, end)
            .await
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "the age of the archive's queue is not known");
                Vec::new()
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTLE: Duration = Duration::from_secs(10);
    const VISIBILITY: Duration = Duration::from_secs(180);
    /// The `margin` of `by_age` in milliseconds: two visibility timeouts, less one minute.
    const TOLD: i64 = 2 * 180_000 - 60_000;

    fn age(minute: i64, seconds: u64) -> QueueAge {
        QueueAge {
            minute: Millis(minute),
            age: Duration::from_secs(seconds),
        }
    }

    fn from(known: i64, ages: &[QueueAge]) -> i64 {
        by_age(Millis(known), &mut ages.to_vec(), VISIBILITY, SETTLE).0
    }

    #[test]
    fn an_empty_queue_tells_of_all_but_the_last_moments() {
        assert_eq!(by_count(Millis(100_000), SETTLE), Millis(90_001));
        assert_eq!(by_count(Millis(100_000), Duration::ZERO), Millis(100_001));
    }

    #[test]
    fn minutes_lead_on_from_what_is_known() {
        assert_eq!(from(1_000_000, &[age(1_060_000, 3)]), 1_060_000 - 13_000);
        let ages: Vec<QueueAge> = (0..30).rev().map(|n| age(1_020_000 + n * 60_000, 2)).collect();
        assert_eq!(
            from(1_000_000, &ages),
            1_020_000 + 29 * 60_000 - 12_000,
            "in whatever order they come"
        );
    }

    #[test]
    fn what_may_have_been_received_three_times_is_not_passed_over() {
        let minute = 5_000_000;
        let nearest = minute + 60_000 - TOLD;
        assert_eq!(from(nearest, &[age(minute, 0)]), minute - 10_000);
        assert_eq!(
            from(nearest - 1, &[age(minute, 0)]),
            nearest - 1,
            "an hour of failures, and an age that looks well"
        );
        let gap = [age(minute, 0), age(minute + TOLD + 60_000, 0)];
        assert_eq!(
            from(nearest, &gap),
            minute - 10_000,
            "minutes that were not measured"
        );
    }

    /// The watermark must keep advancing after one failed invocation, which leaves a message in a
    /// busy queue for one visibility timeout. The test uses the timeout from the template.
    #[test]
    fn it_goes_on_after_one_failed_call() {
        let template = include_str!("../../../../../template.yaml");
        let queue = template.split_once("\n  ArchiveQueue:").unwrap().1;
        let line = queue.split_once("VisibilityTimeout: ").unwrap().1.lines().next();
        let deployed: i64 = line.unwrap().parse().unwrap();
        let lag_after_an_hour = |visibility: i64, failed_at: i64| {
            let oldest_in = |minute: i64| {
                let is_waiting = failed_at < minute + 60 && minute <= failed_at + visibility;
                let seconds = if is_waiting {
                    (minute + 60 - failed_at).min(visibility)
                } else {
                    1
                };
                age(minute * 1000, seconds.unsigned_abs())
            };
            let mut ages: Vec<QueueAge> = (0..60).map(|n| oldest_in(n * 60)).collect();
            let visibility = Duration::from_secs(visibility.unsigned_abs());
            3600 - by_age(Millis(0), &mut ages, visibility, crate::ARCHIVE_SETTLE).0 / 1000
        };
        for failed_at in 600..660 {
            assert_eq!(
                lag_after_an_hour(deployed, failed_at),
                121,
                "failed at {failed_at}"
            );
        }
        assert!(lag_after_an_hour(180, 630) > 3000, "a short timeout leaves a gap");
    }

    #[test]
    fn an_old_message_holds_it_and_it_never_goes_back() {
        assert_eq!(from(1_000_000, &[age(1_060_000, 100)]), 1_000_000);
        assert_eq!(from(1_000_000, &[age(1_060_000, 100_000)]), 1_000_000);
        let short = by_age(
            Millis(1_000_000),
            &mut [age(1_060_000, 0)],
            Duration::from_secs(30),
            SETTLE,
        );
        assert_eq!(
            short,
            Millis(1_000_000),
            "a timeout so short that minutes tell nothing"
        );
    }

    #[test]
    fn what_is_known_is_not_asked_again() {
        let known = Known {
            until: Some(Millis(5_000)),
            looked_at: Some(Millis(65_000)),
            kept: None,
        };
        assert!(known.answers(Millis(5_000), Millis(900_000), SETTLE));
        assert!(known.answers(Millis(70_000), Millis(65_999), SETTLE));
        assert!(!known.answers(Millis(70_000), Millis(66_000), SETTLE));
        assert!(!known.answers(Millis(70_000), Millis(65_000), Duration::ZERO));
        assert!(!Known::default().answers(Millis(0), Millis(0), SETTLE));
    }

    /// The template's visibility timeout is as short as this allows, so that SQS still recognises a copy.
    #[test]
    fn one_failed_invocation_on_a_busy_queue_does_not_stop_it() {
        let (visibility, retry_takes) = (Duration::from_secs(270), 20);
        for entered in 600..660_i64 {
            let left = entered + 270 + retry_takes;
            let mut ages = Vec::from_iter((9..25_i64).map(|minute| {
                let (start, end) = (minute * 60, minute * 60 + 60);
                let age = if start < left { end.min(left) - entered } else { 0 };
                QueueAge {
                    minute: Millis(start * 1000),
                    age: Duration::from_secs(age.max(0).cast_unsigned()),
                }
            }));
            let until = by_age(Millis(480_000), &mut ages, visibility, MINUTE);
            assert_eq!(until, Millis(23 * 60_000), "{entered}");
        }
    }
}
