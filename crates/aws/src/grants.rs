//! What the ports ask of AWS: which actions on which kinds of resources.
//!
//! The policies of the template follow from it. Who adds a call to an adapter adds it here, and a test of the functions then asks for
//! it in the template; who takes one away finds the grant that is left over. A port that one function only reads and another also
//! writes has a list for each. Conditions, transactions and batches need the permissions of their parts: a transaction those of
//! its puts, updates, deletions and checks
//! (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/transaction-apis-iam.html>), a batch of SQS that of its single action
//! (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-api-permissions-reference.html>); those of DynamoDB have
//! one of their own.

/// A kind of resource of a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum On {
    /// The table of the bus.
    BusTable,
    /// Its index `by_list`.
    BusList,
    /// The table of the archive.
    ArchiveTable,
    /// Its index `by_message`.
    ArchiveByMessage,
    /// Its index `by_story`.
    ArchiveByStory,
    /// Its index `by_correlation`.
    ArchiveByCorrelation,
    /// Its index `by_change`.
    ArchiveByChange,
    /// The secret with the keys that sign tokens.
    SigningKeys,
    /// The secret with the settings of single sign-on.
    SsoSettings,
    /// The queues of all consumers, those for what could not be delivered too.
    ConsumerQueues,
    /// The queue that feeds the archive.
    ArchiveQueue,
    /// The queue that consumers' queues drop into.
    DeadLettersQueue,
    /// The queue that drives replays.
    ReplayQueue,
    /// The queue that drives redrives.
    RedriveQueue,
    /// The topics of all workspaces.
    Topics,
    /// Their subscriptions, whose ARNs begin with that of the topic.
    Subscriptions,
    /// The topic for probes.
    WatchdogTopic,
    /// The alarms of all consumers.
    ConsumerAlarms,
    /// The event source mappings of the function that pushes.
    PushSources,
    /// The function that pushes.
    PushFunction,
    /// What AWS lets no policy narrow to a resource.
    Everything,
}

/// Actions on kinds of resources.
pub type Grants = &'static [(On, &'static [&'static str])];

/// Records and stories, as a publish moves them.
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
/// Publications.
pub const TOPIC: Grants = &[(On::Topics, &["sns:Publish"])];
/// A refusal is a line of the log.
pub const ACTIVITY_NOTE: Grants = &[];
/// Looking at refusals.
pub const ACTIVITY_READ: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Storing the refusals that a log told.
pub const ACTIVITY_STORE: Grants = &[(On::BusTable, &["dynamodb:BatchWriteItem"])];
/// One workspace or connection by its id or role.
pub const REGISTRY_LOOK: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];
/// Token buckets.
pub const RATES: Grants = &[(On::BusTable, &["dynamodb:UpdateItem"])];
/// The keys that check tokens.
pub const PUBLIC_KEYS: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];
/// The keys that sign tokens.
pub const SECRET_KEYS: Grants = &[(On::SigningKeys, &["secretsmanager:GetSecretValue"])];
/// The first of them, and the key that seals receipt handles.
pub const SECRET_KEYS_MAKE: Grants = &[
    (
        On::SigningKeys,
        &["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"],
    ),
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:PutItem"]),
];
/// The settings of single sign-on.
pub const SSO: Grants = &[(On::SsoSettings, &["secretsmanager:GetSecretValue"])];
/// Reading and writing memos.
pub const MEMOS: Grants = &[(On::BusTable, &["dynamodb:BatchGetItem", "dynamodb:PutItem"])];
/// Taking one.
pub const MEMOS_TAKE: Grants = &[(On::BusTable, &["dynamodb:GetItem", "dynamodb:UpdateItem"])];
/// The depth of a queue.
pub const QUEUES_DEPTH: Grants = &[(On::ConsumerQueues, &["sqs:GetQueueAttributes"])];
/// Deleting dead letters, with the audit entry.
pub const DEAD_LETTERS_DELETE: Grants = &[(On::BusTable, &["dynamodb:DeleteItem", "dynamodb:PutItem"])];
/// Hashing asks nobody.
pub const HASHER: Grants = &[];
/// The audit, read; it is written with what it tells of.
pub const AUDIT: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Adding an entry that belongs to no other write.
pub const AUDIT_APPEND: Grants = &[(On::BusTable, &["dynamodb:PutItem"])];

/// Receiving and settling. What is rejected becomes a dead letter.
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
/// How full a queue is.
pub const QUEUES_COUNT: Grants = &[
    (On::ConsumerQueues, &["sqs:GetQueueAttributes"]),
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:Query"]),
];
/// The age of a queue's oldest message.
pub const QUEUE_AGE: Grants = &[(On::Everything, &["cloudwatch:GetMetricStatistics"])];
/// A purge, an order to make a message a dead letter, and where a message is.
pub const QUEUE_CONTROL: Grants = &[
    (On::ConsumerQueues, &["sqs:GetQueueAttributes", "sqs:PurgeQueue"]),
    (
        On::BusTable,
        &["dynamodb:GetItem", "dynamodb:Query", "dynamodb:PutItem"],
    ),
    (On::BusList, &["dynamodb:Query"]),
];
/// What a job delivers.
pub const QUEUE_DELIVER: Grants = &[
    (On::ConsumerQueues, &["sqs:SendMessage"]),
    (On::BusTable, &["dynamodb:GetItem"]),
];
/// Looking at dead letters.
pub const DEAD_LETTERS_READ: Grants = &[
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:Query"]),
    (On::BusList, &["dynamodb:Query"]),
];
/// The newest dead letter of a queue.
pub const DEAD_LETTERS_NEWEST: Grants = &[(On::BusTable, &["dynamodb:Query"])];
/// Dead letters in the hands of a job.
pub const DEAD_LETTERS_TAKE: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:Query",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
        "dynamodb:ConditionCheckItem",
    ],
)];
/// Moving dead letters from their queue into the table.
pub const DEAD_LETTERS_MOVE: Grants = &[(
    On::BusTable,
    &["dynamodb:GetItem", "dynamodb:Query", "dynamodb:PutItem"],
)];

/// The newest publication of a message, whole.
pub const ARCHIVE_ONE: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
];
/// The publications that name one story.
pub const ARCHIVE_OF_STORY: Grants = &[
    (On::ArchiveTable, &["dynamodb:BatchGetItem"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
];
/// Lists of publications.
pub const ARCHIVE_LISTS: Grants = &[
    (On::ArchiveTable, &["dynamodb:Query", "dynamodb:BatchGetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
    (On::ArchiveByCorrelation, &["dynamodb:Query"]),
];
/// How far the archive is whole.
pub const ARCHIVE_WATERMARK: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem", "dynamodb:PutItem"]),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];
/// The same, without storing it.
pub const ARCHIVE_WATERMARK_READ: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
];
/// A range of time, as far as the archive is whole.
pub const ARCHIVE_RANGES: Grants = &[
    (
        On::ArchiveTable,
        &["dynamodb:Query", "dynamodb:GetItem", "dynamodb:PutItem"],
    ),
    (On::ArchiveQueue, &["sqs:GetQueueAttributes"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];
/// Archiving what the topics send.
pub const ARCHIVE_WRITE: Grants = &[
    (On::ArchiveTable, &["dynamodb:Query", "dynamodb:PutItem"]),
    (On::BusTable, &["dynamodb:GetItem"]),
];

/// The last snapshot of one story.
pub const SNAPSHOT_ONE: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::BusTable, &["dynamodb:GetItem"]),
];

/// Walking through the last snapshots.
pub const SNAPSHOTS_READ: Grants = &[(On::ArchiveTable, &["dynamodb:GetItem", "dynamodb:Query"])];
/// Listing snapshots by their last change.
pub const SNAPSHOTS_LIST: Grants = &[
    (On::ArchiveTable, &["dynamodb:GetItem"]),
    (On::ArchiveByChange, &["dynamodb:Query"]),
];

/// Giving the stories of earlier releases their snapshots.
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

/// Applying a changed retention to them.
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

/// Reading one story, and replacing it with an audit entry.
pub const STORY_REPLACE: Grants = &[(
    On::BusTable,
    &[
        "dynamodb:GetItem",
        "dynamodb:PutItem",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
    ],
)];

/// Reading the head of one story.
pub const STORY_ONE: Grants = &[(On::BusTable, &["dynamodb:GetItem"])];

/// The heads of several stories.
pub const STORY_HEADS: Grants = &[(On::BusTable, &["dynamodb:BatchGetItem"])];

/// Who published the snapshots of a story, and when.
pub const STORY_PUBLISHERS: Grants = &[
    (On::BusTable, &["dynamodb:GetItem"]),
    (On::ArchiveTable, &["dynamodb:BatchGetItem"]),
    (On::ArchiveByMessage, &["dynamodb:Query"]),
    (On::ArchiveByStory, &["dynamodb:Query"]),
];

/// The stories, to be looked at.
pub const STORIES: Grants = &[
    (On::BusTable, &["dynamodb:GetItem", "dynamodb:BatchGetItem"]),
    (On::BusList, &["dynamodb:Query"]),
];
/// Jobs, as operators make and end them; making one sends its first message.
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
/// Jobs, as who works at them writes them.
pub const JOBS_STEP: Grants = &[(
    On::BusTable,
    &["dynamodb:GetItem", "dynamodb:PutItem", "dynamodb:DeleteItem"],
)];
/// A replay's next message.
pub const REPLAY_ONWARD: Grants = &[(On::ReplayQueue, &["sqs:SendMessage"])];
/// A redrive's next message.
pub const REDRIVE_ONWARD: Grants = &[(On::RedriveQueue, &["sqs:SendMessage"])];

/// AWS documents the topic as their resource, and their requests name the subscription: policies have both.
const SUBSCRIPTION_CHANGES: &[&str] = &["sns:SetSubscriptionAttributes", "sns:Unsubscribe"];
/// Topics and queues that the registry does not know.
pub const ORPHANS: Grants = &[
    (On::Everything, &["sns:ListTopics", "sqs:ListQueues"]),
    (On::Topics, &["sns:ListTagsForResource"]),
    (On::ConsumerQueues, &["sqs:ListQueueTags"]),
];
/// The registry with what its entries have on AWS: topics, queues, subscriptions, alarms.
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
/// The sweeper: jobs sent again, what was begun brought to an end, what was deleted by hand made anew; and the teardown, which lists
/// the alarms.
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

/// Sending probes, and reading what topics have dropped.
pub const WATCHDOG: Grants = &[
    (On::WatchdogTopic, &["sns:Publish"]),
    (On::BusTable, &["dynamodb:Query"]),
    (On::Everything, &["cloudwatch:GetMetricStatistics"]),
];

/// The event source mappings of push consumers.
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
/// Tags for what is created. `DescribeSecret` returns those of the stack, and no key.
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

/// What Lambda asks of an event source in the name of the function that it feeds.
/// <https://docs.aws.amazon.com/lambda/latest/dg/services-sqs-configure.html>
const FED: &[&str] = &[
    "sqs:ReceiveMessage",
    "sqs:DeleteMessage",
    "sqs:GetQueueAttributes",
];
/// Fed by the archive's queue.
pub const FED_BY_ARCHIVE: Grants = &[(On::ArchiveQueue, FED)];
/// Fed by the queue of dead letters.
pub const FED_BY_DEAD_LETTERS: Grants = &[(On::DeadLettersQueue, FED)];
/// Fed by the queue of replays.
pub const FED_BY_REPLAYS: Grants = &[(On::ReplayQueue, FED)];
/// Fed by the queue of redrives.
pub const FED_BY_REDRIVES: Grants = &[(On::RedriveQueue, FED)];
/// Fed by the queues of push consumers.
pub const FED_BY_CONSUMERS: Grants = &[(On::ConsumerQueues, FED)];
