//! The finding `takedown_missing`. The core's round decides it, and this only groups it by consumer.

use std::cmp::Reverse;

use futures::future::try_join_all;
use storybus_core::domain::open_takedown::OpenTakedown;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::refused_by_store;
use storybus_protocol::finding::{FindingCause, Subject};
use storybus_protocol::health::Health;
use storybus_protocol::id::WorkspaceId;

use super::finding::finding;
use crate::reader::Reader;

/// How many stories a finding names.
const NAMED_STORIES: usize = 5;

impl Reader {
    /// Puts the finding in front of the others, for each of a workspace's consumers that lacks a takedown.
    pub(super) async fn add_missing_takedowns(
        &self,
        workspace: &WorkspaceId,
        consumers: &mut [Health],
    ) -> Result<(), Refusal> {
        let refused = |e| refused_by_store("missing_takedowns", &e);
        let entries = self.open_takedowns(Some(workspace), &[]).await.map_err(refused)?;
        for health in consumers {
            let since = |entry: &OpenTakedown| {
                let lacking = entry.progress.lacking.get(&health.client_id)?;
                lacking.reported.map(|_| lacking.since)
            };
            let mut own = Vec::from_iter(entries.iter().filter(|entry| since(entry).is_some()));
            own.sort_by_key(|entry| Reverse(since(entry)));
            let reads = own
                .iter()
                .take(NAMED_STORIES)
                .map(|entry| self.missing_takedowns(entry));
            let mut stories = try_join_all(Vec::from_iter(reads))
                .await
                .map_err(refused)?
                .concat();
            stories.retain(|it| it.client_id == health.client_id);
            if own.is_empty() {
                continue;
            }
            let subject = Subject::Consumer {
                tenant: workspace.clone(),
                client_id: health.client_id.clone(),
            };
            let count = own.len() as u64;
            let cause = FindingCause::TakedownMissing { count, stories };
            health.findings.insert(0, finding(subject, cause, None, None));
        }
        Ok(())
    }
}
