//! The views, each on the handle with the right that it needs.

mod health;
mod messages;
mod stories;

pub use health::{findings, health_of};
use storybus_core::domain::connection::Workspace;
use storybus_core::ops::rights::{Principal, WorkspaceHandle};
use storybus_protocol::rights::Action;

use crate::reader::Reader;

/// What a caller with the right `R` may see of a workspace. Its results leave out what the caller may not read.
pub struct Inspector<R> {
    handle: WorkspaceHandle<R>,
    reader: Reader,
}

impl<R> Inspector<R> {
    /// The views of this workspace.
    #[must_use]
    pub fn new(handle: WorkspaceHandle<R>) -> Self {
        Self {
            reader: Reader::new(handle.caller().bus()),
            handle,
        }
    }

    fn workspace(&self) -> &Workspace {
        self.handle.stored()
    }

    fn caller(&self) -> &Principal {
        self.handle.caller()
    }

    fn may(&self, action: Action) -> bool {
        self.caller().may(action, self.handle.id().as_str())
    }
}
