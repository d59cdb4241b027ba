//! The metrics that SQS reports only to CloudWatch: the age of a queue's oldest message, and its traffic.
//! <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-available-cloudwatch-metrics.html>

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_cloudwatch::types::{Datapoint, Dimension, Statistic};
use aws_smithy_types::DateTime;
use storybus_core::domain::flow::{FlowSlot, QueueFlow};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;

use crate::Aws;

/// One data point of `ApproximateAgeOfOldestMessage`: its maximum in the minute that starts at
/// `minute`. SQS leaves some repeatedly received messages out of this metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueAge {
    pub(crate) minute: Millis,
    pub(crate) age: Duration,
}

/// The data points of a metric by the start of their minute.
type Series = BTreeMap<Millis, f64>;

const MINUTE: Duration = Duration::from_mins(1);

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the metrics count messages"
)]
fn count_at(series: &Series, minute: Millis) -> u64 {
    series.get(&minute).map_or(0, |sum| *sum as u64)
}

/// Joins the two metrics up to the last minute that both have reached. A minute without a data point was idle.
fn flow_of(sent: &Series, deleted: &Series) -> Option<QueueFlow> {
    let first = *sent.keys().next()?.min(deleted.keys().next()?);
    let last = *sent.keys().next_back()?.min(deleted.keys().next_back()?);
    let minutes = std::iter::successors(Some(first), |minute| Some(minute.plus(MINUTE)));
    let slots = minutes
        .take_while(|minute| *minute <= last)
        .map(|minute| FlowSlot {
            arrived: count_at(sent, minute),
            succeeded: count_at(deleted, minute),
        });
    Some(QueueFlow {
        slot_length: MINUTE,
        slots: slots.collect(),
        is_from_sqs: true,
    })
}

impl Aws {
    /// Reads a queue's data points. They start with the minute that contains `since`, and end before
    /// the minute that contains `end`.
    async fn queue_metric(
        &self,
        queue_name: &str,
        (metric, statistic): (&str, Statistic),
        since: Millis,
        end: Millis,
    ) -> Result<Series, StoreError> {
        let minute = |at: Millis| DateTime::from_secs(at.0.div_euclid(60_000) * 60);
        let request = self
            .cloudwatch()
            .get_metric_statistics()
            .namespace("AWS/SQS")
            .metric_name(metric)
            .dimensions(Dimension::builder().name("QueueName").value(queue_name).build())
            .start_time(minute(since))
            .end_time(minute(end))
            .period(60)
            .statistics(statistic);
        let answer = self
            .caller
            .read(|| async { Ok(request.clone().send().await?) })
            .await?;
        let entry = |point: &Datapoint| {
            let minute = Millis(point.timestamp()?.to_millis().ok()?);
            Some((minute, point.maximum().or(point.sum())?))
        };
        Ok(answer.datapoints().iter().filter_map(entry).collect())
    }

    /// The ages of a queue's oldest message in these minutes.
    pub(crate) async fn queue_ages(
        &self,
        queue_name: &str,
        since: Millis,
        end: Millis,
    ) -> Result<Vec<QueueAge>, StoreError> {
        let metric = ("ApproximateAgeOfOldestMessage", Statistic::Maximum);
        let age = |(minute, seconds)| {
            let age = Duration::try_from_secs_f64(seconds).ok()?;
            Some(QueueAge { minute, age })
        };
        let series = self.queue_metric(queue_name, metric, since, end).await?;
        Ok(series.into_iter().filter_map(age).collect())
    }

    /// The messages that a queue got and deleted in these minutes. `None` if CloudWatch has no data points.
    pub(crate) async fn queue_flow(
        &self,
        queue_name: &str,
        since: Millis,
        end: Millis,
    ) -> Result<Option<QueueFlow>, StoreError> {
        let sums = |metric| self.queue_metric(queue_name, (metric, Statistic::Sum), since, end);
        let (sent, deleted) =
            futures::try_join!(sums("NumberOfMessagesSent"), sums("NumberOfMessagesDeleted"))?;
        Ok(flow_of(&sent, &deleted))
    }
}
