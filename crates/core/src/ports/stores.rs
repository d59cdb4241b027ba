//! An engine as one value: its ports and its capabilities.

use std::sync::Arc;
use std::time::Duration;

use storybus_protocol::id::ConnectionId;

use super::{
    ActivityLog, Archive, AuditLog, Connections, DeadLetters, Eraser, Jobs, Ledger, Memos, QueueControl,
    Queues, Snapshots, Stories, Takedowns, Topic, Workspaces,
};

/// The ports that an engine implements.
#[derive(Clone)]
pub struct EngineStores {
    /// How this engine differs from others.
    pub capabilities: EngineCapabilities,
    /// Records and stories.
    pub ledger: Arc<dyn Ledger>,
    /// Publication.
    pub topic: Arc<dyn Topic>,
    /// The consumers' queues.
    pub queues: Arc<dyn Queues>,
    /// The same in an operator's hands.
    pub queue_control: Arc<dyn QueueControl>,
    /// The consumers' dead letters.
    pub dead_letters: Arc<dyn DeadLetters>,
    /// What was published.
    pub archive: Arc<dyn Archive>,
    /// The stories.
    pub stories: Arc<dyn Stories>,
    /// The last snapshot of each story.
    pub snapshots: Arc<dyn Snapshots>,
    /// The takedowns that some consumer may lack.
    pub takedowns: Arc<dyn Takedowns>,
    /// Erasure of stories.
    pub eraser: Arc<dyn Eraser>,
    /// Replays and redrives.
    pub jobs: Arc<dyn Jobs>,
    /// What was refused.
    pub activity: Arc<dyn ActivityLog>,
    /// The registry of workspaces.
    pub workspaces: Arc<dyn Workspaces>,
    /// The registry of connections.
    pub connections: Arc<dyn Connections>,
    /// The audit.
    pub audit: Arc<dyn AuditLog>,
    /// Small values that expire.
    pub memos: Arc<dyn Memos>,
}

/// Returns the URL of a consumer's queue.
pub type QueueUrlBuilder = Arc<dyn Fn(&ConnectionId) -> String + Send + Sync>;

/// The differences between engines that operations must know. Each engine states all of them.
#[derive(Clone)]
pub struct EngineCapabilities {
    /// Whether [`QueueControl::trace`] sees messages that wait or are in flight. If not, a message
    /// that was put into a queue and is not a dead letter may still be there.
    pub sees_waiting: bool,
    /// Whether a snapshot is stored some time after its publication, and not in the same transaction.
    pub snapshots_lag: bool,
    /// Whether only the engine's sweeper ends the retention of a snapshot. If not, the bus hides one that is
    /// too old, because the engine may delete it days later.
    pub serves_all_stored: bool,
    /// How long the former filter, or none, may still apply to new messages after a filter was written.
    pub filter_settles_in: Duration,
    /// For how long after a purge it may still delete the messages that arrive.
    pub purge_lasts: Duration,
    /// How the ARN of a connection's role must begin. `None` if roles are stored but not used.
    pub role_arn_prefix: Option<String>,
    /// The most workspaces, if there is a limit.
    pub max_workspaces: Option<u32>,
    /// The most consumers of a workspace, if there is a limit.
    pub max_consumers: Option<u32>,
    /// Where consumers read their queues with an SQS client. `None` if only the bus reads them.
    pub queue_url: Option<QueueUrlBuilder>,
}
