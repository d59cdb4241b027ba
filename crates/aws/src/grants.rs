//! Lists the IAM permissions that each port needs: which actions on which kinds of resources.
//!
//! When you add or remove a call in an adapter, update its list here. A test in `storybus-lambda`
//! then fails until the roles in `template.yaml` allow exactly these actions. A port that one
//! function only reads and another also writes has a list for each use.
//!
//! A DynamoDB transaction needs the permissions for its puts, updates, deletes and condition checks
//! (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/transaction-apis-iam.html>).
//! An SQS batch call needs the permission for its single action
//! (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-api-permissions-reference.html>).
//! DynamoDB's batch calls have permissions of their own.

/// The resource of an IAM statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum On {
    /// The main table.
    BusTable,
    /// The main table's index `by_list`.
    BusList,
    /// The archive table.
    ArchiveTable,
    /// The archive table's index `by_message`.
    ArchiveByMessage,
    /// The archive table's index `by_story`.
    ArchiveByStory,
    /// The archive table's index `by_correlation`.
    ArchiveByCorrelation,
    /// The archive table's index `by_change`.
    ArchiveByChange,
    /// The secret with the keys that sign tokens.
    SigningKeys,
    /// The secret with the settings of single sign-on.
    SsoSettings,
    /// The queues of all consumers, and the dead-letter queues of their SNS subscriptions.
    ConsumerQueues,
    /// The queue that invokes the function `archive`.
    ArchiveQueue,
    /// The dead-letter queue that the consumers' queues share.
    DeadLettersQueue,
    /// The queue that invokes the function `replay`.
    ReplayQueue,
    /// The queue that invokes the function `redrive`.
    RedriveQueue,
    /// The topics of all workspaces.
    Topics,
    /// The subscriptions of those topics. Their ARNs begin with the topic's ARN.
    Subscriptions,
    /// The topic for the test messages (probes) with which each sweep checks that SNS delivers.
    WatchdogTopic,
    /// The alarms of all consumers.
    ConsumerAlarms,
    /// The event source mappings of the function `push`.
    PushSources,
    /// The function `push`.
    PushFunction,
    /// `*`, for actions that do not support resource-level permissions.
    Everything,
}

/// A list of permissions: each entry is a resource and the IAM actions that are needed on it.
pub type Grants = &'static [(On, &'static [&'static str])];

/// Reading and writing idempotency records and stories during a publish.
pub const LEDGER: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:GetItem",
        "dynamodb:PutItem",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
        "dynamodb:ConditionCheckItem",
    ],
)];
/// Publishing a message to a workspace's topic.
pub const TOPIC: Grants = &[(On::Topics, &["sns:Publish"])];
/// Reporting a refused publish. It needs no permission, because it only writes a log line.
pub const ACTIVITY_NOTE: Grants = &[];
/// Listing the refused publishes.
pub const ACTIVITY_READ: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Storing the refused publishes that CloudWatch Logs delivers.
pub const ACTIVITY_STORE: Grants = &[(On::BusTable, &["dynamodb:BatchWriteItem"])];
/// Reading one workspace or client by its id, or a producer by its IAM role.
pub const REGISTRY_LOOK: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];
/// Updating the token buckets of the rate limits.
pub const RATES: Grants = &[(On::BusTable, &["dynamodb:UpdateItem"])];
/// Reading the public keys that verify access tokens.
pub const PUBLIC_KEYS: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];
/// Reading the private keys that sign access tokens.
pub const SECRET_KEYS: Grants = &[(On::SigningKeys, &["secretsmanager:GetSecretValue"])];
/// Creating the first signing key, and the key that authenticates receipt handles.
pub const SECRET_KEYS_MAKE: Grants = &[
    (
        On::SigningKeys,
        &["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"],
    ),
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:PutItem"]),
];
/// Reading the settings of single sign-on.
pub const SSO: Grants = &[(On::SsoSettings, &["secretsmanager:GetSecretValue"])];
/// Reading and writing memos: small expiring values whose loss loses no message.
pub const MEMOS: Grants = &[(On::BusTable, &["dynamodb:BatchGetItem", "dynamodb:PutItem"])];
/// Consuming a memo that may be used only once, such as a sign-in ticket.
pub const MEMOS_TAKE: Grants = &[(On::BusTable, &["dynamodb:GetItem", "dynamodb:UpdateItem"])];
/// Reading the number of messages in a consumer's queue.
pub const QUEUES_DEPTH: Grants = &[(On::ConsumerQueues, &["sqs:GetQueueAttributes"])];
/// Deleting dead letters, and writing the audit entry for that.
pub const DEAD_LETTERS_DELETE: Grants = &[(On::BusTable, &["dynamodb:DeleteItem", "dynamodb:PutItem"])];
/// Hashing client secrets. It needs no permission, because it makes no call to AWS.
pub const HASHER: Grants = &[];
/// Reading the audit log. Most entries are written in the transaction of the change that they
/// record.
pub const AUDIT: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Writing an audit entry that is not part of another transaction.
pub const AUDIT_APPEND: Grants = &[(On::BusTable, &["dynamodb:PutItem"])];

/// Receiving, acknowledging, returning and rejecting messages. A rejection writes a dead letter to
/// the table.
pub const QUEUES: Grants = &[
    (
        On::ConsumerQueues,
        &[
            "sqs:ReceiveMessage",
            "sqs:DeleteMessage",
            "sqs:ChangeMessageVisibility",
        ],
    ),
    (
        On::BusTable,
        &[
            "dynamodb:GetItem",
            "dynamodb:BatchGetItem",
            "dynamodb:Query",
            "dynamodb:PutItem",
        ],
    ),
];
/// Counting a consumer's waiting messages and dead letters.
pub const QUEUES_COUNT: Grants = &[
    (On::ConsumerQueues, &["sqs:GetQueueAttributes"]),
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:Query"]),
];
/// Reading the age of a queue's oldest message from CloudWatch.
pub const QUEUE_AGE: Grants = &[(On::Everything, &["cloudwatch:GetMetricStatistics"])];
/// Purging a queue, marking a message to become a dead letter, and finding out where a message is.
pub const QUEUE_CONTROL: Grants = &[
    (On::ConsumerQueues, &["sqs:GetQueueAttributes", "sqs:PurgeQueue"]),
    (
        On::BusTable,
        &["dynamodb:GetItem", "dynamodb:Query", "dynamodb:PutItem"],
    ),
    (On::BusList, &["dynamodb:Query"]),
];
/// Sending the messages of a replay or redrive to a consumer's queue.
pub const QUEUE_DELIVER: Grants = &[
    (On::ConsumerQueues, &["sqs:SendMessage"]),
    (On::BusTable, &["dynamodb:GetItem"]),
];
/// Listing and reading dead letters.
pub const DEAD_LETTERS_READ: Grants = &[
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:Query"]),
    (On::BusList, &["dynamodb:Query"]),
];
/// Reading the time at which a consumer's newest dead letter was stored.
pub const DEAD_LETTERS_NEWEST: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Reserving, releasing and deleting dead letters during a redrive.
pub const DEAD_LETTERS_TAKE: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:Query",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
        "dynamodb:ConditionCheckItem",
    ],
)];
/// Moving dead letters from the dead-letter queue into the table.
pub const DEAD_LETTERS_MOVE: Grants = &[(
    On::BusTable,
    &["dynamodb:GetItem", "dynamodb:Query", "dynamodb:PutItem"],
)];

/// Reading the newest archived copy of a message, with its body.
pub const ARCHIVE_ONE: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
];
/// Reading the archived messages of one story.
pub const ARCHIVE_OF_STORY: Grants = &[
    (On::ArchiveTable, &["dynamodb:BatchGetItem"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
];
/// Listing archived messages: by time, message id, story or correlation id.
pub const ARCHIVE_LISTS: Grants = &[
    (On::ArchiveTable, &["dynamodb:Query", "dynamodb:BatchGetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
    (On::ArchiveByCorrelation, &["dynamodb:Query"]),
];
/// Computing and storing the watermark: the time up to which the archive is complete.
pub const ARCHIVE_WATERMARK: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem", "dynamodb:PutItem"]),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];
/// Computing the time up to which the archive is complete, without storing it.
pub const ARCHIVE_WATERMARK_READ: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
];
/// Reading the archived messages of a time range, as far as the archive is complete.
pub const ARCHIVE_RANGES: Grants = &[
    (
        On::ArchiveTable,
        &["dynamodb:Query", "dynamodb:GetItem", "dynamodb:PutItem"],
    ),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];
/// Writing published messages to the archive.
pub const ARCHIVE_WRITE: Grants = &[
    (On::ArchiveTable, &["dynamodb:Query", "dynamodb:PutItem"]),
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:Query"]),
];

/// Sending copies of new messages to the consumers whose filters SNS may not apply yet.
pub const ARCHIVE_COPIES: Grants = &[
    (On::ConsumerQueues, &["sqs:SendMessage"]),
    (
        On::BusTable,
        &["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:Query"],
    ),
    (On::ArchiveTable, &["dynamodb:GetItem", "dynamodb:PutItem"]),
];

/// Reading the last snapshot of one story.
pub const SNAPSHOT_ONE: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::BusTable, &["dynamodb:GetItem"]),
];

/// Reading the last snapshots of all stories, page by page.
pub const SNAPSHOTS_READ: Grants = &[(On::ArchiveTable, &["dynamodb:GetItem", "dynamodb:Query"])];
/// Listing the stories' last snapshots in the order in which they were published.
pub const SNAPSHOTS_LIST: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByChange, &["dynamodb:Query"]),
];

/// Backfilling the last snapshots of stories that were published under an earlier release.
pub const SNAPSHOTS_FILL: Grants = &[
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:BatchGetItem"]),
    (On::BusList, &["dynamodb:Query"]),
    (
        On::ArchiveTable,
        &["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:PutItem"],
    ),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
];

/// Updating the expiry of stored snapshots after their retention has changed.
pub const SNAPSHOTS_RETENTION: Grants = &[(
    On::ArchiveTable,
    &[
        "dynamodb:GetItem",
        "dynamodb:Query",
        "dynamodb:PutItem",
        "dynamodb:UpdateItem",
    ],
)];

/// Erasing a story's messages and dead letters.
pub const ERASER: Grants = &[
    (
        On::BusTable,
        &[
            "dynamodb:Query",
            "dynamodb:PutItem",
            "dynamodb:UpdateItem",
            "dynamodb:DeleteItem",
        ],
    ),
    (
        On::ArchiveTable,
        &["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:DeleteItem"],
    ),
    (On::ArchiveByStory, &["dynamodb:Query"]),
    (On::ArchiveByCorrelation, &["dynamodb:Query"]),
];

/// Reading one story, and replacing it in a transaction that also writes an audit entry.
pub const STORY_REPLACE: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:GetItem",
        "dynamodb:PutItem",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
    ],
)];

/// Reading the head of one story: the message id of its newest snapshot.
pub const STORY_ONE: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];

/// Like `STORY_ONE`, for several stories at once.
pub const STORY_HEADS: Grants = &[(On::BusTable, &["dynamodb:BatchGetItem"])];

/// Reading which producers published the snapshots of a story, and when.
pub const STORY_PUBLISHERS: Grants = &[
    (On::BusTable, &["dynamodb:GetItem"]),
    (On::ArchiveTable, &["dynamodb:BatchGetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
];

/// Reading the open takedowns, and changing them.
pub const TAKEDOWNS: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:Query",
        "dynamodb:BatchGetItem",
        "dynamodb:PutItem",
        "dynamodb:DeleteItem",
    ],
)];
/// Opening a takedown again when it becomes a dead letter.
pub const TAKEDOWNS_REOPEN: Grants = &[(
    On::BusTable,
    &["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:PutItem"],
)];
/// Sending blank takedowns to the archive.
pub const BLANKS_ARCHIVE: Grants = &[(On::ArchiveQueue, &["sqs:SendMessage"])];
/// Finding out whether a takedown is a dead letter, or was purged.
pub const TAKEDOWN_TRACE: Grants = &[
    (
        On::BusTable,
        &["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:Query"],
    ),
    (On::BusList, &["dynamodb:Query"]),
];

/// Listing and reading stories.
pub const STORIES: Grants = &[
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:BatchGetItem"]),
    (On::BusList, &["dynamodb:Query"]),
];
/// Creating, listing and ending jobs for an operator. Creating a job sends its first message to the
/// job queue.
pub const JOBS: Grants = &[
    (
        On::BusTable,
        &[
            "dynamodb:GetItem",
            "dynamodb:BatchGetItem",
            "dynamodb:Query",
            "dynamodb:PutItem",
            "dynamodb:DeleteItem",
        ],
    ),
    (On::ReplayQueue, &["sqs:SendMessage"]),
    (On::RedriveQueue, &["sqs:SendMessage"]),
];
/// Reading a job and storing its progress, in the function that runs it.
pub const JOBS_STEP: Grants = &[(
    On::BusTable,
    &["dynamodb:GetItem", "dynamodb:PutItem", "dynamodb:DeleteItem"],
)];
/// Sending the message that continues a replay in the next invocation.
pub const REPLAY_ONWARD: Grants = &[(On::ReplayQueue, &["sqs:SendMessage"])];
/// Sending the message that continues a redrive in the next invocation.
pub const REDRIVE_ONWARD: Grants = &[(On::RedriveQueue, &["sqs:SendMessage"])];

/// The actions that change a subscription. AWS documents the topic as their resource, but their
/// requests name the subscription, so the policies allow both.
const SUBSCRIPTION_CHANGES: &[&str] = &["sns:SetSubscriptionAttributes", "sns:Unsubscribe"];
/// Finding the topics and queues that belong to no registered workspace or consumer.
pub const ORPHANS: Grants = &[
    (On::Everything, &["sns:ListTopics", "sqs:ListQueues"]),
    (On::Topics, &["sns:ListTagsForResource"]),
    (On::ConsumerQueues, &["sqs:ListQueueTags"]),
];
/// Creating, changing and deleting workspaces and clients, with their topics, queues, subscriptions
/// and alarms.
pub const REGISTRY: Grants = &[
    (
        On::BusTable,
        &[
            "dynamodb:GetItem",
            "dynamodb:BatchGetItem",
            "dynamodb:Query",
            "dynamodb:PutItem",
            "dynamodb:UpdateItem",
            "dynamodb:DeleteItem",
            "dynamodb:ConditionCheckItem",
        ],
    ),
    (
        On::Topics,
        &[
            "sns:CreateTopic",
            "sns:DeleteTopic",
            "sns:Subscribe",
            "sns:ListSubscriptionsByTopic",
        ],
    ),
    (On::Topics, SUBSCRIPTION_CHANGES),
    (On::Subscriptions, SUBSCRIPTION_CHANGES),
    (
        On::ConsumerQueues,
        &[
            "sqs:CreateQueue",
            "sqs:DeleteQueue",
            "sqs:GetQueueAttributes",
            "sqs:SetQueueAttributes",
        ],
    ),
    (
        On::ConsumerAlarms,
        &["cloudwatch:PutMetricAlarm", "cloudwatch:DeleteAlarms"],
    ),
];
/// The sweep, which restarts stalled jobs, settles unfinished changes and re-creates deleted
/// resources. Also the deletion of the stack, which lists the alarms to remove them.
pub const SWEEPER: Grants = &[
    (
        On::BusTable,
        &[
            "dynamodb:GetItem",
            "dynamodb:BatchGetItem",
            "dynamodb:Query",
            "dynamodb:PutItem",
            "dynamodb:DeleteItem",
        ],
    ),
    (On::ReplayQueue, &["sqs:SendMessage"]),
    (On::RedriveQueue, &["sqs:SendMessage"]),
    (
        On::Topics,
        &[
            "sns:CreateTopic",
            "sns:DeleteTopic",
            "sns:SetTopicAttributes",
            "sns:Subscribe",
            "sns:ListSubscriptionsByTopic",
        ],
    ),
    (On::Topics, SUBSCRIPTION_CHANGES),
    (On::Subscriptions, SUBSCRIPTION_CHANGES),
    (On::Everything, &["sqs:ListQueues", "cloudwatch:DescribeAlarms"]),
    (
        On::ConsumerQueues,
        &[
            "sqs:CreateQueue",
            "sqs:DeleteQueue",
            "sqs:GetQueueAttributes",
            "sqs:SetQueueAttributes",
        ],
    ),
    (
        On::ConsumerAlarms,
        &["cloudwatch:PutMetricAlarm", "cloudwatch:DeleteAlarms"],
    ),
];
/// Removing the content of deleted workspaces.
pub const WORKSPACE_PURGE: Grants = &[
    (
        On::BusTable,
        &[
            "dynamodb:GetItem",
            "dynamodb:Query",
            "dynamodb:PutItem",
            "dynamodb:DeleteItem",
        ],
    ),
    (On::BusList, &["dynamodb:Query"]),
    (On::ArchiveTable, &["dynamodb:Query", "dynamodb:DeleteItem"]),
];

/// Sending test messages through SNS, and reading the SNS metrics of dropped messages.
pub const WATCHDOG: Grants = &[
    (On::WatchdogTopic, &["sns:Publish"]),
    (On::BusTable, &["dynamodb:Query"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];

/// Managing the event source mappings of push consumers.
pub const PUSH_SOURCES: Grants = &[
    (
        On::Everything,
        &[
            "lambda:ListEventSourceMappings",
            "lambda:CreateEventSourceMapping",
            "lambda:GetAccountSettings",
        ],
    ),
    (On::PushFunction, &["lambda:GetFunctionConcurrency"]),
    (
        On::PushSources,
        &[
            "lambda:UpdateEventSourceMapping",
            "lambda:DeleteEventSourceMapping",
        ],
    ),
];
/// Tagging the resources that the bus creates. The stack's tags are read from its secret with
/// `DescribeSecret`, which does not return the secret's value.
pub const TAGS: Grants = &[
    (On::SigningKeys, &["secretsmanager:DescribeSecret"]),
    (On::Topics, &["sns:TagResource"]),
    (On::ConsumerQueues, &["sqs:TagQueue"]),
    (On::ConsumerAlarms, &["cloudwatch:TagResource"]),
];
/// Removing tags that the stack no longer has.
pub const TAGS_REMOVE: Grants = &[
    (On::Topics, &["sns:UntagResource"]),
    (On::ConsumerQueues, &["sqs:UntagQueue"]),
    (On::ConsumerAlarms, &["cloudwatch:UntagResource"]),
];

/// The actions that an event source mapping performs on its queue, under the function's role.
/// <https://docs.aws.amazon.com/lambda/latest/dg/services-sqs-configure.html>
const FED: &[&str] = &[
    "sqs:ReceiveMessage",
    "sqs:DeleteMessage",
    "sqs:GetQueueAttributes",
];
/// Being invoked from the archive's queue.
pub const FED_BY_ARCHIVE: Grants = &[(On::ArchiveQueue, FED)];
/// Being invoked from the shared dead-letter queue.
pub const FED_BY_DEAD_LETTERS: Grants = &[(On::DeadLettersQueue, FED)];
/// Being invoked from the queue of replay jobs.
pub const FED_BY_REPLAYS: Grants = &[(On::ReplayQueue, FED)];
/// Being invoked from the queue of redrive jobs.
pub const FED_BY_REDRIVES: Grants = &[(On::RedriveQueue, FED)];
/// Being invoked from the queues of push consumers.
pub const FED_BY_CONSUMERS: Grants = &[(On::ConsumerQueues, FED)];
