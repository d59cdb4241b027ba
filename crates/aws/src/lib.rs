//! Implements the ports of the core on AWS.
//!
//! DynamoDB stores the idempotency records, stories, jobs, dead letters, the archive, and the
//! *registry*: the workspaces and their clients. Messages are published to SNS FIFO topics, and
//! consumers receive them from SQS FIFO queues.
//!
//! - `ports` implements the ports, in modules that are named after them.
//! - `upkeep` maintains a stack: the *sweep* (the repairs that the *sweeper* makes every five
//!   minutes), the restore of a table, and the *teardown* (the cleanup when the stack is deleted).
//! - `call` decides what a failed request means, and when it may be retried.
//! - `config` derives the names of a deployment's resources.
//! - `dynamodb::keys` defines the keys of the tables' items.
//!
//! If code depends on what DynamoDB, SNS or SQS guarantees, say so in a comment and link to the
//! source.

mod arrived;
mod call;
pub mod clients;
pub mod config;
pub mod damage;
mod dynamodb;
mod endpoints;
mod erasures;
pub mod grants;
mod lambda_api;
pub mod limits;
mod pace;
mod partition;
mod pending;
mod ports;
mod push_sources;
mod queue_metrics;
pub mod registry;
pub mod resources;
mod settling;
mod sns_attributes;
mod sso;
mod upkeep;

pub use arrived::{Arrived, REDELIVERY};
pub use call::{CONNECT_TIMEOUT, sdk_behavior};
pub use clients::Aws;
pub use config::{ARCHIVE_SETTLE, Config};
pub use endpoints::MessageService;
pub use partition::{AwsPartition, service_endpoint};
pub use ports::activity::DynamoActivity;
pub use ports::archive::{Archiver, DynamoArchive};
pub use ports::audit::DynamoAudit;
pub use ports::cached::{CachedConnections, CachedWorkspaces, FRESH_FOR};
pub use ports::connections::DynamoConnections;
pub use ports::dead_letters::{DynamoDeadLetters, Moved, Mover};
pub use ports::jobs::DynamoJobs;
pub use ports::ledger::DynamoLedger;
pub use ports::memos::DynamoMemos;
pub use ports::queue_control::SqsQueueControl;
pub use ports::queues::SqsQueues;
pub use ports::rates::DynamoRates;
pub use ports::signing_keys::{DynamoKeys, SecretKeys, Signs};
pub use ports::stories::DynamoStories;
pub use ports::topic::SnsTopic;
pub use ports::workspaces::DynamoWorkspaces;
pub use ports::{activity, cached, dead_letters, queue_control, queues};
pub use push_sources::PushSources;
pub use upkeep::orphans::Orphans;
pub use upkeep::sweeper::Sweeper;
pub use upkeep::{restore, sweeper};
