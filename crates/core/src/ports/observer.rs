//! Events that a host counts, or that wake its tasks.

use storybus_protocol::id::ConnectionId;

/// What the bus has just done.
#[derive(Debug, Clone, Copy)]
pub enum BusEvent<'a> {
    /// The topic confirmed a publication.
    Published,
    /// The topic refused a publication, or did not answer.
    PublicationFailed,
    /// A job delivered so many messages.
    Redelivered(usize),
    /// A job may have been created. A write that failed counts, because its answer may be lost.
    JobCreated,
    /// This connection may have been created, changed or deleted.
    ConnectionWritten(&'a ConnectionId),
}

/// Receives the events of a bus.
pub trait BusObserver: Send + Sync {
    /// Runs inside the operation, so it must not wait.
    fn notify(&self, event: BusEvent<'_>);
}
