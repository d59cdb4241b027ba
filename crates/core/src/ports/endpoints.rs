//! The consumers' endpoints for push delivery.

use std::time::Duration;

use async_trait::async_trait;

use crate::domain::webhook::{Reply, Request};

/// Posts webhooks.
#[async_trait]
pub trait Endpoints: Send + Sync {
    /// Sends the request, and returns within `timeout`. It follows no redirect, and connects only to
    /// addresses that the bus's [`Networks`](crate::domain::networks::Networks) permit.
    ///
    /// It repeats a request only once, with a new OAuth 2 token, after the endpoint has refused an old one.
    /// Without a token it sends nothing, and the reply is [`Reply::Silent`].
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply;
}
