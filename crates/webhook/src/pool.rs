//! The connections to all endpoints, within one limit.
//!
//! The HTTP library limits idle connections only for each host. So each client here serves one request
//! at a time and keeps one connection, which closes when the client is dropped.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use storybus_client::http::Http;

/// What a connection is good for.
#[derive(PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) origin: String,
    pub(crate) trust: Option<String>,
}

pub(crate) struct Pool {
    most: usize,
    clients: Mutex<Clients>,
}

#[derive(Default)]
struct Clients {
    busy: usize,
    /// The one that was used last is at the back.
    idle: VecDeque<(Peer, Http)>,
}

/// A place for one request.
pub(crate) struct Lease<'a>(&'a Pool);

impl Pool {
    /// It closes idle connections when there are more than `most` in all. Callers limit the busy ones.
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most,
            clients: Mutex::default(),
        }
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A place, with a client that has talked to this peer if there is one.
    pub(crate) fn take(&self, peer: &Peer) -> (Lease<'_>, Option<Http>) {
        let mut clients = self.clients();
        let place = clients.idle.iter().rposition(|(other, _)| other == peer);
        let found = place.and_then(|place| clients.idle.remove(place));
        clients.busy += 1;
        let excess = (clients.busy + clients.idle.len()).saturating_sub(self.most);
        let excess = excess.min(clients.idle.len());
        clients.idle.drain(..excess);
        (Lease(self), found.map(|(_, client)| client))
    }
}

impl Lease<'_> {
    /// Keeps the client's connection for a later request.
    pub(crate) fn keep(self, peer: Peer, client: Http) {
        self.0.clients().idle.push_back((peer, client));
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.0.clients().busy -= 1;
    }
}
