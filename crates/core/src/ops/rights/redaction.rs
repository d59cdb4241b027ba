//! What only an admin may see of a client.

use storybus_protocol::rights::Action;

use super::Principal;
use crate::domain::connection::{Connection, Role};
use crate::ops::admin::without_key;

impl Principal {
    /// Removes what this caller may not see of a producer or a consumer.
    pub(crate) fn redacted(&self, mut client: Connection) -> Connection {
        let workspace = client.workspace.as_ref().map_or("", |id| id.as_str());
        if self.may(Action::ManageWorkspace, workspace) {
            return client;
        }
        client.secrets.iter_mut().for_each(|secret| secret.hash.clear());
        if let Role::Consumer(consumer) = &mut client.role {
            consumer
                .pause
                .take_if(|_| !self.may(Action::ViewWorkspace, workspace));
            if let Some(push) = &mut consumer.push {
                push.url = without_key(&push.url);
                push.secrets.clear();
                push.headers.iter_mut().for_each(|header| header.value.0.clear());
            }
        }
        client
    }
}
