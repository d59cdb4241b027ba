//! What the bus needs from an engine: one trait for each role.
//!
//! Each method documents what is atomic, which order holds, and what a repeated call does. The
//! suites of the testkit check these guarantees on every engine.
//!
//! A wrapper of a port denies `clippy::missing_trait_methods`. Otherwise a default method would
//! silently replace the engine's own. To count or to wake a task, use the [`BusObserver`].

pub mod activity;
pub mod archive;
pub mod audit;
pub mod clock;
pub mod connections;
pub mod dead_letters;
pub mod endpoints;
pub mod eraser;
pub mod error;
pub mod jobs;
pub mod keys;
pub mod ledger;
mod memo;
pub mod memos;
pub mod observer;
pub mod page;
pub mod queue_control;
pub mod queues;
pub mod random;
pub mod rates;
pub mod secret_hasher;
pub mod snapshots;
pub mod stores;
pub mod stories;
pub mod takedowns;
pub mod topic;
pub mod workspaces;

pub use activity::ActivityLog;
pub use archive::Archive;
pub use audit::AuditLog;
pub use clock::Clock;
pub use connections::Connections;
pub use dead_letters::DeadLetters;
pub use endpoints::Endpoints;
pub use eraser::Eraser;
pub use error::StoreError;
pub use jobs::Jobs;
pub use keys::SigningKeys;
pub use ledger::Ledger;
pub use memo::{Memo, PlainText};
pub use memos::Memos;
pub use observer::{BusEvent, BusObserver};
pub use queue_control::QueueControl;
pub use queues::Queues;
pub use random::Random;
pub use rates::Rates;
pub use secret_hasher::SecretHasher;
pub use snapshots::Snapshots;
pub use stores::{EngineCapabilities, EngineStores};
pub use stories::Stories;
pub use takedowns::Takedowns;
pub use topic::Topic;
pub use workspaces::Workspaces;
