//! What only an admin may see of a client or a workspace.

use storybus_protocol::admin::Tenant;
use storybus_protocol::rights::Action;

use super::Principal;
use crate::domain::connection::{Connection, Role, Workspace};
use crate::ops::admin::without_key;

impl Principal {
    /// The answer about a workspace, without the digests that this caller may not see.
    #[must_use]
    pub fn shown_workspace(&self, mut workspace: Workspace) -> Tenant {
        if !self.may(Action::ManageWorkspace, workspace.id.as_str()) {
            workspace.notices.iter_mut().for_each(|it| it.redact());
        }
        workspace.into()
    }

    /// Removes what this caller may not see of a producer or a consumer.
    pub(crate) fn redacted(&self, mut client: Connection) -> Connection {
        let workspace = client.workspace.as_ref().map_or("", |id| id.as_str());
        if self.may(Action::ManageWorkspace, workspace) {
            return client;
        }
        client.secrets.iter_mut().for_each(|secret| secret.hash.clear());
        if let Role::Producer(producer) = &mut client.role {
            producer.notices.iter_mut().for_each(|it| it.redact());
        }
        if let Role::Consumer(consumer) = &mut client.role {
            consumer.notices.iter_mut().for_each(|it| it.redact());
            consumer
                .pause
                .take_if(|_| !self.may(Action::ViewWorkspace, workspace));
            if let Some(push) = &mut consumer.push {
                push.url = without_key(&push.url);
                push.secrets.clear();
                push.headers.iter_mut().for_each(|header| header.value.0.clear());
                if let Some(credentials) = &mut push.oauth2 {
                    credentials.token_url = without_key(&credentials.token_url);
                    credentials.client_secret.0.clear();
                    credentials.parameters.clear();
                }
            }
        }
        client
    }
}
