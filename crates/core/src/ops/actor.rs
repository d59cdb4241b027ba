//! Who acts, as the audit names them.

use storybus_protocol::id::ConnectionId;

use crate::domain::job::BUS_ACTOR;

/// Who does it, for the audit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    pub(super) id: String,
    /// Who uses the console.
    pub(super) person: Option<String>,
    /// The version of a client or a workspace on which its change is based.
    pub(crate) based_on: Option<u64>,
}

impl Actor {
    /// The bus itself: what it does on its own behalf, as on its first start.
    #[must_use]
    pub fn bus() -> Self {
        Self {
            id: BUS_ACTOR.to_owned(),
            person: None,
            based_on: None,
        }
    }

    /// Its name in the audit.
    pub(crate) fn name(&self) -> &str {
        &self.id
    }

    /// Any client.
    #[must_use]
    pub fn client(client: &ConnectionId) -> Self {
        Self {
            id: client.to_string(),
            person: None,
            based_on: None,
        }
    }

    /// Whether it is this client, at the API or in the console.
    pub(crate) fn is(&self, client: &ConnectionId) -> bool {
        self.id == client.as_str()
    }

    /// A person who is signed in to the console.
    pub(crate) fn in_console(id: String, person: String) -> Self {
        Self {
            id,
            person: Some(person),
            based_on: None,
        }
    }
}
