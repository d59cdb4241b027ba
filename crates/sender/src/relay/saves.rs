//! Connects a relay with the workers that build its saves.

use super::Relay;
use crate::message::Target;
use crate::stories::saves::SaveWorker;

impl Relay {
    /// A worker for the saves of each target that is a bus. A relay only sends what they have enqueued.
    #[must_use]
    pub fn save_workers(&self) -> Vec<SaveWorker> {
        let buses = self.transports.iter().filter(|(_, it)| it.bus().is_some());
        buses
            .filter_map(|(target, transport)| {
                let (outbox, target) = (self.outbox.clone(), Target::new(target).ok()?);
                let (clock, random) = (self.clock.clone(), self.random.clone());
                Some(SaveWorker::new(outbox, target, transport.clone(), clock, random))
            })
            .collect()
    }

    /// Whether [`until_empty`](Self::until_empty) was called.
    #[must_use]
    pub fn ends_when_empty(&self) -> bool {
        self.ends_when_empty
    }
}
