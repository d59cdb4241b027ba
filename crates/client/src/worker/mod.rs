//! The consumer's loop: receives, calls a handler, and settles.

mod health;
mod held;
mod receiving;
mod run;
mod schedule;
mod settings;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use self::health::WorkerVitals;
pub use self::health::{ConsumerHealth, ConsumerState};
use self::run::HandlerFailure;
use self::settings::WorkerSettings;
use crate::consumer::{Consumer, Message};
use crate::error::Error;

/// Calls a handler for each message of a consumer, each story in order.
///
/// ```no_run
/// # async fn run(consumer: storybus_client::Consumer) -> Result<(), storybus_client::Error> {
/// let handle = |message: storybus_client::Message| async move {
///     std::fs::write("latest.json", message.envelope())
/// };
/// storybus_client::Worker::new(consumer).run(handle, tokio::signal::ctrl_c()).await
/// # }
/// ```
///
/// A clone shares the [`health`](Self::health).
#[derive(Debug, Clone)]
pub struct Worker {
    consumer: Consumer,
    settings: WorkerSettings,
    vitals: Arc<WorkerVitals>,
}

impl Worker {
    /// A worker for this consumer. It hides messages for the consumer's
    /// [`visibility`](Consumer::visibility) or else for 60 s, and extends that while it has them.
    #[must_use]
    pub fn new(consumer: Consumer) -> Self {
        let settings = WorkerSettings {
            concurrency: 1,
            visibility: Duration::from_secs(
                consumer
                    .chosen_visibility()
                    .map_or(60, |span| span.as_secs().max(1)),
            ),
            retry_delay: Duration::from_secs(30),
            max_retry_delay: Duration::from_secs(300),
            handler_timeout: None,
            send_error_text: false,
        };
        Self {
            consumer,
            settings,
            vitals: Arc::default(),
        }
    }

    /// How many stories are handled side by side: 1 to 1,000, and 1 by default. The handlers share the
    /// task of [`run`](Self::run), so they must not block.
    #[must_use]
    pub fn concurrency(mut self, stories: usize) -> Self {
        self.settings.concurrency = stories.clamp(1, 1000);
        self
    }

    /// How long a message waits after its first failure: at most 12 hours, and 30 s by default. The delay
    /// doubles with each further failure.
    #[must_use]
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.settings.retry_delay = delay.min(Duration::from_secs(43_200));
        self
    }

    /// The limit to which the delay doubles: at most 12 hours, and 5 minutes by default. It never shortens
    /// [`retry_delay`](Self::retry_delay).
    #[must_use]
    pub fn max_retry_delay(mut self, limit: Duration) -> Self {
        self.settings.max_retry_delay = limit.min(Duration::from_secs(43_200));
        self
    }

    /// Whether a dead letter's reason has the error's text. By default it has only the error's type, since
    /// the text can hold secrets.
    #[must_use]
    pub fn send_error_text(mut self, is_sent: bool) -> Self {
        self.settings.send_error_text = is_sent;
        self
    }

    /// After this time a handler is dropped and has failed. A warning comes after half of it. By default
    /// there is no limit, and the warning comes after the visibility timeout.
    #[must_use]
    pub fn handler_timeout(mut self, limit: Duration) -> Self {
        self.settings.handler_timeout = Some(limit);
        self
    }

    /// The state of the loop, for a health check.
    #[must_use]
    pub fn health(&self) -> ConsumerHealth {
        self.vitals.health()
    }

    /// Handles messages until `stop` returns, and then lets the running handlers finish.
    ///
    /// `Ok` acknowledges the message. After an error or a panic it comes again, later each time, and is
    /// rejected after its last receive. A handler may also settle it with the methods of [`Message`].
    ///
    /// The loop outlasts a bus that is away. It ends with an error that waiting does not mend, such as
    /// wrong credentials.
    pub async fn run<F, T, E>(&self, handler: impl Fn(Message) -> F, stop: impl Future) -> Result<(), Error>
    where
        F: Future<Output = Result<T, E>>,
        E: Display,
    {
        let _running = self.vitals.start();
        let handler = &handler;
        let handle = |message| async move {
            handler(message).await.map(drop).map_err(|error| HandlerFailure {
                kind: std::any::type_name::<E>(),
                text: error.to_string(),
            })
        };
        run::run(&self.consumer, self.settings, &self.vitals, handle, stop).await
    }
}
