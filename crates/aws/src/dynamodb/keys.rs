//! Builds the keys of all DynamoDB items, and lists every kind of item.
//!
//! Both tables have a partition key `pk` and a sort key `sk`, which are strings. Ids consist of
//! `[A-Za-z0-9_-]`, so `#` can separate them. The bus's main table has one sparse, keys-only global
//! secondary index, `by_list` (`list_pk`, `list_sk`). It lists items that are in different
//! partitions. A *connection* is a client of the bus: a producer, a consumer or an operator.
//!
//! | item | pk | sk | by_list | who writes it |
//! |---|---|---|---|---|
//! | idempotency record of a message | `REC#<workspace>#<message id>` | `-` | | `ledger` |
//! | story | `STORY#<workspace>#<digest, hex>` | `-` | `STORIES#<workspace>` (`TOMBSTONES#<workspace>` if erased), creation time | `ledger` |
//! | open takedown | `TAKEDOWNS` | `<workspace>#<digest, hex>` | | `ledger`, `takedowns` |
//! | workspace | `WORKSPACES` | its id | | `workspaces`, counters by `connections` |
//! | number of workspaces | `WORKSPACES#` | `-` | | `workspaces` |
//! | connection | `CONN#<id>` | `-` | | `connections` |
//! | list entry of a connection | `CONNS#<workspace or ->#<kind>` | its id | | `connections` |
//! | owner of a `system_id` | `SYSTEM#<digest, hex>` | `-` | | `connections` |
//! | owner of an AWS role | `ROLE#<workspace>#<account>/<role name>` | `-` | | `connections` |
//! | number of operators that can log in | `OPERATORS` | `-` | | `connections` |
//! | unfinished creation, update or deletion of AWS resources | `PENDING` | a consumer's or workspace's id | | `pending` |
//! | audit entry | `AUDIT` | time and order | | with each write of an operator |
//! | job | `JOB#<id>` | `-` | | `jobs` |
//! | list entry of a job | `JOBS#<workspace>` | time and id | | `jobs` |
//! | list entry of an unfinished job | `UNFINISHED` | time and id | | `jobs` |
//! | dead letter | `DEAD#<consumer>` | position | `DIED#<workspace>#<message id>`, consumer and position | `dead_letters` |
//! | marker that a message has become a dead letter | `DIED#<consumer>` | SQS's message id | | `dead_letters` |
//! | rejection that is deferred until the next receive | `REJECTED#<consumer>` | SQS's message id | | `dead_letters` |
//! | a recent erasure | `ERASURES#<workspace>` | time and story | | `erasures` |
//! | a period in which SNS may apply a consumer's former filter | `SETTLING#<workspace>` | its end, and the consumer | | `settling` |
//! | how far the audit log was searched for deleted workspaces | `DELETIONS` | `-` | | `deleted_workspaces` |
//! | when a queue was last purged | `PURGED#<workspace>` | consumer | | `queue_control` |
//! | refused publish | `REFUSED#<workspace>#<day>` | time and log event | | `activity` |
//! | its copy for the producer's status, kept for some hours | `REFUSED#<workspace>#of#<producer>` | the same | | `activity` |
//! | token bucket | `RATE#<digest, hex>` | `-` | | `rates` |
//! | memo | `MEMO#<key>` | `-` | | `memos` |
//! | public keys | `KEYS` | `-` | | `signing_keys` |
//! | the key that signs receipt handles | `SEAL` | `-` | | `queues` |
//! | progress of applying the stack's tags and settings to resources | `TAGS` | `-` | | `retag` |
//! | request to apply all consumers' settings again | `TAGS` | `reapply` | | `retag` |
//! | what the table was restored from (in both tables) | `#restored` | `-` | | `restore` |
//! | marker that the stack is being deleted | `CLOSING` | `-` | | `teardown` |
//!
//! The table of the archive is written by the module `archive`. A message should fit into one write
//! unit of 1 kB. Attribute names count towards that size, so they are short. All indexes are
//! keys-only, and the first three have the table's sort key.
//!
//! | item | pk | sk | attributes |
//! |---|---|---|---|
//! | published message | `<workspace>#<hour since 1970, 7 digits>#<shard>` | its place: `<time, ms>-<shard>-<sequence>-<message id>` | `b` body, `h` metadata, `t` trace context, `e` story epoch, `x` checksums; index keys `m`, `s`, `c` |
//! | directory entry of a partition | `<workspace>#buckets` | `<hour>#<shard>` | |
//! | time before which the archive is complete | `#watermark` | `-` | `until` |
//! | history of the retention setting | `#retention` | `-` | `periods` |
//! | last snapshot of a story | `<workspace>#snapshots#<shard>` | the story's digest | `b`, `h`, `t`, `e`, `x`; `p` is the message's `sk`, `k` its `c`, and `n` its sequence number |
//! | unfinished copies of a story's snapshots | `<workspace>#copies#<digest, hex>` | `-` | `doc` |
//! | progress of backfilling the snapshots of older stories | `<workspace>#snapshots` | `fill` | `after`, `done` |
//! | progress of applying a new retention to snapshots | `<workspace>#snapshots` | `retention` | `seconds`, `start_at`, `after`, `done` |
//!
//! | index | key | value |
//! |---|---|---|
//! | `by_message` | `m` | `<workspace>#<message id>` |
//! | `by_story` | `s` | `<workspace>#<story digest>` |
//! | `by_correlation` | `c` | `<workspace>#<correlation id>` |
//! | `by_change` | `pk` | a shard of snapshots; the sort key is `p`, the place |
//!
//! In this table, message ids, correlation ids and story digests (16 bytes each) are written as 22
//! characters of unpadded base64url.

use sha2::{Digest, Sha256};
use storybus_core::domain::connection::AwsRole;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::record::{RecordKey, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_protocol::id::{ConnectionId, ConnectionKind, JobId, MessageId, WorkspaceId};

use crate::dynamodb::item::{Item, key};

/// The sort key of an item that is alone under its partition key.
pub(crate) const ONLY: &str = "-";

/// The key of a message's idempotency record.
pub(crate) fn record(of: &RecordKey) -> Item {
    key(record_name(of), ONLY)
}

/// The partition key of a message's idempotency record.
pub(crate) fn record_name(of: &RecordKey) -> String {
    format!("REC#{}#{}", of.workspace, of.message_id)
}

/// The key of a story's state.
pub(crate) fn story(of: &StoryKey) -> Item {
    key(format!("STORY#{}#{}", of.workspace, hex(&of.digest)), ONLY)
}

/// The partition of all open takedowns.
pub(crate) const TAKEDOWNS: &str = "TAKEDOWNS";

/// The key of a story's open takedown.
pub(crate) fn takedown(of: &StoryKey) -> Item {
    key(TAKEDOWNS, takedown_place(of))
}

/// The beginning of the sort keys of a workspace's open takedowns.
pub(crate) fn takedowns_of(workspace: &WorkspaceId) -> String {
    format!("{workspace}#")
}

/// The sort key of an open takedown.
pub(crate) fn takedown_place(of: &StoryKey) -> String {
    takedowns_of(&of.workspace) + &hex(&of.digest)
}

/// The story that such a sort key names.
pub(crate) fn story_of_takedown(place: &str) -> Option<StoryKey> {
    let (workspace, digest) = place.split_once('#')?;
    Some(StoryKey {
        workspace: workspace.parse().ok()?,
        digest: u128::from_str_radix(digest, 16).ok()?.to_be_bytes(),
    })
}

/// The partition in the index `by_list` that lists a workspace's stories.
pub(crate) fn stories(of: &WorkspaceId) -> String {
    format!("STORIES#{of}")
}

/// The partition in the index `by_list` that lists a workspace's erased stories.
pub(crate) fn tombstones(workspace: &WorkspaceId) -> String {
    format!("TOMBSTONES#{workspace}")
}

/// The partition of a workspace's recent erasures.
pub(crate) fn erasures(workspace: &WorkspaceId) -> String {
    format!("ERASURES#{workspace}")
}

/// The partition of the periods in which a workspace's subscriptions are settling.
pub(crate) fn settling(workspace: &WorkspaceId) -> String {
    format!("SETTLING#{workspace}")
}

/// The key of the archiver's note on the copies of a story's snapshots.
pub(crate) fn copies(workspace: &WorkspaceId, story: &[u8; 16]) -> Item {
    key(format!("{workspace}#copies#{}", hex(story)), ONLY)
}

/// Stories that a process creates in the same millisecond are numbered, to keep their order. This
/// is the highest such number, because the sort key has six digits for it.
pub(crate) const LAST_PLACE: u32 = 999_999;

/// A story's sort key in the index `by_list`: its creation time, its number within that
/// millisecond, and the digest of its id.
pub(crate) fn place_of_story(of: &StoryKey, begun_at: Millis, place: u32) -> String {
    format!("{:013}{place:06}{}", begun_at.0.max(0), hex(&of.digest))
}

/// Whether a text has the format that [`place_of_story`] produces.
pub(crate) fn is_place_of_story(text: &str) -> bool {
    let lower = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    text.len() == 13 + 6 + 32
        && text.as_bytes()[..19].iter().all(u8::is_ascii_digit)
        && text.as_bytes()[19..].iter().copied().all(lower)
}

/// The key of a token bucket. The bucket's name is hashed, because it contains ids and network
/// addresses and can have any length.
pub(crate) fn rate(bucket: &str) -> Item {
    key(
        format!("RATE#{}", hex(&Sha256::digest(bucket.as_bytes())[..16])),
        ONLY,
    )
}

/// The key of a memo, which is a small value that expires.
pub(crate) fn memo(name: &str) -> Item {
    key(format!("MEMO#{name}"), ONLY)
}

/// The partition of all workspaces.
pub(crate) const WORKSPACES: &str = "WORKSPACES";
/// The partition that tracks unfinished creations, updates and deletions of AWS resources.
pub(crate) const PENDING: &str = "PENDING";
/// The partition of the audit log.
pub(crate) const AUDIT: &str = "AUDIT";
/// The partition that lists the unfinished jobs.
pub(crate) const UNFINISHED: &str = "UNFINISHED";

/// The key of a workspace.
pub(crate) fn workspace(id: &WorkspaceId) -> Item {
    key(WORKSPACES, id.as_str())
}

/// The key of the item that counts the workspaces.
pub(crate) fn workspace_count() -> Item {
    key("WORKSPACES#", ONLY)
}

/// The key of a connection: a producer, a consumer or an operator.
pub(crate) fn connection(id: &str) -> Item {
    key(format!("CONN#{id}"), ONLY)
}

/// The partition that lists a workspace's connections of one kind. Operators are listed without a
/// workspace.
pub(crate) fn connections_of(workspace: Option<&WorkspaceId>, kind: ConnectionKind) -> String {
    let kind = match kind {
        ConnectionKind::Producer => "producer",
        ConnectionKind::Consumer => "consumer",
        ConnectionKind::Operator => "operator",
    };
    format!("CONNS#{}#{kind}", workspace.map_or("-", WorkspaceId::as_str))
}

/// The key of the item that says which producer owns a `system_id`. The id is hashed, because it
/// may be any text.
pub(crate) fn system(system_id: &str) -> Item {
    key(format!("SYSTEM#{}", hex(&Sha256::digest(system_id))), ONLY)
}

/// The key of the item that says which client of a workspace owns an IAM role.
pub(crate) fn role(workspace: &WorkspaceId, role: AwsRole<'_>) -> Item {
    key(format!("ROLE#{workspace}#{}/{}", role.account, role.name), ONLY)
}

/// The key of the item with the public keys that verify access tokens.
pub(crate) fn public_keys() -> Item {
    key("KEYS", ONLY)
}

/// The key of the item with the secret that signs receipt handles.
pub(crate) fn seal() -> Item {
    key("SEAL", ONLY)
}

/// The key of the item that tracks how far the stack's tags and settings have been applied to the
/// resources that the bus created.
pub(crate) fn tags() -> Item {
    key("TAGS", ONLY)
}

/// The key of the item whose presence asks the sweep to apply all consumers' settings again.
pub(crate) fn reapply_request() -> Item {
    key("TAGS", "reapply")
}

/// The key of the item whose presence means that the stack is being deleted.
pub(crate) fn closing() -> Item {
    key("CLOSING", ONLY)
}

/// The archive's partition for one hour and shard of a workspace.
pub(crate) fn archive_partition(workspace: &str, hour: i64, shard: u8) -> String {
    format!("{workspace}#{hour:07}#{shard}")
}

/// The partition that lists which archive partitions a workspace has: its directory.
pub(crate) fn archive_directory(workspace: &str) -> String {
    format!("{workspace}#buckets")
}

/// The sort key of a partition's entry in the [`archive_directory`].
pub(crate) fn archive_entry(hour: i64, shard: u8) -> String {
    format!("{hour:07}#{shard}")
}

/// A partition key for the archive's indexes. `sixteen` is a message id, correlation id or story
/// digest: 16 bytes in base64url.
pub(crate) fn archive_index(workspace: &str, sixteen: &str) -> String {
    format!("{workspace}#{sixteen}")
}

/// The key of the archive's watermark: the time before which all messages are archived.
pub(crate) fn watermark() -> Item {
    key("#watermark", ONLY)
}

/// The key of the item with the history of the archive's retention setting.
pub(crate) fn retention_history() -> Item {
    key("#retention", ONLY)
}

/// The key of the item that says how far the audit log was searched for deleted workspaces.
pub(crate) fn deletions_cursor() -> Item {
    key("DELETIONS", ONLY)
}

/// The partition of a consumer's deferred rejections: rejected messages that are still in the
/// queue, and become dead letters when they are next received.
pub(crate) fn deferred_rejections(consumer: &ConnectionId) -> String {
    format!("REJECTED#{consumer}")
}

/// The partition of a consumer's dead letters.
pub(crate) fn dead_letters(of: &ConnectionId) -> String {
    format!("DEAD#{of}")
}

/// The partition in the index `by_list` that lists one message's dead letters, for all consumers.
pub(crate) fn dead_letters_of_message(workspace: &WorkspaceId, message_id: MessageId) -> String {
    format!("DIED#{workspace}#{message_id}")
}

/// The key of the item whose presence means that an SQS message has become a dead letter.
pub(crate) fn died(consumer: &ConnectionId, sqs_message_id: &str) -> Item {
    key(format!("DIED#{consumer}"), sqs_message_id)
}

/// The partition that holds the last purge time of each queue of a workspace.
pub(crate) fn purges(of: &WorkspaceId) -> String {
    format!("PURGED#{of}")
}

/// The key of the item with the time of a queue's last purge.
pub(crate) fn purged(queue: &QueueKey) -> Item {
    key(purges(&queue.workspace), queue.consumer.as_str())
}

/// The key of the item that counts the operators who can log in.
pub(crate) fn operators() -> Item {
    key("OPERATORS", ONLY)
}

/// The key of the item that says what a table was restored from.
pub(crate) fn restored() -> Item {
    key("#restored", ONLY)
}

/// The key of the item that tracks an unfinished change to the AWS resources of a workspace or a
/// consumer. Their ids cannot collide, because they begin with different letters.
pub(crate) fn pending(id: &str) -> Item {
    key(PENDING, id)
}

/// The key of a job.
pub(crate) fn job(id: &str) -> Item {
    key(format!("JOB#{id}"), ONLY)
}

/// The partition that lists a workspace's jobs.
pub(crate) fn jobs_of(workspace: &WorkspaceId) -> String {
    format!("JOBS#{workspace}")
}

/// A job's sort key in the lists of jobs, which orders them by creation time and then by id. The id
/// comes last and cannot contain `#`, so an id sorts after every prefix of it.
pub(crate) fn job_place(created_at: Millis, id: Option<&JobId>) -> String {
    format!("{}#{}", ordered(created_at), id.map_or("", JobId::as_str))
}

/// The partition of a workspace's refused publishes of one day. `day` counts from 1970.
pub(crate) fn refusals_of(workspace: &WorkspaceId, day: i64) -> String {
    format!("REFUSED#{workspace}#{day}")
}

/// The partition of a producer's latest refused publishes.
pub(crate) fn refusals_of_producer(workspace: &WorkspaceId, producer: &ConnectionId) -> String {
    format!("REFUSED#{workspace}#of#{producer}")
}

/// Formats a time as 20 digits that sort chronologically as a string. Flipping the sign bit makes
/// this hold for negative times too.
pub(crate) fn ordered(at: Millis) -> String {
    format!("{:020}", at.0.cast_unsigned() ^ (1 << 63))
}

/// Encodes bytes as lower-case hexadecimal.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The partition for one shard of the last snapshots of a workspace's stories.
pub(crate) fn snapshots(workspace: &WorkspaceId, shard: u8) -> String {
    format!("{workspace}#snapshots#{shard}")
}

/// The key of the item with the progress of a maintenance task on snapshots: `fill` or `retention`.
pub(crate) fn snapshot_upkeep(workspace: &WorkspaceId, task: &str) -> Item {
    key(format!("{workspace}#snapshots"), task)
}
