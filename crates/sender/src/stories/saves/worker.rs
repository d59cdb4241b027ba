//! Takes the steps for the saves of one bus, and reads the bus's snapshots between its transactions.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use storybus_client::Error;

use super::SaveStep;
use super::decide::BusSnapshot;
use super::story::AcceptedSnapshot;
use super::transaction::{self, ReadKey, TransactionRequest};
use crate::message::Target;
use crate::outbox::extension::{Session, Sql};
use crate::outbox::{Outbox, OutboxError};
use crate::ports::{Clock, Random};
use crate::transport::Transport;

/// The most snapshots that one step reads. They have at most 15 MB together.
const MAX_READS: usize = 64;
const READS_AT_ONCE: usize = 16;
/// How long a step waits for its reads. A save whose read has not ended stays new.
const READ_TIME: Duration = Duration::from_secs(5);

/// Builds the messages for the rows of `storybus_saves` that have one target. Several may work on one outbox.
pub struct SaveWorker {
    outbox: Outbox,
    target: Target,
    transport: Arc<dyn Transport>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    /// The connection, and the query for its database's generation. It is opened for the first save.
    session: Option<(Session, Sql)>,
    /// Whether the last step has changed a save.
    is_busy: bool,
    /// A pass goes through all stories with new saves, some in each step. It goes on with this story.
    next_story: String,
    /// Whether this pass may have missed a save that is ready.
    needs_another_pass: bool,
    /// The snapshots that were read for the next step.
    snapshots: HashMap<ReadKey, BusSnapshot>,
}

impl fmt::Debug for SaveWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaveWorker")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}

impl SaveWorker {
    /// It uses the transport only to read snapshots. A [`Relay`](crate::Relay) sends the messages.
    pub fn new(
        outbox: Outbox,
        target: Target,
        transport: Arc<dyn Transport>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> Self {
        Self {
            outbox,
            target,
            transport,
            clock,
            random,
            session: None,
            is_busy: false,
            next_story: String::new(),
            needs_another_pass: false,
            snapshots: HashMap::new(),
        }
    }

    /// Writes the results of messages into their saves, and builds the next save of many stories. It needs
    /// [the tables](Outbox::has_save_tables). It may be cancelled, and called again after an error.
    pub async fn step(&mut self) -> Result<SaveStep, OutboxError> {
        if !std::mem::take(&mut self.is_busy) && !self.outbox.has_unfinished_saves(&self.target).await? {
            self.next_story.clear();
            return Ok(SaveStep::default());
        }
        let (mut session, generation) = match self.session.take() {
            Some(open) => open,
            None => {
                let generation = Sql::new(&format!("SELECT {}", self.outbox.generation_sql().await?));
                (Session::open(&self.outbox).await?, generation)
            }
        };
        let snapshots = std::mem::take(&mut self.snapshots);
        let had_snapshots = !snapshots.is_empty();
        let request = TransactionRequest {
            target: &self.target,
            generation: &generation,
            clock_offset: self.outbox.offset(),
            first_story: &self.next_story,
            snapshots,
            random: &*self.random,
        };
        let began = self.clock.elapsed();
        let outcome = transaction::run(&mut session, request).await?;
        self.session = Some((session, generation));
        let mut step = outcome.step;
        step.transaction_time = self.clock.elapsed().saturating_sub(began);
        if step.enqueued > 0 {
            self.outbox.wake();
        }
        self.is_busy = step.enqueued + step.settled + step.results.len() > 0;
        self.needs_another_pass |= outcome.has_freed_story;
        // Snapshots that have helped no save would be read again and again.
        if !outcome.reads.is_empty() && (self.is_busy || !had_snapshots) {
            self.snapshots = self.read_snapshots(outcome.reads).await;
        }
        step.has_more = if outcome.is_full {
            outcome.has_more_results
        } else if !self.snapshots.is_empty() {
            true
        } else if let Some(story) = outcome.next_story {
            self.next_story = story;
            true
        } else {
            self.next_story.clear();
            std::mem::take(&mut self.needs_another_pass) || outcome.has_more_results
        };
        Ok(step)
    }

    async fn read_snapshots(&self, reads: Vec<(ReadKey, String)>) -> HashMap<ReadKey, BusSnapshot> {
        let mut tasks = Vec::new();
        for (key, story_id) in reads.into_iter().take(MAX_READS) {
            tasks.push(async move { Some((key, self.read_snapshot(&story_id).await?)) });
        }
        let answers = futures::stream::iter(tasks)
            .buffer_unordered(READS_AT_ONCE)
            .take_until(self.clock.sleep(READ_TIME));
        answers.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    /// `None` if the bus gives no answer now.
    async fn read_snapshot(&self, story_id: &str) -> Option<BusSnapshot> {
        let Some(bus) = self.transport.bus() else {
            return Some(BusSnapshot::Missing);
        };
        let envelope = match bus.snapshot(story_id).await {
            Ok(envelope) => envelope,
            // A gateway's refusal has no violations, and says nothing of the story.
            Err(Error::Rejected(rejection)) if !rejection.violations.is_empty() => None,
            Err(Error::Invalid(_)) => None,
            Err(error) => {
                tracing::debug!(%error, "cannot read a story's snapshot, so its save waits");
                return None;
            }
        };
        let snapshot = envelope.and_then(AcceptedSnapshot::parse);
        Some(snapshot.map_or(BusSnapshot::Missing, |it| BusSnapshot::Found(Box::new(it))))
    }

    /// Ends its connection in good order.
    pub async fn close(self) {
        if let Some((session, _)) = self.session {
            session.close().await;
        }
    }
}
