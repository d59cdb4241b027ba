//! A workspace or client with an address for notices, and the finding `notices_fail`.

use storybus_core::domain::connection::{Connection, Role, Workspace};
use storybus_core::domain::notice_address::NoticeAddress;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::refused_by_store;
use storybus_core::ports::Memo;
use storybus_protocol::finding::{Finding, FindingCause, Subject};

use crate::health::finding::finding;
use crate::reader::Reader;

/// A workspace or client that gets notices.
pub(crate) struct NoticeRecipient {
    pub(crate) subject: Subject,
    pub(super) name: String,
    pub(crate) created_at: Millis,
    pub(crate) address: NoticeAddress,
}

impl NoticeRecipient {
    pub(super) fn of_workspace(workspace: &Workspace) -> Option<Self> {
        Some(Self {
            address: workspace.notices.as_deref()?.clone(),
            subject: Subject::Workspace {
                tenant: workspace.id.clone(),
            },
            name: workspace.name.clone(),
            created_at: workspace.created_at,
        })
    }

    /// A disabled client has lost its access, so it gets no notices.
    pub(super) fn of_client(client: &Connection) -> Option<Self> {
        let address = client.notices().filter(|_| !client.disabled)?.clone();
        let (tenant, client_id) = (client.workspace.clone()?, client.id.clone());
        Some(Self {
            subject: match client.role {
                Role::Consumer(_) => Subject::Consumer { tenant, client_id },
                Role::Producer(_) | Role::Operator(_) => Subject::Producer { tenant, client_id },
            },
            name: client.name.clone(),
            created_at: client.created_at,
            address,
        })
    }

    pub(super) fn is_workspace(&self) -> bool {
        matches!(self.subject, Subject::Workspace { .. })
    }
}

impl Reader {
    /// The finding `notices_fail` of those whose address takes no notices. Without an address, it reads nothing.
    pub(in crate::health) async fn failing_notices(
        &self,
        workspace: Option<&Workspace>,
        clients: &[Connection],
    ) -> Result<Vec<Finding>, Refusal> {
        let mut recipients = Vec::from_iter(clients.iter().filter_map(NoticeRecipient::of_client));
        recipients.extend(workspace.and_then(NoticeRecipient::of_workspace));
        if recipients.is_empty() {
            return Ok(Vec::new());
        }
        let memos = Vec::from_iter(recipients.iter().map(Self::notices_memo));
        let states = Memo::get_all(&memos, &*self.ports().memos).await;
        let states = states.map_err(|e| refused_by_store("failing_notices", &e))?;
        let failing = recipients
            .into_iter()
            .zip(states)
            .filter_map(|(recipient, state)| {
                let error = state?.lasting_failure()?.to_owned();
                Some(finding(
                    recipient.subject,
                    FindingCause::NoticesFail { error },
                    None,
                    None,
                ))
            });
        Ok(failing.collect())
    }
}
