//! Creates and deletes the two CloudWatch alarms of each consumer.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use aws_sdk_cloudwatch::types::{ComparisonOperator, Dimension, Statistic};
use storybus_core::domain::connection::ALARM_AGE;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::ports::StoreError;
use storybus_protocol::id::ConnectionId;

use super::queue::CONSUMER;
use super::tags::Tags;
use super::topic::gone_is_done;
use crate::Aws;
use crate::call::Failed;

/// The alarm threshold for the oldest message of a consumer that is paused or disabled.
const TOO_OLD_WHEN_OFF: Duration = Duration::from_secs(3600);
/// The most alarms that CloudWatch lists or deletes with one call.
const MOST_DELETED: u8 = 100;
const BETWEEN_DELETIONS: Duration = Duration::from_millis(500);
/// The length of an alarm's period.
const PERIOD: Duration = Duration::from_secs(300);

struct Alarm {
    name: String,
    queue: String,
    metric: &'static str,
    /// The alarm fires when the metric exceeds this value in `periods` consecutive periods.
    threshold: f64,
    periods: i32,
    description: String,
}

fn alarms(aws: &Aws, consumer: &Connection) -> [Alarm; 2] {
    let config = &aws.config;
    let [age, undelivered] = config.alarm_names(&consumer.id);
    // The metric also counts messages in flight, so the threshold must allow for the time that the
    // consumer may spend on a message.
    let (too_old, periods) = match &consumer.role {
        Role::Consumer(role) if !consumer.is_switched_off() => (ALARM_AGE.max(role.working_time()), 2),
        _ => (TOO_OLD_WHEN_OFF, 1),
    };
    [
        Alarm {
            name: age,
            queue: config.queue_name(&consumer.id),
            metric: "ApproximateAgeOfOldestMessage",
            threshold: too_old.as_secs_f64(),
            periods,
            description: format!(
                "A message waits too long for the consumer {}. `storybus status` says why. \
                 See docs/troubleshooting.md#a-consumer-is-stalled.",
                consumer.name
            ),
        },
        Alarm {
            name: undelivered,
            queue: config.undelivered_name(&consumer.id),
            metric: "ApproximateNumberOfMessagesVisible",
            threshold: 0.0,
            periods: 1,
            description: format!(
                "SNS could not deliver to the queue of the consumer {}. Correct the cause, and replay \
                 the missed messages. Then empty `{}` with `aws sqs purge-queue`, which ends this alarm. \
                 Do not use `storybus queue purge`, which empties the live queue. \
                 If an alarm of the archive fires too, settle that one first. \
                 See docs/aws-recover.md#a-consumer-has-missed-messages.",
                consumer.name,
                config.undelivered_name(&consumer.id)
            ),
        },
    ]
}

/// Creates a consumer's alarms, or replaces them if they exist.
pub(super) async fn make(aws: &Aws, consumer: &Connection, tags: &Tags) -> Result<(), StoreError> {
    let cloudwatch = aws.cloudwatch();
    for alarm in alarms(aws, consumer) {
        let dimension = Dimension::builder().name("QueueName").value(&alarm.queue).build();
        aws.caller
            .for_alarm()
            .write(|| async {
                let put = cloudwatch
                    .put_metric_alarm()
                    .alarm_name(&alarm.name)
                    .alarm_description(&alarm.description)
                    .set_tags(tags.for_cloudwatch())
                    .namespace("AWS/SQS")
                    .metric_name(alarm.metric)
                    .dimensions(dimension.clone())
                    .statistic(Statistic::Maximum)
                    .period(i32::try_from(PERIOD.as_secs()).unwrap_or(i32::MAX))
                    .evaluation_periods(alarm.periods)
                    .threshold(alarm.threshold)
                    .comparison_operator(ComparisonOperator::GreaterThanThreshold)
                    // SQS reports no data points for an idle queue.
                    .treat_missing_data("notBreaching")
                    .set_alarm_actions(aws.config.alarm_topic.clone().map(|topic| vec![topic]));
                put.send().await.map(|_| ()).map_err(Failed::from)
            })
            .await?;
    }
    Ok(())
}

/// Deletes the alarms of these consumers, as many as possible with each call.
///
/// `DeleteAlarms` deletes nothing if one of the names does not exist, so the names are taken from
/// `DescribeAlarms`. That list is filtered, because it may also have other alarms, such as those of
/// a stack `<stack>-canary`. After a failed call, this continues with the other alarms, and returns
/// the first error at the end.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_DeleteAlarms.html>
pub(super) async fn remove_all(aws: &Aws, consumers: &BTreeSet<ConnectionId>) -> Result<(), StoreError> {
    let cloudwatch = aws.cloudwatch();
    let mut result = Ok(());
    let mut ours: HashSet<String> = consumers
        .iter()
        .flat_map(|id| aws.config.alarm_names(id))
        .collect();
    loop {
        let mut names = listed(aws).await?;
        names.retain(|name| ours.contains(name));
        if names.is_empty() {
            return result;
        }
        for names in names.chunks(MOST_DELETED.into()) {
            // CloudWatch allows an account three `DeleteAlarms` calls a second. A deleted alarm may
            // also stay in the list for a moment.
            crate::pace::rest(BETWEEN_DELETIONS).await;
            let deleted = aws
                .caller
                .write(|| async {
                    let delete = cloudwatch.delete_alarms().set_alarm_names(Some(names.to_vec()));
                    match delete.send().await {
                        Ok(_) => Ok(()),
                        // If another process has deleted one of them, the next round retries
                        // without it.
                        Err(error) => gone_is_done(Failed::from(error)),
                    }
                })
                .await;
            if let Err(error) = deleted {
                ours.retain(|name| !names.contains(name));
                result = result.and(Err(error));
            }
        }
    }
}

/// Lists the names of all alarms that have the name prefix of this deployment's consumers.
async fn listed(aws: &Aws) -> Result<Vec<String>, StoreError> {
    let cloudwatch = aws.cloudwatch();
    let prefix = format!("{}-{CONSUMER}", aws.config.prefix);
    let (mut names, mut next) = (Vec::new(), None::<String>);
    loop {
        let page = aws
            .caller
            .read(|| async {
                let describe = cloudwatch.describe_alarms().alarm_name_prefix(&prefix);
                let describe = describe
                    .max_records(MOST_DELETED.into())
                    .set_next_token(next.clone());
                describe.send().await.map_err(Failed::from)
            })
            .await?;
        names.extend(
            page.metric_alarms
                .into_iter()
                .flatten()
                .filter_map(|alarm| alarm.alarm_name),
        );
        next = page.next_token.filter(|token| !token.is_empty());
        if next.is_none() {
            return Ok(names);
        }
    }
}

/// Deletes a consumer's alarms with one call each, because `DeleteAlarms` deletes nothing if one of
/// the names does not exist.
/// <https://docs.aws.amazon.com/AmazonCloudWatch/latest/APIReference/API_DeleteAlarms.html>
pub(super) async fn remove(aws: &Aws, consumer: &ConnectionId) -> Result<(), StoreError> {
    let cloudwatch = aws.cloudwatch();
    for alarm in aws.config.alarm_names(consumer) {
        aws.caller
            .for_alarm()
            .write(|| async {
                match cloudwatch.delete_alarms().alarm_names(&alarm).send().await {
                    Ok(_) => Ok(()),
                    Err(error) => gone_is_done(Failed::from(error)),
                }
            })
            .await?;
    }
    Ok(())
}
