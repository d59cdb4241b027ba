//! The ports of the bus on SQLite, for one machine.
//!
//! A [`Store`] is one directory with one database, opened by one process.
//!
//! - `writer`: one thread does all writes. It runs all waiting commands in one transaction.
//! - `reader`: threads that only read, each with its own connection.
//! - `durability`: a commit is not synced by itself. The server waits at the
//!   [barrier](Store::barrier) before it sends an answer, and one sync serves all commits until
//!   then.
//! - `checkpoint`: copies the write-ahead log into the database.
//! - `archive`: compresses older messages.
//! - `sweep`: removes expired rows.
//!
//! The other files are named after the port that they implement.

mod activity;
mod archive;
mod audit;
mod backup;
mod check;
mod checkpoint;
mod connections;
mod dead_letters;
mod directory;
mod durability;
mod eraser;
mod error;
mod inner;
mod jobs;
mod ledger;
mod memos;
mod messages;
mod notes;
mod queue_control;
mod queues;
mod reader;
mod recent_stories;
mod registry;
mod room;
mod rows;
mod schema;
mod snapshot_copy;
mod snapshots;
mod store;
mod stories;
mod sweep;
mod time;
mod topic;
mod workspaces;
mod writer;
mod zstd_context;

pub use activity::SqliteActivityLog;
pub use archive::{ArchiveLimits, SqliteArchive};
pub use audit::SqliteAuditLog;
pub use backup::{BackupError, Copied, backup, restore};
pub use check::{Checked, Finding, check};
pub use checkpoint::CheckpointLimits;
pub use connections::SqliteConnections;
pub use dead_letters::SqliteDeadLetters;
#[doc(hidden)]
pub use durability::Point;
pub use eraser::SqliteEraser;
pub use error::OpenError;
pub use jobs::SqliteJobs;
pub use ledger::SqliteLedger;
pub use memos::SqliteMemos;
pub use queue_control::SqliteQueueControl;
pub use queues::SqliteQueues;
pub use snapshots::SqliteSnapshots;
pub use store::{Store, StoreOptions};
pub use stories::SqliteStories;
pub use topic::SqliteTopic;
pub use workspaces::SqliteWorkspaces;
