//! All ports of the bus on AWS.

use std::sync::Arc;

use storybus_core::Ports;
use storybus_core::ports::{Clock, Connections, Random, SecretHasher};

use crate::Aws;

impl Aws {
    /// The ports of a bus. Creating them calls nothing, so a program may use a few of them and have the permissions for those
    /// alone ([`grants`](crate::grants)).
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

    /// The same with a registry of connections of the caller's, such as one with a cache.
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
        Ports {
            ledger: Arc::new(self.ledger()),
            topic: Arc::new(self.topic()),
            queues: Arc::new(queues),
            queue_control: Arc::new(self.queue_control(clock.clone())),
            dead_letters: Arc::new(self.dead_letters(clock.clone())),
            snapshots: archive.clone(),
            eraser: archive.clone(),
            archive,
            stories: Arc::new(self.stories()),
            jobs: Arc::new(self.jobs(clock.clone(), random.clone())),
            activity: Arc::new(self.activity(clock.clone())),
            workspaces: Arc::new(self.workspaces(clock.clone(), random.clone())),
            connections,
            audit: Arc::new(self.audit()),
            memos: Arc::new(self.memos(clock.clone())),
            rates: Arc::new(self.rates()),
            keys: Arc::new(self.public_keys()),
            hasher,
            clock,
            random,
        }
    }
}
