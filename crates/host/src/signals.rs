//! SIGTERM and SIGINT: the first one stops a process in good order, the second one at once. SIGHUP
//! asks it to read its files again.

use std::io;
use std::sync::Arc;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// Whether the process has to stop. Clones see the same.
#[derive(Debug, Clone)]
pub struct Stop {
    /// How often it was asked to.
    requests: Arc<watch::Sender<u32>>,
}

impl Stop {
    /// Listens for signals from now on.
    ///
    /// # Errors
    ///
    /// The system does not let it.
    pub fn listen() -> io::Result<Self> {
        let (mut terminate, mut interrupt) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        let stop = Self {
            requests: Arc::new(watch::Sender::new(0)),
        };
        let signalled = stop.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = terminate.recv() => {}
                    _ = interrupt.recv() => {}
                }
                signalled.request();
            }
        });
        Ok(stop)
    }

    /// Does what a signal does.
    pub fn request(&self) {
        self.requests
            .send_modify(|requests| *requests = requests.saturating_add(1));
    }

    /// Returns once the process has to stop.
    pub async fn requested(&self) {
        self.reaches(1).await;
    }

    /// Returns once the process has to end at once.
    pub async fn requested_again(&self) {
        self.reaches(2).await;
    }

    async fn reaches(&self, count: u32) {
        // The sender lives as long as this.
        let _ = self
            .requests
            .subscribe()
            .wait_for(|requests| *requests >= count)
            .await;
    }

    /// Whether the process has to stop.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        *self.requests.borrow() > 0
    }
}

/// Requests to read files again. Without it, SIGHUP ends the process.
#[derive(Debug)]
pub struct Reload(Signal);

impl Reload {
    /// Listens for SIGHUP from now on.
    ///
    /// # Errors
    ///
    /// The system does not let it.
    pub fn listen() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(Self)
    }

    /// Returns at the next signal, or at once if one has come since the last call.
    pub async fn requested(&mut self) {
        if self.0.recv().await.is_none() {
            std::future::pending().await
        }
    }
}
