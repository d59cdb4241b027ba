//! The ports of the bus on SQLite, for one machine.
//!
//! A [`Store`] is one directory with one database, opened by one process.
//!
//! - `ports`: one module for each port. `ports::archive` compresses older messages.
//! - `write::writer`: one thread decides publishes, receives and settlements in memory. It appends them to the commit
//!   `log`, syncs, and answers.
//! - `write::applier`: one thread writes to the database: the log in large batches, and all other commands.
//! - `reader`: threads that only read, each with its own connection. Most reads wait for the applier first.
//! - `disk`: the files. `disk::vfs` checks every page.
//! - `upkeep`: `sweep` removes expired rows, and `repair` reads what SQLite cannot.

mod context;
mod disk;
mod error;
mod inner;
mod messages;
mod notes;
mod ports;
mod reader;
mod recent_stories;
mod registry;
mod rows;
mod schema;
mod snapshot_copy;
mod status;
mod store;
mod time;
mod unapplied_snapshots;
mod upkeep;
mod write;
mod zstd_context;

#[doc(hidden)]
pub use disk::database_file::open_database;
pub use error::OpenError;
pub use ports::activity::SqliteActivityLog;
pub use ports::archive::{ArchiveLimits, SqliteArchive};
pub use ports::audit::SqliteAuditLog;
pub use ports::connections::SqliteConnections;
pub use ports::dead_letters::SqliteDeadLetters;
pub use ports::eraser::SqliteEraser;
pub use ports::jobs::SqliteJobs;
pub use ports::ledger::SqliteLedger;
pub use ports::memos::SqliteMemos;
pub use ports::queue_control::SqliteQueueControl;
pub use ports::queues::SqliteQueues;
pub use ports::snapshots::SqliteSnapshots;
pub use ports::stories::SqliteStories;
pub use ports::takedowns::SqliteTakedowns;
pub use ports::topic::SqliteTopic;
pub use ports::workspaces::SqliteWorkspaces;
pub use status::StoreHealth;
pub use store::{Store, StoreOptions};
pub use upkeep::backup::{BackupError, Copied, RestoredBus, backup, restore};
pub use upkeep::check::{Checked, Finding, check};
pub use upkeep::repair::repair;
pub use upkeep::summary::{DataContent, DataSummary, summarize};
#[doc(hidden)]
pub use write::log::SyncHook;
