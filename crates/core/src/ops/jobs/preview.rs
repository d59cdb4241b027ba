//! What a replay would deliver.

use std::collections::BTreeMap;

use super::ReplayMembers;
use crate::bus::Bus;
use crate::domain::archived::{Head, Order, Selection, TimeRange};
use crate::domain::connection::Role;
use crate::domain::job::Work;
use crate::domain::record::story_digest;
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ops::scan::CHUNK;

/// How many messages from the start of the range a preview counts.
const COUNTED: usize = 10_000;
/// How many messages it shows from each end.
const SHOWN: usize = 3;

/// The preview of a replay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayPreview {
    /// The range. It ends now at the latest.
    pub range: TimeRange,
    /// How many of the counted messages the replay would deliver.
    pub count: usize,
    /// How many of them the selection or the consumer's filter leaves out.
    pub skipped: usize,
    /// Whether all messages of the range were counted.
    pub complete: bool,
    /// `count` by message type.
    pub types: BTreeMap<String, usize>,
    /// The first messages.
    pub first: Vec<Head>,
    /// The last messages that are not among the first, the oldest first.
    pub last: Vec<Head>,
}

impl Bus {
    /// Previews a replay. Writes nothing.
    ///
    /// # Errors
    ///
    /// Those of [`replay_start`](Self::replay_start).
    pub async fn replay_preview(
        &self,
        tenant: &str,
        consumer: &str,
        members: &ReplayMembers,
    ) -> Result<ReplayPreview, Refusal> {
        let (consumer, work) = self
            .replay_plan(tenant, consumer, members, self.ports.clock.now())
            .await?;
        let (
            Role::Consumer(role),
            Some(workspace),
            Work::Replay {
                from,
                to,
                message_types,
                story_ids,
                correlation_ids,
            },
        ) = (consumer.role, consumer.workspace, work)
        else {
            return Err(Refusal::internal());
        };
        let selection = Selection {
            types: message_types,
            stories: story_ids.iter().map(|id| story_digest(id)).collect(),
            correlations: correlation_ids,
            filter: role.filter,
        };
        let selected = |head: &Head| selection.matches(&head.attributes, &head.about);
        let (range, archive) = (TimeRange { from, to }, &self.ports.archive);
        let refused = |e| refused_by_store("replay_preview", &e);

        let mut heads = archive
            .between(&workspace, range, Order::OldestFirst, COUNTED + 1)
            .await
            .map_err(refused)?;
        let complete = heads.len() <= COUNTED;
        heads.truncate(COUNTED);
        let counted = heads.len();
        heads.retain(selected);
        let mut types = BTreeMap::new();
        for head in &heads {
            *types.entry(head.attributes.message_type.clone()).or_default() += 1;
        }
        let count = heads.len();
        let mut last = heads.split_off(SHOWN.min(count));
        if !complete {
            last = archive
                .between(&workspace, range, Order::NewestFirst, CHUNK)
                .await
                .map_err(refused)?;
            last.retain(|head| selected(head) && !heads.contains(head));
            last.reverse();
        }
        last.drain(..last.len().saturating_sub(SHOWN));
        Ok(ReplayPreview {
            range,
            count,
            skipped: counted - count,
            complete,
            types,
            first: heads,
            last,
        })
    }
}
