//! Names for the ids of clients.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use storybus_protocol::id::ConnectionId;

use crate::visit::Visit;

/// The names of the clients that a page mentions.
pub(super) struct Names(BTreeMap<String, String>);

impl Names {
    /// The ids must come from what the person may see, never from the address.
    pub(super) async fn of(v: &Visit, ids: BTreeSet<&str>) -> Self {
        let ids: Vec<ConnectionId> = ids.into_iter().filter_map(|id| id.parse().ok()).collect();
        let found = join_all(ids.iter().map(|id| v.bus.ports().connections.get(id))).await;
        Self(
            found
                .into_iter()
                .flatten()
                .flatten()
                .map(|client| (client.id.into(), client.name))
                .collect(),
        )
    }

    /// Whether the client still exists.
    pub(super) fn has(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// The name, or the id of a client that was deleted.
    pub(super) fn get<'a>(&'a self, id: &'a str) -> &'a str {
        self.0.get(id).map_or(id, String::as_str)
    }
}
