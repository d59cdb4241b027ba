//! A receive that waits offers the writer to take the next messages for it. A publish and its receive then share one sync.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storybus_core::ports::StoreError;
use tokio::sync::oneshot;

use super::receive::{Request, Taken, take};
use crate::write::applier::job::Answer;
use crate::write::writer::parked::Waiter;
use crate::write::writer::{State, Writer, answered};

/// Whoever takes it first decides: the writer answers, or the receive withdraws.
type Slot = Arc<Mutex<Option<(Writer, oneshot::Sender<Result<Taken, StoreError>>)>>>;

fn lock<T>(slot: &Mutex<T>) -> MutexGuard<'_, T> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The receive's end.
pub(super) struct Offer {
    slot: Slot,
    answer: Answer<Taken>,
}

impl Offer {
    /// Parks a receive that has just found nothing.
    pub(super) fn make(state: &mut State, request: Request, writer: Writer) -> Self {
        let queue = request.queue;
        let (reply, answer) = oneshot::channel();
        let slot = Arc::new(Mutex::new(Some((writer, reply))));
        let parked = Standing {
            request,
            slot: Arc::clone(&slot),
        };
        state.parked(queue).add(Box::new(parked));
        Self { slot, answer }
    }

    /// Waits until the writer has taken messages.
    pub(super) async fn taken(&mut self) -> Result<Taken, StoreError> {
        answered(&mut self.answer).await
    }

    /// Ends the offer. If the writer has used it, the messages are this receive's all the same.
    pub(super) async fn withdraw(mut self) -> Option<Result<Taken, StoreError>> {
        let is_used = lock(&self.slot).take().is_none();
        if is_used { Some(self.taken().await) } else { None }
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        lock(&self.slot).take();
    }
}

/// The writer's end.
struct Standing {
    request: Request,
    slot: Slot,
}

impl Waiter<State> for Standing {
    fn is_there(&self) -> bool {
        Arc::strong_count(&self.slot) > 1
    }

    fn attempt(&self) -> Option<&str> {
        self.request.receive.attempt.as_deref()
    }

    fn serve(&self, state: &mut State) -> bool {
        let mut slot = lock(&self.slot);
        let Some((writer, _)) = &*slot else {
            return true;
        };
        let taken = take(state, &self.request, writer);
        if matches!(taken, Ok(Taken::Nothing)) {
            return false;
        }
        if let Some((_, reply)) = slot.take() {
            state.answer(reply, taken);
        }
        true
    }
}
