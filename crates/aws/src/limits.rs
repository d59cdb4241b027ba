//! The limits of AWS that the bus depends on, and how it stays within them.
//!
//! # Calls a second
//!
//! These quotas apply per account and region, so the bus shares them with other programs.
//! `local-aws/control_plane/rates.py` reads this table, and throttles the emulator's CloudWatch,
//! SNS and SQS calls that have a number in it. A test compares the table with the permissions for
//! managing resources. The table omits DynamoDB's calls, and the SNS and tag listings of
//! `upkeep/orphans.rs`.
//!
//! | call | a second | how the bus stays within it |
//! |---|---|---|
//! | `cloudwatch:PutMetricAlarm` | 3 | two for a new or changed consumer; throttled calls are retried |
//! | `cloudwatch:DeleteAlarms` | 3 | the teardown deletes 100 alarms with each call, at most 2 a second |
//! | `cloudwatch:DescribeAlarms` | 9 | one call lists 100 alarms; only the teardown makes it |
//! | `cloudwatch:GetMetricStatistics` | 400 | one for a step of a replay that waits for the archive, one for the age of a queue's oldest message, two for the pace of a consumer that is late, and in a sweep one for a busy archive and two for each workspace |
//! | `sns:ListSubscriptionsByTopic` | 30 | the sweeper looks at 10 topics a second |
//! | `sns:Subscribe` | 100 | one for a new consumer |
//! | `sns:Unsubscribe` | 100 | one for a deleted consumer; the teardown deletes the topics instead |
//! | `sns:SetSubscriptionAttributes` | not published | three for a changed consumer |
//! | `sns:CreateTopic` | not published | one for a new workspace |
//! | `sns:DeleteTopic` | not published | 8 at the same time in the teardown |
//! | `sns:SetTopicAttributes` | not published | two for a topic that was deleted by hand, and one for each topic after the KMS key has changed |
//! | `sqs:CreateQueue` | not published | two for a new consumer, and one for a changed one |
//! | `sqs:DeleteQueue` | not published | 8 at the same time in the teardown |
//! | `sqs:SetQueueAttributes` | not published | one for a changed consumer, and two for each consumer after the KMS key has changed |
//! | `sqs:GetQueueAttributes` | not published | one for a queue that an operator looks at or a sweep samples, and one before a queue's policy is changed |
//! | `sqs:ListQueues` | not published | one for 1,000 queues, twice in a sweep |
//! | `sqs:PurgeQueue` | one a minute for each queue | the API's response says when the next purge is possible |
//! | `sns:TagResource` | 10 | one after the other, when the tags of the stack have changed (`retag.rs`) |
//! | `sns:UntagResource` | 10 | the same |
//! | `sqs:TagQueue` | 30 | the same |
//! | `sqs:UntagQueue` | 30 | the same |
//! | `cloudwatch:TagResource` | 20 | the same |
//! | `cloudwatch:UntagResource` | 20 | the same |
//! | `lambda:ListEventSourceMappings` | 15, shared by Lambda's control plane calls | one for a changed push consumer, and one for 100 of them in a sweep |
//! | `lambda:CreateEventSourceMapping` | the same | one for a new push endpoint |
//! | `lambda:UpdateEventSourceMapping` | the same | one for a mapping that was disabled, or whose instances change |
//! | `lambda:DeleteEventSourceMapping` | the same | one after the other in the teardown |
//! | `lambda:GetFunctionConcurrency` | the same | one for a changed consumer with more than five instances, and one for all of them in a sweep |
//! | `lambda:GetAccountSettings` | the same | the same |
//! | `secretsmanager:DescribeSecret` | thousands | one for a new workspace, a new or changed consumer, and a sweep |
//!
//! Sources: <https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/cloudwatch_limits.html>,
//! <https://docs.aws.amazon.com/general/latest/gr/sns.html>. A throttled call is retried with exponential backoff: for 2.5 seconds if a
//! client waits (9 for an alarm), otherwise for a minute (`call.rs`).
//!
//! # Guards and delays
//!
//! | what AWS does | what the bus does about it |
//! |---|---|
//! | Lambda stops a function after it has caused its own invocation [16 times][recursion] | `RecursiveLoop: Allow` for replays and redrives, which send themselves their next message |
//! | a message that a function fails on comes back only after the visibility timeout | a job retries failed calls as long as its function has time |
//! | SQS throttles the first receives of an idle FIFO queue, and refuses the attempt id of a throttled receive | the retry uses a new attempt id (`queues/receive.rs`) |
//! | the name of a deleted queue is free after [60 seconds][create] | a consumer's id is never used again; the sweeper retries until it can re-create the queue |
//! | SQS and SNS list a new or deleted resource up to a minute late | the sweeper skips resources that are younger than 5 minutes |
//! | a filter takes [15 minutes][filter] to take full effect | the archiver sends copies of what SNS may miss (`archive/copies`), and a receive drops what it lets through (`queues/barred.rs`) |
//! | a policy refers to a role by its unique id, so a re-created role loses its access | setting a consumer's reader role again, even to the same ARN, rewrites the policy |
//! | an event source mapping cannot be changed while it is being created, changed or deleted | removing an endpoint answers 503 until then; the sweeper does the rest (`push_sources.rs`) |
//! | a new account may have 10 concurrent functions instead of 1,000 | `storybus deploy-check` warns; a push consumer gets more than five only if they fit (`push_sources.rs`) |
//!
//! [recursion]: https://docs.aws.amazon.com/lambda/latest/dg/invocation-recursion.html
//! [create]: https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_CreateQueue.html
//! [filter]: https://docs.aws.amazon.com/sns/latest/dg/message-filtering-apply.html

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::grants;

    /// The calls that send, receive or settle messages. The table omits them, because their limits
    /// are far above what one function reaches.
    const OF_MESSAGES: [&str; 5] = [
        "sns:Publish",
        "sqs:SendMessage",
        "sqs:ReceiveMessage",
        "sqs:DeleteMessage",
        "sqs:ChangeMessageVisibility",
    ];

    #[test]
    fn the_table_has_every_call_that_manages_resources() {
        let asked = [
            grants::REGISTRY,
            grants::SWEEPER,
            grants::PUSH_SOURCES,
            grants::TAGS,
            grants::TAGS_REMOVE,
            grants::QUEUES_COUNT,
            grants::QUEUE_CONTROL,
            grants::ARCHIVE_WATERMARK,
        ];
        let asked: BTreeSet<&str> = asked
            .into_iter()
            .flatten()
            .flat_map(|(_, actions)| actions.iter().copied())
            .filter(|action| !action.starts_with("dynamodb:") && !OF_MESSAGES.contains(action))
            .collect();
        let rows = include_str!("limits.rs").lines();
        let listed: BTreeSet<&str> = rows
            .filter_map(|line| {
                line.strip_prefix("//! | `")?
                    .split_once('`')
                    .map(|(name, _)| name)
            })
            .filter(|name| name.contains(':'))
            .collect();
        assert_eq!(listed, asked);
    }
}
