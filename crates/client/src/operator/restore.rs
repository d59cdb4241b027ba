//! Reads, resumes and closes the open restores of the bus.

use storybus_protocol::endpoint::{self, NoMembers};
use storybus_protocol::restore::RestoreStatus;

use super::{Document, Operator};
use crate::error::Error;

/// Restores.
impl Operator {
    /// Reads whether a workspace has an open restore, and what is left to do.
    pub async fn restore_status(&self, workspace: &str) -> Result<Document<RestoreStatus>, Error> {
        self.call::<endpoint::RestoreStatus>(&[workspace], &(), &()).await
    }

    /// Ends the hold after a restore, in every workspace. On AWS, the bus answers `503 bus.held` while a
    /// changed filter may not apply yet.
    pub async fn resume_after_restore(&self) -> Result<(), Error> {
        self.call::<endpoint::RestoreResume>(&[], &(), &NoMembers {})
            .await
            .map(drop)
    }

    /// Says that nothing is left to do. Relays that come later still resend their messages.
    pub async fn close_restore(&self, workspace: &str) -> Result<(), Error> {
        self.call::<endpoint::RestoreClose>(&[workspace], &(), &NoMembers {})
            .await
            .map(drop)
    }
}
