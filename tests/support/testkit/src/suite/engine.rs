//! What a suite needs of an engine.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::Ports;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Clock, EngineStores, Random};

use crate::clock::{FakeClock, START};
use crate::hasher::PlainHasher;
use crate::keys::FixedKeys;
use crate::rates::FreeRates;

/// All ports of a bus on these stores: hashing a secret costs nothing, no rate is limited, the signing key is public.
#[must_use]
pub fn ports(stores: &EngineStores, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> Ports {
    Ports {
        clock,
        random,
        stores: stores.clone(),
        rates: Arc::new(FreeRates),
        hasher: Arc::new(PlainHasher),
        keys: Arc::new(FixedKeys::default()),
    }
}

/// One engine with its data.
#[async_trait]
pub trait Engine: Send + Sync {
    /// Its ports.
    fn stores(&self) -> EngineStores;

    /// Closes it and opens it again on the same data. Called only when the engine has [`Ability::Reopen`].
    async fn reopen(&mut self);

    /// Comes back when what was written is seen everywhere: a new subscription, a changed filter.
    async fn settle(&self) {}

    /// Does at once, and to its end, what it does in the background with what it has stored: comes back when everything
    /// that it would store in another form some day is in that form.
    async fn compact(&self) {}

    /// Removes at once what it would remove in the background.
    async fn sweep(&self) {}

    /// Deletes what has expired, if its reads do not check the age.
    async fn expire(&self) {}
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
    /// Its dead letters are in the order in which they came into the queue. On AWS, they are in the order in which they left it.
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
