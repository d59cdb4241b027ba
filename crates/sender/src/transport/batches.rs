//! Joins the attempts that a relay begins at the same moment into batches.
//!
//! No attempt waits for others that may come: it only lets those run that are ready.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use storybus_client::batch::BatchLine;
use storybus_client::resend::{KnownRestore, PublishAttempt};
use storybus_client::{Producer, batch};
use storybus_protocol::trace_context::TraceContext;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(super) struct Batches(Mutex<VecDeque<Waiting>>);

/// An attempt that is in no batch yet.
struct Waiting {
    message_id: String,
    envelope: Vec<u8>,
    trace: Option<TraceContext>,
    answer: oneshot::Sender<PublishAttempt>,
    restore: Option<KnownRestore>,
}

impl Waiting {
    fn line(&self) -> BatchLine<'_> {
        BatchLine {
            message_id: &self.message_id,
            envelope: &self.envelope,
            trace: self.trace.as_ref(),
        }
    }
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
        line: BatchLine<'_>,
        timeout: Duration,
    ) -> Option<PublishAttempt> {
        if !batch::is_line(line.envelope) {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        self.waiting().push_back(Waiting {
            message_id: line.message_id.to_owned(),
            restore: restore.cloned(),
            envelope: line.envelope.to_vec(),
            trace: line.trace.cloned(),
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
            let lines = batch::fitting_lines(alike.map(Waiting::line));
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
    let messages = Vec::from_iter(attempts.iter().map(Waiting::line));
    let answers = producer
        .attempt_batch(attempts[0].restore.as_ref(), &messages, timeout)
        .await;
    for (attempt, answer) in attempts.into_iter().zip(answers.into_iter().flatten()) {
        // It may have been dropped meanwhile.
        let _ = attempt.answer.send(answer);
    }
}
