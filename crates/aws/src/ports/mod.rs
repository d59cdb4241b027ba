//! The AWS implementations of the core's ports, and the code that assembles them into [`Ports`].

pub mod activity;
pub(crate) mod archive;
pub(crate) mod audit;
pub mod cached;
pub(crate) mod connections;
pub mod dead_letters;
pub(crate) mod jobs;
pub(crate) mod ledger;
pub(crate) mod memos;
pub mod queue_control;
pub mod queues;
pub(crate) mod rates;
pub(crate) mod signing_keys;
pub(crate) mod stories;
pub(crate) mod takedowns;
pub(crate) mod topic;
pub(crate) mod workspaces;

use std::sync::Arc;

use storybus_core::Ports;
use storybus_core::ports::{Clock, Connections, EngineCapabilities, EngineStores, Random, SecretHasher};

use crate::Aws;
use crate::registry::{MAX_CONSUMERS, MAX_WORKSPACES};
use crate::settling::FILTER_SETTLES_IN;

impl Aws {
    /// Creates all ports of a bus.
    ///
    /// This makes no call to AWS. So a program that uses only some of the ports needs the IAM
    /// permissions for those alone (see [`grants`](crate::grants)).
    #[must_use]
    pub fn ports(
        &self,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        hasher: Arc<dyn SecretHasher>,
    ) -> Ports {
        let connections = Arc::new(self.connections(clock.clone(), random.clone()));
        self.ports_with(connections, clock, random, hasher)
    }

    /// Like [`ports`](Self::ports), but with the caller's own [`Connections`], such as one with a
    /// cache.
    #[must_use]
    pub fn ports_with(
        &self,
        connections: Arc<dyn Connections>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        hasher: Arc<dyn SecretHasher>,
    ) -> Ports {
        let archive = Arc::new(self.archive(clock.clone()));
        let queues = self.queues(
            connections.clone(),
            archive.clone(),
            clock.clone(),
            random.clone(),
        );
        let config = self.config.clone();
        let capabilities = EngineCapabilities {
            sees_waiting: false, // SQS cannot list the messages in a queue
            snapshots_lag: true,
            serves_all_stored: false,
            filter_settles_in: FILTER_SETTLES_IN,
            purge_lasts: queue_control::PURGE_LASTS,
            role_arn_prefix: Some(format!("arn:{}:iam::{}:role/", config.partition, config.account)),
            max_workspaces: Some(MAX_WORKSPACES),
            max_consumers: Some(MAX_CONSUMERS),
            queue_url: Some(Arc::new(move |id| config.queue_url(&config.queue_name(id)))),
        };
        let stores = EngineStores {
            capabilities,
            ledger: Arc::new(self.ledger()),
            topic: Arc::new(self.topic()),
            queues: Arc::new(queues),
            queue_control: Arc::new(self.queue_control(clock.clone())),
            dead_letters: Arc::new(self.dead_letters(clock.clone())),
            snapshots: archive.clone(),
            takedowns: Arc::new(self.takedowns()),
            eraser: archive.clone(),
            archive,
            stories: Arc::new(self.stories()),
            jobs: Arc::new(self.jobs(clock.clone(), random.clone())),
            activity: Arc::new(self.activity(clock.clone())),
            workspaces: Arc::new(self.workspaces(clock.clone(), random.clone())),
            connections,
            audit: Arc::new(self.audit()),
            memos: Arc::new(self.memos(clock.clone())),
        };
        Ports {
            stores,
            rates: Arc::new(self.rates()),
            keys: Arc::new(self.public_keys()),
            hasher,
            clock,
            random,
        }
    }
}
