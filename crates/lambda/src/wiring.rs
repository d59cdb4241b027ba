//! Builds the ports of each function, and lists the IAM permissions that each function needs.
//!
//! A function's code can reach every port, but its IAM role allows only the calls of the ports that
//! it uses. [`PARTS`] lists those. `tests/lambda/policies.rs` compares the list with the roles in
//! `template.yaml`, and fails if a role allows more or less. The emulated stack enforces each
//! role's policy (`local-aws/policies`), so a call that is missing from the list is denied there.

use std::sync::Arc;

use storybus_aws::grants::{self, Grants};
use storybus_aws::{CachedConnections, CachedWorkspaces, SqsQueues};
use storybus_core::Ports;

use crate::metrics::timed;
use crate::ports::InlineHasher;
use crate::runtime::Deployment;

/// The ports without a cache of workspaces and clients, for functions that must see the latest
/// changes, such as the operator API and the jobs.
#[must_use]
pub fn all(deployment: &Deployment) -> Ports {
    let (clock, random) = (&deployment.clock, &deployment.random);
    let hasher = Arc::new(InlineHasher::new(random.clone()));
    deployment.aws.ports(clock.clone(), random.clone(), hasher)
}

/// The ports for publishing, pulling and pushing. They cache workspaces and clients, and thereby
/// the clients' permissions.
fn with_cached_permissions(deployment: &Deployment) -> Ports {
    let (aws, clock, random) = (&deployment.aws, &deployment.clock, &deployment.random);
    let fresh_for = deployment.settings.grants_cached;
    let workspaces = Arc::new(aws.workspaces(clock.clone(), random.clone()));
    let connections = Arc::new(aws.connections(clock.clone(), random.clone()));
    let connections = Arc::new(CachedConnections::new(connections, clock.clone(), fresh_for));
    let hasher = Arc::new(InlineHasher::new(random.clone()));
    let mut ports = aws.ports_with(connections, clock.clone(), random.clone(), hasher);
    ports.workspaces = Arc::new(CachedWorkspaces::new(workspaces, clock.clone(), fresh_for));
    ports
}

/// The ports of the function `publish`. The ledger and the topic record metrics for each step.
#[must_use]
pub fn publish(deployment: &Deployment) -> Ports {
    let mut ports = with_cached_permissions(deployment);
    let (ledger, topic) = timed(ports.ledger.clone(), ports.topic.clone(), &deployment.meter);
    ports.ledger = Arc::new(ledger);
    ports.topic = Arc::new(topic);
    ports
}

/// The ports of the function `pull`.
#[must_use]
pub fn pull(deployment: &Deployment) -> Ports {
    with_cached_permissions(deployment)
}

/// The ports of the function `push`. The queues are also returned as [`SqsQueues`], because only
/// that type can take over messages that Lambda has already received.
#[must_use]
pub fn push(deployment: &Deployment) -> (Ports, Arc<SqsQueues>) {
    let (aws, mut ports) = (&deployment.aws, with_cached_permissions(deployment));
    let archive = Arc::new(aws.archive(ports.clock.clone()));
    let queues = Arc::new(aws.queues(
        ports.connections.clone(),
        archive,
        ports.clock.clone(),
        ports.random.clone(),
    ));
    ports.queues = queues.clone();
    (ports, queues)
}

/// The ports of the function `token`, with the private signing keys. Clients are not cached, so a
/// disabled client gets no new token.
#[must_use]
pub fn token(deployment: &Deployment) -> Ports {
    Ports {
        keys: Arc::new(deployment.aws.secret_keys()),
        ..all(deployment)
    }
}

/// For each function, the ports that it uses and the IAM permissions that they need. Each label
/// names a port, or says what the permissions are for.
pub const PARTS: &[(&str, &[(&str, Grants)])] = &[
    (
        "publish",
        &[
            ("ledger", grants::LEDGER),
            ("topic", grants::TOPIC),
            ("archive, for late retries", grants::ARCHIVE_ONE),
            ("archive, for a late copy of a kill", grants::ARCHIVE_OF_STORY),
            ("snapshots, to explain a refusal", grants::SNAPSHOT_ONE),
            ("activity", grants::ACTIVITY_NOTE),
            ("memos, for resends after a restore", grants::MEMOS),
            ("workspaces", grants::REGISTRY_LOOK),
            ("connections", grants::REGISTRY_LOOK),
            ("rates", grants::RATES),
            ("keys", grants::PUBLIC_KEYS),
        ],
    ),
    (
        "pull",
        &[
            ("queues", grants::QUEUES),
            ("takedowns that are rejected", grants::TAKEDOWNS_REOPEN),
            ("memos", grants::MEMOS),
            ("snapshots", grants::SNAPSHOT_ONE),
            ("archive, for what is rejected", grants::ARCHIVE_ONE),
            ("workspaces", grants::REGISTRY_LOOK),
            ("connections", grants::REGISTRY_LOOK),
            ("keys", grants::PUBLIC_KEYS),
        ],
    ),
    (
        "push",
        &[
            ("queues", grants::QUEUES),
            ("takedowns that are rejected", grants::TAKEDOWNS_REOPEN),
            ("memos", grants::MEMOS),
            ("archive, for what is rejected", grants::ARCHIVE_ONE),
            ("workspaces, for the hold", grants::REGISTRY_LOOK),
            ("connections", grants::REGISTRY_LOOK),
            ("messages of the consumers' queues", grants::FED_BY_CONSUMERS),
        ],
    ),
    (
        "token",
        &[
            ("connections", grants::REGISTRY_LOOK),
            ("rates", grants::RATES),
            ("hasher", grants::HASHER),
            ("keys", grants::SECRET_KEYS),
            ("memos", grants::MEMOS_TAKE),
            ("memos, for signing out", grants::MEMOS),
            ("audit", grants::AUDIT_APPEND),
            ("single sign-on", grants::SSO),
        ],
    ),
    (
        "admin",
        &[
            // `admin` needs the ledger and the topic because a producer can publish from the
            // console.
            ("ledger", grants::LEDGER),
            ("topic", grants::TOPIC),
            ("rates", grants::RATES),
            ("memos", grants::MEMOS),
            ("archive, for one message and late retries", grants::ARCHIVE_ONE),
            ("dead_letters, to delete them", grants::DEAD_LETTERS_DELETE),
            ("queues", grants::QUEUES_COUNT),
            ("queue_control", grants::QUEUE_CONTROL),
            ("queue_control, for the oldest message", grants::QUEUE_AGE),
            ("dead_letters", grants::DEAD_LETTERS_READ),
            ("archive", grants::ARCHIVE_LISTS),
            ("archive, after a restore", grants::ARCHIVE_WATERMARK_READ),
            ("stories", grants::STORIES),
            ("stories, to repair them", grants::STORY_REPLACE),
            ("snapshots", grants::SNAPSHOT_ONE),
            ("snapshots, by their last change", grants::SNAPSHOTS_LIST),
            ("snapshots, for previews", grants::SNAPSHOTS_READ),
            ("jobs", grants::JOBS),
            ("takedowns", grants::TAKEDOWNS),
            ("activity", grants::ACTIVITY_READ),
            ("workspaces", grants::REGISTRY),
            ("connections", grants::REGISTRY),
            ("queues of push consumers", grants::PUSH_SOURCES),
            ("tags of new resources", grants::TAGS),
            ("audit", grants::AUDIT),
            ("audit, for downloads and dismissals", grants::AUDIT_APPEND),
            ("memos, for forms that were refused", grants::MEMOS_TAKE),
            ("single sign-on", grants::SSO),
            ("hasher", grants::HASHER),
            ("keys", grants::PUBLIC_KEYS),
        ],
    ),
    (
        "replay",
        &[
            ("queue_control", grants::QUEUE_DELIVER),
            ("archive", grants::ARCHIVE_RANGES),
            ("snapshots", grants::SNAPSHOTS_READ),
            ("snapshots, of one story", grants::SNAPSHOT_ONE),
            ("snapshots, of older stories", grants::SNAPSHOTS_FILL),
            ("stories", grants::STORY_REPLACE),
            ("stories, for a replay of the latest", grants::STORY_HEADS),
            ("eraser", grants::ERASER),
            ("takedowns", grants::TAKEDOWNS),
            ("blank takedowns", grants::BLANKS_ARCHIVE),
            ("ledger, for the kill of an erased story", grants::LEDGER),
            ("topic, for that kill", grants::TOPIC),
            ("archive, of an erased story", grants::ARCHIVE_LISTS),
            ("memos", grants::MEMOS),
            ("workspaces", grants::REGISTRY_LOOK),
            ("jobs", grants::JOBS_STEP),
            ("connections", grants::REGISTRY_LOOK),
            ("messages of its queue", grants::FED_BY_REPLAYS),
            ("its next message", grants::REPLAY_ONWARD),
        ],
    ),
    (
        "redrive",
        &[
            ("queue_control", grants::QUEUE_DELIVER),
            ("dead_letters", grants::DEAD_LETTERS_TAKE),
            ("stories", grants::STORY_ONE),
            ("stories, for outdated letters", grants::STORY_HEADS),
            ("snapshots", grants::SNAPSHOT_ONE),
            ("snapshots, of older stories", grants::SNAPSHOTS_FILL),
            ("archive, for the last phase", grants::ARCHIVE_LISTS),
            ("takedowns", grants::TAKEDOWNS),
            ("blank takedowns", grants::BLANKS_ARCHIVE),
            ("how far the archive is whole", grants::ARCHIVE_WATERMARK),
            ("workspaces", grants::REGISTRY_LOOK),
            ("jobs", grants::JOBS_STEP),
            ("connections", grants::REGISTRY_LOOK),
            ("messages of its queue", grants::FED_BY_REDRIVES),
            ("its next message", grants::REDRIVE_ONWARD),
        ],
    ),
    (
        "archive",
        &[
            ("archiver", grants::ARCHIVE_WRITE),
            ("copies for new filters", grants::ARCHIVE_COPIES),
            ("messages of its queue", grants::FED_BY_ARCHIVE),
        ],
    ),
    (
        "dead-letters",
        &[
            ("mover", grants::DEAD_LETTERS_MOVE),
            ("takedowns that are dead letters", grants::TAKEDOWNS_REOPEN),
            ("messages of its queue", grants::FED_BY_DEAD_LETTERS),
        ],
    ),
    ("activity", &[("refusals of a log", grants::ACTIVITY_STORE)]),
    (
        "setup",
        &[
            ("the first keys", grants::SECRET_KEYS_MAKE),
            ("sweeper and teardown", grants::SWEEPER),
            ("orphans", grants::ORPHANS),
            ("deleted workspaces", grants::WORKSPACE_PURGE),
            ("watchdog", grants::WATCHDOG),
            ("queues", grants::QUEUES_DEPTH),
            ("queues, for notices", grants::QUEUES_COUNT),
            ("queue_control, for the oldest message", grants::QUEUE_AGE),
            ("dead_letters, for their alarms", grants::DEAD_LETTERS_NEWEST),
            ("stories, to end their marks", grants::STORY_PUBLISHERS),
            ("snapshots, after an interrupted publish", grants::SNAPSHOT_ONE),
            ("archive, for the kill of an archived story", grants::ARCHIVE_ONE),
            ("memos", grants::MEMOS),
            ("queues of push consumers", grants::PUSH_SOURCES),
            ("tags of the stack", grants::TAGS),
            ("tags that it no longer has", grants::TAGS_REMOVE),
            ("how far the archive is whole", grants::ARCHIVE_WATERMARK),
            ("snapshots of older stories", grants::SNAPSHOTS_FILL),
            ("archive, to count messages", grants::SNAPSHOTS_READ),
            ("activity, to count refusals", grants::ACTIVITY_READ),
            ("takedowns", grants::TAKEDOWNS),
            ("queue_control, for takedowns", grants::TAKEDOWN_TRACE),
            ("archive, for the routes of older stories", grants::ARCHIVE_LISTS),
            ("jobs, for blank takedowns", grants::JOBS),
            ("retention of snapshots", grants::SNAPSHOTS_RETENTION),
        ],
    ),
];
