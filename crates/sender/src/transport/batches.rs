//! Joins the attempts that a relay begins at the same moment into batches.
//!
//! No attempt waits for others that may come: it only lets those run that are ready.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use storybus_client::resend::{KnownRestore, PublishAttempt};
use storybus_client::{Producer, batch};
use tokio::sync::oneshot;

use super::Outgoing;

#[derive(Debug, Default)]
pub(super) struct Batches(Mutex<VecDeque<Waiting>>);

/// An attempt that is in no batch yet.
struct Waiting {
    message_id: String,
    envelope: Vec<u8>,
    answer: oneshot::Sender<PublishAttempt>,
    restore: Option<KnownRestore>,
}

impl std::fmt::Debug for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message_id)
    }
}

impl Batches {
    /// The answer that the message got in a batch. `None` if it must be sent on its own.
    pub(super) async fn attempt(
        &self,
        producer: &Producer,
        restore: Option<&KnownRestore>,
        message: Outgoing<'_>,
        timeout: Duration,
    ) -> Option<PublishAttempt> {
        let envelope = message.body;
        if !batch::is_line(envelope) {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        self.waiting().push_back(Waiting {
            message_id: message.key.to_owned(),
            restore: restore.cloned(),
            envelope: envelope.to_vec(),
            answer,
        });
        tokio::task::yield_now().await;
        // The first attempt that continues sends them all.
        let mut waiting = std::mem::take(&mut *self.waiting());
        // An attempt that was dropped may have lost its claim.
        waiting.retain(|attempt| !attempt.answer.is_closed());
        let mut batches = Vec::new();
        while let Some(first) = waiting.front() {
            // The relays of two outboxes may share a transport, and know different restores.
            let alike = waiting
                .iter()
                .take_while(|attempt| attempt.restore == first.restore);
            let lines = batch::fitting(alike.map(|attempt| attempt.envelope.as_slice()));
            batches.push(send(producer, waiting.drain(..lines.max(1)).collect(), timeout));
        }
        futures::future::join_all(batches).await;
        answered.await.ok()
    }

    fn waiting(&self) -> std::sync::MutexGuard<'_, VecDeque<Waiting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends one batch. An attempt that gets no answer here goes on its own.
async fn send(producer: &Producer, attempts: Vec<Waiting>, timeout: Duration) {
    if attempts.len() < 2 {
        return;
    }
    let messages: Vec<_> = attempts
        .iter()
        .map(|a| (a.message_id.as_str(), a.envelope.as_slice()))
        .collect();
    let answers = producer
        .attempt_batch(attempts[0].restore.as_ref(), &messages, timeout)
        .await;
    for (attempt, answer) in attempts.into_iter().zip(answers.into_iter().flatten()) {
        // It may have been dropped meanwhile.
        let _ = attempt.answer.send(answer);
    }
}
