//! Records of messages and stories. Each method is one decision of the writer.

pub(crate) mod record;
pub(crate) mod steps;
pub(crate) mod story;

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::record::{RecordKey, StoryKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::{
    GiveBack, Marking, NewClaim, NewRecord, Reading, Recorded, Removal, Supersession, Written,
};
use storybus_core::ports::{Ledger, StoreError};

use crate::error::Failure;
use crate::inner::Inner;
use crate::write::writer::State;

/// [`Ledger`] on SQLite.
#[derive(Clone)]
pub struct SqliteLedger {
    inner: Arc<Inner>,
}

impl SqliteLedger {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    async fn write<C: Clone + Send + 'static>(
        &self,
        command: &C,
        step: fn(&mut State, &C) -> Result<Written, Failure>,
    ) -> Result<Written, StoreError> {
        let command = command.clone();
        self.inner.writer.decide(move |state| step(state, &command)).await
    }
}

#[async_trait]
impl Ledger for SqliteLedger {
    async fn read(
        &self,
        key: &RecordKey,
        story: Option<&StoryKey>,
        _now: Millis,
    ) -> Result<Reading, StoreError> {
        let (key, story) = (key.clone(), story.cloned());
        let read = move |state: &mut State| steps::read(state, &key, story.as_ref());
        let (mut reading, story) = self.inner.writer.decide(read).await?;
        reading.story = story.map(|story| story.decode()).transpose()?;
        Ok(reading)
    }

    async fn record(&self, new: &NewRecord) -> Result<Recorded, StoreError> {
        let encoded = story::EncodedMove::of(new)?;
        let (workspace, new) = (self.inner.number(&new.key.workspace).await?, new.clone());
        self.inner
            .writer
            .admit(move |state| steps::record(state, workspace, new, encoded, |_| None))
            .await
    }

    async fn claim(&self, claim: &NewClaim) -> Result<Written, StoreError> {
        self.write(claim, steps::claim).await
    }

    async fn supersede(&self, supersession: &Supersession) -> Result<Written, StoreError> {
        self.write(supersession, steps::supersede).await
    }

    async fn remove(&self, removal: &Removal) -> Result<Written, StoreError> {
        self.write(removal, steps::remove).await
    }

    async fn give_back(&self, give_back: &GiveBack) -> Result<Written, StoreError> {
        self.write(give_back, steps::give_back).await
    }

    async fn mark(&self, marking: &Marking) -> Result<Written, StoreError> {
        self.write(marking, steps::mark).await
    }
}
