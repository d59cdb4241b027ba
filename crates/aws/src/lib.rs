//! The ports on AWS: records, stories, registry, jobs, dead letters and the archive on DynamoDB, publication on SNS FIFO, queues on
//! SQS FIFO.
//!
//! `ports` has one module for each port, named as in the core, and `upkeep` the maintenance of a stack. `call` says what a
//! failed request means and when it may be made again, `config` names everything of a deployment, and `dynamodb::keys` the items
//! of its tables. What DynamoDB, SNS and SQS do and do not promise is told where it
//! decides something, with its source.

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
mod queue_age;
pub mod registry;
pub mod resources;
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
pub use ports::cached::{CachedConnections, CachedWorkspaces};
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
