//! Producers that retry, cut their connections and race each other.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use futures::future::{select, try_join};
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{Error, Producer, Published};
use storybus_protocol::id::{CorrelationId, MessageId};

use crate::envelope::{TestEnvelope, random_uuid};
use crate::error::{VerifyError, until_answered};
use crate::history::{DeliveryPath, PublishAnswer, PublishRecord};
use crate::run_state::RunState;
use crate::workspace::ScratchClients;

const STORY_LEN: usize = 50;
/// These have no common divisor, so that every combination occurs.
const EVENT_EVERY: usize = 3;
const FAULT_CYCLE: usize = 10;
const REJECT_EVERY: usize = 23;

/// Publishes one story after another.
pub(crate) struct StoryProducer<'a> {
    pub(crate) clients: &'a ScratchClients,
    pub(crate) state: &'a RefCell<RunState>,
    pub(crate) patience: Duration,
}

impl StoryProducer<'_> {
    /// Publishes a message every `interval`, from `due` to `end`. It does not catch up after an outage.
    pub(crate) async fn run(
        &self,
        mut due: Duration,
        interval: Duration,
        end: Duration,
    ) -> Result<(), VerifyError> {
        let mut latency = Duration::from_millis(1);
        loop {
            let (story, mut sequence_number) = (CorrelationId::from_bytes(random_uuid()), 0);
            for position in 1..=STORY_LEN {
                if due >= end {
                    return Ok(());
                }
                SystemClock.sleep(due.saturating_sub(SystemClock.elapsed())).await;
                let envelope = TestEnvelope::new(
                    &self.clients.system_id,
                    MessageId::from_bytes(random_uuid()),
                    story,
                );
                let body = if position.is_multiple_of(EVENT_EVERY) {
                    envelope.event()
                } else {
                    sequence_number += 1;
                    envelope.snapshot(sequence_number, position)
                };
                let began = SystemClock.elapsed();
                self.send(&envelope, &body, latency).await?;
                latency = SystemClock.elapsed().saturating_sub(began);
                due = SystemClock.elapsed().max(due + interval);
            }
        }
    }

    async fn send(
        &self,
        envelope: &TestEnvelope<'_>,
        body: &str,
        latency: Duration,
    ) -> Result<(), VerifyError> {
        let (index, [first, second]) = (self.record(envelope, body), &self.clients.producers);
        let action = format!("publish the message {}", envelope.message_id);
        let publish = async |producer: &Producer| {
            let answer =
                until_answered(&action, self.patience, async || producer.publish(body).await).await?;
            let answers = &mut self.state.borrow_mut().history.published[index].answers;
            answers.push((publish_answer(&answer), SystemClock.elapsed()));
            Ok::<_, VerifyError>(())
        };
        match index % FAULT_CYCLE {
            1 => try_join(publish(first), publish(second)).await.map(drop),
            2 => {
                publish(first).await?;
                publish(second).await
            }
            3 | 4 => {
                // Dropping a request closes its connection, at a random point of its usual time.
                let cut_after = latency * u32::from(envelope.message_id.as_bytes()[0]) / 255;
                select(pin!(publish(second)), SystemClock.sleep(cut_after)).await;
                publish(first).await
            }
            5 => {
                publish(first).await?;
                let other = body.replacen(".120000Z", ".130000Z", 1);
                let reuse = async || match second.publish(&other).await {
                    Err(Error::Rejected(rejection)) if rejection.has("message_id.reused") => Ok(None),
                    answer => answer.map(|answer| Some(publish_answer(&answer))),
                };
                let answer = until_answered(&action, self.patience, reuse).await?;
                self.state.borrow_mut().history.published[index].answer_to_reuse = answer;
                Ok(())
            }
            _ => publish(first).await,
        }
    }

    /// Adds a message to the history before any reader can see it. Returns its index.
    fn record(&self, envelope: &TestEnvelope<'_>, body: &str) -> usize {
        let (mut state, id) = (self.state.borrow_mut(), envelope.message_id);
        let index = state.history.published.len();
        state.history.published.push(PublishRecord::new(
            id,
            envelope.story,
            body,
            SystemClock.elapsed(),
        ));
        state.awaited.insert((id, DeliveryPath::Live));
        if index.is_multiple_of(REJECT_EVERY) {
            state.to_reject.insert(id);
        }
        index
    }
}

fn publish_answer(published: &Published) -> PublishAnswer {
    if published.duplicate {
        PublishAnswer::Duplicate
    } else {
        PublishAnswer::Accepted
    }
}
