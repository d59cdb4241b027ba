//! Ends a request between recording and publishing, as the end of a function on AWS does.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::extract::Request;
use axum::response::Response;
use storybus_api::Api;
use storybus_core::Bus;
use storybus_core::domain::message::Publication;
use storybus_core::ports::topic::{PublishError, Topic};
use tokio::sync::watch;
use tower::ServiceExt as _;

/// It offers no transaction, so the bus records and publishes in separate steps, as on AWS.
struct InterruptingTopic<F> {
    inner: Arc<dyn Topic>,
    take_fault: F,
    is_interrupted: watch::Sender<bool>,
}

#[async_trait]
impl<F: Fn() -> bool + Send + Sync> Topic for InterruptingTopic<F> {
    async fn publish(&self, publication: &Publication, timeout: Duration) -> Result<(), PublishError> {
        // The lines of a batch share one fault.
        if *self.is_interrupted.borrow() || (self.take_fault)() {
            self.is_interrupted.send_replace(true);
            return pending().await;
        }
        self.inner.publish(publication, timeout).await
    }
}

/// Handles a publish, and calls `take_fault` once a message is recorded. If that returns true, the
/// request ends there, without a response.
pub(crate) async fn handle(
    bus: &Bus,
    request: Request,
    take_fault: impl Fn() -> bool + Send + Sync + 'static,
) -> Option<Response> {
    let (is_interrupted, mut interruption) = watch::channel(false);
    let bus = bus.with_ports(|ports| {
        ports.topic = Arc::new(InterruptingTopic {
            inner: ports.topic.clone(),
            take_fault,
            is_interrupted,
        });
    });
    tokio::select! {
        response = Api::new(bus).router().oneshot(request) => response.ok(),
        Ok(()) = interruption.changed() => None,
    }
}
