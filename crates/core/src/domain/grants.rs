//! The roles of a person, who may have different ones in different workspaces.

use std::collections::BTreeSet;

use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::{OperatorRole, Rights};

/// A list of rights that is never empty. In each workspace, the first entry that covers it decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grants(Vec<Rights>);

impl From<Rights> for Grants {
    fn from(rights: Rights) -> Self {
        Self(vec![rights])
    }
}

impl Grants {
    /// The grants of these entries, in their order. `None` if there are none.
    #[must_use]
    pub fn of(mut entries: Vec<Rights>) -> Option<Self> {
        // Entries after one for all workspaces never decide.
        if let Some(last) = entries.iter().position(|rights| rights.tenants.is_empty()) {
            entries.truncate(last + 1);
        }
        (!entries.is_empty()).then_some(Self(entries))
    }

    /// The role in a workspace.
    #[must_use]
    pub fn role_in(&self, workspace: &str) -> Option<OperatorRole> {
        let rights = self.0.iter().find(|rights| rights.covers(workspace))?;
        Some(rights.role)
    }

    /// The role that the person has at least in every workspace, including future ones.
    #[must_use]
    pub fn role_in_all(&self) -> Option<OperatorRole> {
        self.roles().min().filter(|_| self.workspaces().is_none())
    }

    /// The strongest role that the person has in any workspace.
    #[must_use]
    pub fn strongest(&self) -> OperatorRole {
        self.roles().max().unwrap_or(OperatorRole::Viewer)
    }

    /// The workspaces in which the person has a role, by id. `None` stands for all.
    #[must_use]
    pub fn workspaces(&self) -> Option<BTreeSet<&WorkspaceId>> {
        let is_limited = self.0.iter().all(|rights| !rights.tenants.is_empty());
        is_limited.then(|| self.0.iter().flat_map(|rights| &rights.tenants).collect())
    }

    /// The roles of the entries that decide in at least one workspace.
    fn roles(&self) -> impl Iterator<Item = OperatorRole> {
        let mut decided = BTreeSet::new();
        self.0.iter().filter_map(move |rights| {
            let before = decided.len();
            decided.extend(&rights.tenants);
            (rights.tenants.is_empty() || decided.len() > before).then_some(rights.role)
        })
    }
}
