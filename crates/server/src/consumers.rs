//! The consumers of all workspaces.

use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::Caller;
use storybus_protocol::rights::{ViewAccount, ViewWorkspace};

/// More than one machine holds, so that one page has everything.
pub(crate) const ALL: usize = 1 << 30;

/// The first `most` consumers, each with its workspace.
pub(crate) async fn list(bus: &Bus, most: usize) -> Result<Vec<Caller>, Refusal> {
    let mut all = Vec::new();
    for workspace in bus
        .as_host()
        .whole_bus(ViewAccount)?
        .tenant_list(None, ALL)
        .await?
        .entries
    {
        let left = most.min(ALL) - all.len();
        if left == 0 {
            break;
        }
        let consumers = bus
            .as_host()
            .within(workspace.clone(), ViewWorkspace)?
            .consumer_list(None, left)
            .await?
            .entries;
        all.extend(
            consumers
                .into_iter()
                .map(|connection| Caller::new(workspace.clone(), connection)),
        );
    }
    Ok(all)
}
