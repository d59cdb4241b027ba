//! What a suite needs of an engine.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::Ports;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{
    ActivityLog, Archive, AuditLog, Clock, Connections, DeadLetters, Eraser, Jobs, Ledger, Memos,
    QueueControl, Queues, Random, Snapshots, Stories, Topic, Workspaces,
};

use crate::clock::{FakeClock, START};
use crate::hasher::PlainHasher;
use crate::keys::FixedKeys;
use crate::rates::FreeRates;

/// The ports that an engine implements.
#[derive(Clone)]
pub struct Stores {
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

impl Stores {
    /// All ports on one engine.
    pub fn of<E>(engine: &Arc<E>) -> Self
    where
        E: Ledger
            + Topic
            + Queues
            + QueueControl
            + DeadLetters
            + Archive
            + Stories
            + Snapshots
            + Eraser
            + Jobs
            + ActivityLog
            + Workspaces
            + Connections
            + AuditLog
            + Memos
            + 'static,
    {
        Self {
            ledger: engine.clone(),
            topic: engine.clone(),
            queues: engine.clone(),
            queue_control: engine.clone(),
            dead_letters: engine.clone(),
            archive: engine.clone(),
            stories: engine.clone(),
            snapshots: engine.clone(),
            eraser: engine.clone(),
            jobs: engine.clone(),
            activity: engine.clone(),
            workspaces: engine.clone(),
            connections: engine.clone(),
            audit: engine.clone(),
            memos: engine.clone(),
        }
    }
}

/// All ports of a bus on these stores: hashing a secret costs nothing, no rate is limited, the signing key is public.
#[must_use]
pub fn ports(stores: &Stores, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> Ports {
    Ports {
        clock,
        random,
        ledger: Arc::clone(&stores.ledger),
        topic: Arc::clone(&stores.topic),
        queues: Arc::clone(&stores.queues),
        queue_control: Arc::clone(&stores.queue_control),
        dead_letters: Arc::clone(&stores.dead_letters),
        archive: Arc::clone(&stores.archive),
        stories: Arc::clone(&stores.stories),
        snapshots: Arc::clone(&stores.snapshots),
        eraser: Arc::clone(&stores.eraser),
        jobs: Arc::clone(&stores.jobs),
        activity: Arc::clone(&stores.activity),
        workspaces: Arc::clone(&stores.workspaces),
        connections: Arc::clone(&stores.connections),
        audit: Arc::clone(&stores.audit),
        memos: Arc::clone(&stores.memos),
        rates: Arc::new(FreeRates),
        hasher: Arc::new(PlainHasher),
        keys: Arc::new(FixedKeys::default()),
    }
}

/// One engine with its data.
#[async_trait]
pub trait Engine: Send + Sync {
    /// Its ports.
    fn stores(&self) -> Stores;

    /// Closes it and opens it again on the same data. Called only when the engine has [`Ability::Reopen`].
    async fn reopen(&mut self);

    /// Comes back when what was written is seen everywhere: a new subscription, a changed filter.
    async fn settle(&self) {}

    /// Does at once, and to its end, what it does in the background with what it has stored: comes back when everything
    /// that it would store in another form some day is in that form.
    async fn compact(&self) {}

    /// Removes at once what it would remove in the background.
    async fn sweep(&self) {}
}

/// More than the 2,048 messages that the archive on SQLite leaves uncompacted.
pub(super) const MANY: u64 = 2500;

/// Makes engines.
#[async_trait]
pub trait Factory: Send + Sync {
    /// A fresh, empty engine that takes its time from this clock.
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine>;

    /// When their clock begins: an engine on a service begins at the service's time.
    fn begins(&self) -> Millis {
        START
    }

    /// Whether explorations record and publish in one transaction, after their prologue.
    fn in_one_transaction(&self) -> bool {
        false
    }

    /// A number of messages that its archive neither keeps nor reads in one piece.
    fn many(&self) -> u64 {
        MANY
    }

    /// What its engines cannot do.
    fn lacks(&self) -> &[Ability] {
        &[]
    }
}

/// Something that not every engine can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// Its time is the test's clock. An engine on a service has the service's time.
    Time,
    /// It keeps its data when it is closed and opened again.
    Reopen,
    /// Its topic checks the claim in the same transaction.
    Claims,
    /// Its counts are exact.
    Counts,
    /// It knows when a message that died came into its queue: SQS forgets that when it moves one to a FIFO queue of dead letters, so
    /// the letters are in the order in which they died.
    Arrivals,
    /// It sees where in a queue a message is: nobody can look into an SQS queue. Dead letters and purges it tells.
    Traces,
    /// Handles end with a purge: SQS takes a deletion of what a purge took for done.
    Purges,
    /// Deliveries of a job are fenced by its turn, in the same transaction: on AWS a job has one runner.
    Turns,
    /// A queue remembers how far a job has come: SQS remembers the deliveries of 5 minutes, one by one.
    Forward,
    /// It stores what it archived in another form some day: what does not has nothing to show when it has done so.
    Compaction,
    /// Its answers arrive. A call that repeats itself and finds nothing to remove takes that for its own first try's doing.
    Answers,
}
