//! One request, before it has a URL and a token.

use std::time::Duration;

use http::Method;
use storybus_protocol::trace_context::TraceContext;

use crate::resend::KnownRestore;

/// One request.
pub(crate) struct Call<'a> {
    pub(super) method: Method,
    /// Below the base URL, with its query.
    pub(super) path: &'a str,
    pub(super) below: Below,
    pub(super) body: &'a [u8],
    pub(super) content_type: &'static str,
    pub(super) message_id: Option<&'a str>,
    pub(super) work: Duration,
    pub(super) known_restore: Option<&'a KnownRestore>,
    /// For each message of a resend, its epoch or 0.
    pub(super) story_epochs: &'a [u64],
    pub(super) traces: RequestTraces<'a>,
    pub(super) is_on_every_bus: bool,
}

/// The trace contexts of a request's messages.
#[derive(Clone, Copy)]
pub(crate) enum RequestTraces<'a> {
    OfMessage(Option<&'a TraceContext>),
    OfLines(&'a [Option<&'a TraceContext>]),
}

/// What the path of a request is relative to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Below {
    Base,
    Workspace,
    Consumer,
}

impl<'a> Call<'a> {
    pub(crate) fn new(method: Method, path: &'a str, body: &'a [u8]) -> Self {
        Self {
            method,
            path,
            below: Below::Base,
            body,
            content_type: "application/json",
            message_id: None,
            work: Duration::ZERO,
            known_restore: None,
            story_epochs: &[],
            traces: RequestTraces::OfMessage(None),
            is_on_every_bus: false,
        }
    }

    /// A request of a consumer, with a path below its own.
    pub(crate) fn of_consumer(method: Method, path: &'a str, body: &'a [u8]) -> Self {
        Self {
            below: Below::Consumer,
            ..Self::new(method, path, body)
        }
    }

    /// Publishes an envelope, which has this id.
    pub(crate) fn publish(envelope: &'a [u8], message_id: Option<&'a str>) -> Self {
        Self {
            message_id,
            ..Self::new(Method::POST, "jwt/messages", envelope).on_every_bus()
        }
    }

    /// Publishes an envelope from each line.
    pub(crate) fn publish_batch(lines: &'a [u8]) -> Self {
        Self {
            content_type: "application/x-ndjson",
            ..Self::new(Method::POST, "jwt/messages:batch", lines)
        }
    }

    /// Checks an envelope without publishing it.
    pub(crate) fn validate(envelope: &'a [u8]) -> Self {
        Self {
            below: Below::Workspace,
            ..Self::new(Method::POST, "validate", envelope)
        }
    }

    /// Declares that every version of the bus has this route. After a login has shown that the URL is right,
    /// a 404 that is not the bus's own then comes from a proxy that has lost the bus, as during a restart.
    pub(crate) fn on_every_bus(self) -> Self {
        Self {
            is_on_every_bus: true,
            ..self
        }
    }

    /// Lets the bus refuse a publish if it has had another restore.
    pub(crate) fn known_restore(self, known_restore: Option<&'a KnownRestore>) -> Self {
        Self {
            known_restore,
            ..self
        }
    }

    /// Names the epochs that the messages of a resend had.
    pub(crate) fn story_epochs(self, story_epochs: &'a [u64]) -> Self {
        Self { story_epochs, ..self }
    }

    pub(crate) fn traces(self, traces: RequestTraces<'a>) -> Self {
        Self { traces, ..self }
    }

    /// How long the bus may take in addition to the time limit of a request.
    pub(crate) fn work(self, work: Duration) -> Self {
        Self { work, ..self }
    }
}
