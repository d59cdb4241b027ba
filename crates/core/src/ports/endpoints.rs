//! The consumers' endpoints for push delivery.

use std::time::Duration;

use async_trait::async_trait;

use crate::domain::webhook::{Reply, Request};

/// Posts webhooks.
#[async_trait]
pub trait Endpoints: Send + Sync {
    /// Sends the request once, and returns within `timeout`. It follows no redirect, and connects
    /// only to addresses that the bus's [`Networks`](crate::domain::networks::Networks) permit.
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply;
}
