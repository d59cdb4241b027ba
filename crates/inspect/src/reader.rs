//! Reads a bus without checking any right.

use std::ops::Deref;

use storybus_core::Bus;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::rights::{Principal, WorkspaceHandle};
use storybus_protocol::rights::ViewWorkspace;

/// The bus, for the modules of this crate. Other crates reach their views through an
/// [`Inspector`](crate::Inspector).
#[derive(Clone)]
pub(crate) struct Reader {
    /// It reads the registry.
    pub(crate) host: Principal,
}

impl Reader {
    pub(crate) fn new(bus: &Bus) -> Self {
        Self { host: bus.as_host() }
    }

    /// The clients of a workspace, with everything that is stored about them.
    pub(crate) fn registry_of(
        &self,
        workspace: &Workspace,
    ) -> Result<WorkspaceHandle<ViewWorkspace>, Refusal> {
        self.host.within(workspace.clone(), ViewWorkspace)
    }
}

impl Deref for Reader {
    type Target = Bus;

    fn deref(&self) -> &Bus {
        self.host.bus()
    }
}
