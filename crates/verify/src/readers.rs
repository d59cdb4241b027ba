//! Readers that compete for one queue, nack, reject, and let messages time out.

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{Error, Message, message_id_of};
use storybus_protocol::id::MessageId;

use crate::error::{VerifyError, until_answered};
use crate::history::{DeliveryPath, DeliveryRecord, ReaderEvent};
use crate::run_state::RunState;
use crate::workspace::ScratchClients;

pub(crate) const VISIBILITY: Duration = Duration::from_secs(5);
/// Of the batches that come for the first time. A time-out holds up stories, so it is rare.
const NACK_EVERY: usize = 10;
const TIME_OUT_EVERY: usize = 500;

pub(crate) struct QueueReader<'a> {
    pub(crate) clients: &'a ScratchClients,
    pub(crate) state: &'a RefCell<RunState>,
    pub(crate) patience: Duration,
}

impl QueueReader<'_> {
    /// Reads until it is dropped.
    pub(crate) async fn run(&self) -> Result<Infallible, VerifyError> {
        let consumer = self.clients.consumer.clone().visibility(VISIBILITY);
        loop {
            let receive = async || {
                consumer
                    .receive()
                    .await
                    .inspect_err(|_| self.state.borrow_mut().empty_receives = 0)
            };
            let messages = until_answered("receive", self.patience, receive).await?;
            let records: Vec<_> = messages
                .iter()
                .map(|message| self.delivery_record(message))
                .collect();
            match self.record_batch(&messages, &records) {
                Some(batch) if batch % TIME_OUT_EVERY == 3 => {}
                Some(batch) if batch % NACK_EVERY == 1 => {
                    let nack = async || consumer.nack(&messages, Duration::ZERO).await;
                    until_answered("nack", self.patience, nack).await?;
                }
                _ => self.settle(messages, records).await?,
            }
        }
    }

    /// `None` for a message of the warm-up.
    fn delivery_record(&self, message: &Message) -> Option<DeliveryRecord> {
        if message.correlation_id == self.clients.warm_up_story.to_string() {
            return None;
        }
        let path = match message.redelivery.as_deref() {
            None => DeliveryPath::Live,
            Some(mark) if mark.starts_with("redrive:") => DeliveryPath::Redrive,
            Some(_) => DeliveryPath::Replay,
        };
        let id = message_id_of(message.bytes()).and_then(|id| id.parse().ok());
        let id = id.unwrap_or(MessageId::from_bytes([0; 16]));
        Some(DeliveryRecord::new(
            id,
            path,
            message.envelope(),
            message.enqueued_at,
        ))
    }

    /// Returns the batch's number, if all of it comes for the first time.
    fn record_batch(&self, messages: &[Message], records: &[Option<DeliveryRecord>]) -> Option<usize> {
        let (mut state, now) = (self.state.borrow_mut(), SystemClock.elapsed());
        state.answered_at = now;
        let Some(first) = messages.first() else {
            state.empty_receives += 1;
            return None;
        };
        state.empty_receives = 0;
        state.deliveries += messages.len();
        let first_enqueued_at = state.first_enqueued_at.get_or_insert(first.enqueued_at);
        *first_enqueued_at = first.enqueued_at.min(*first_enqueued_at);
        state.history.read.push(ReaderEvent::Received(
            records.iter().flatten().copied().collect(),
            now,
        ));
        let is_new = messages
            .iter()
            .all(|it| it.receive_count == 1 && it.redelivery.is_none());
        state.batches += usize::from(is_new);
        is_new.then_some(state.batches)
    }

    /// A handle that has expired meanwhile is no failure: its message comes again.
    async fn settle(
        &self,
        messages: Vec<Message>,
        records: Vec<Option<DeliveryRecord>>,
    ) -> Result<(), VerifyError> {
        let (mut to_acknowledge, mut to_reject) = (Vec::new(), Vec::new());
        for (message, record) in messages.into_iter().zip(records) {
            let mut state = self.state.borrow_mut();
            if let Some(DeliveryRecord { message_id, path, .. }) = record {
                state.awaited.remove(&(message_id, path));
                if path == DeliveryPath::Live && state.to_reject.contains(&message_id) {
                    state.history.read.push(ReaderEvent::Rejecting(message_id));
                    state.unconfirmed.insert(message_id);
                    to_reject.push((message_id, message));
                    continue;
                }
                state
                    .history
                    .read
                    .push(ReaderEvent::Acknowledging(message_id, path));
            }
            to_acknowledge.push(message);
        }
        if !to_acknowledge.is_empty() {
            let acknowledge = async || self.clients.consumer.ack(&to_acknowledge).await;
            until_answered("acknowledge", self.patience, acknowledge).await?;
        }
        for (id, message) in to_reject {
            let reject = async || {
                // The queue is not quiet while a reader holds a message.
                self.state.borrow_mut().empty_receives = 0;
                match message.reject("a test of the redrive").await {
                    Err(Error::Unsettled(failed)) if failed.rule != "message.not_archived" => Ok(false),
                    rejected => rejected.map(|()| true),
                }
            };
            if until_answered(&format!("reject the message {id}"), self.patience, reject).await? {
                self.state.borrow_mut().unconfirmed.remove(&id);
            }
        }
        Ok(())
    }
}
