//! What a replay would deliver.

use std::collections::{BTreeMap, BTreeSet};

use storybus_protocol::admin::DeliveryTotal;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::ViewQueue;

use super::ReplayMembers;
use super::dry_run::DryRun;
use super::latest::WantedSnapshots;
use super::touched::story_of;
use crate::bus::Bus;
use crate::domain::archived::{Head, Order, TimeRange};
use crate::domain::connection::{Role, Workspace};
use crate::domain::filter::Filter;
use crate::domain::job::{Latest, Work};
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ops::scan::CHUNK;
use crate::ports::archive::HeadQuery;

/// How many messages from the start of the range a preview counts.
const COUNTED: usize = 10_000;
/// How many messages it shows from each end.
const SHOWN: usize = 3;
/// How long a preview of the last snapshots counts: it reads their bodies.
const LATEST_TIME: std::time::Duration = std::time::Duration::from_secs(3);

/// The preview of a replay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplayPreview {
    /// The range, which ends now at the latest. A replay of the last snapshots has none.
    pub range: Option<TimeRange>,
    /// All messages that the replay would put into the queue.
    pub total: DeliveryTotal,
    /// How many of the counted messages it selects.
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
    /// The stories for which it would end with an outdated snapshot, if all of them can be named.
    pub outdated_story_ids: Option<Vec<String>>,
}

impl Bus {
    async fn latest_preview(
        &self,
        workspace: &Workspace,
        consumer: &ConnectionId,
        filter: &Filter,
        latest: &Latest,
    ) -> Result<ReplayPreview, Refusal> {
        let now = self.ports.clock.now();
        let wanted = WantedSnapshots::new(workspace, Some(consumer), filter, latest, now);
        let (mut query, mut preview) = (wanted.query(), ReplayPreview::default());
        preview.outdated_story_ids = Some(Vec::new());
        while preview.count + preview.skipped < COUNTED && self.ports.clock.now() < now.plus(LATEST_TIME) {
            let part = self.ports.snapshots.read(&workspace.id, &query).await;
            let snapshots = part
                .map_err(|e| refused_by_store("replay_preview", &e))?
                .snapshots;
            let Some(last) = snapshots.last() else {
                preview.complete = true;
                break;
            };
            query.after = Some(last.head.position.clone());
            for snapshot in snapshots {
                let is_wanted = wanted.has(self, &snapshot).await;
                if !is_wanted.map_err(|e| refused_by_store("replay_preview", &e))? {
                    preview.skipped += 1;
                    continue;
                }
                preview.count += 1;
                *preview
                    .types
                    .entry(snapshot.head.attributes.message_type.clone())
                    .or_default() += 1;
                if preview.first.len() < SHOWN {
                    preview.first.push(snapshot.head);
                }
            }
        }
        Ok(preview)
    }
}

impl QueueHandle<ViewQueue> {
    /// The total of a replay that selects `count` messages, and the stories whose newest snapshots follow,
    /// if all are known.
    async fn replay_total(
        &self,
        work: &Work,
        count: usize,
        is_counted_whole: bool,
    ) -> Result<(DeliveryTotal, Option<BTreeSet<[u8; 16]>>), Refusal> {
        let (mut total, mut followed) = Default::default();
        if is_counted_whole {
            let Principal { bus, actor, .. } = &self.caller;
            (total, followed) = DryRun::begin(bus, actor, &self.consumer, work.clone())?
                .replay()
                .await;
        }
        let DeliveryTotal { messages, exact } = total;
        let messages = if exact {
            messages
        } else {
            messages.max(count as u64)
        };
        Ok((DeliveryTotal { messages, exact }, followed))
    }

    /// Previews a replay. Writes nothing.
    ///
    /// # Errors
    ///
    /// Those of [`QueueHandle::replay_start`].
    pub async fn replay_preview(&self, members: &ReplayMembers) -> Result<ReplayPreview, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (consumer, workspace) = (&self.consumer, &self.workspace.id);
        let work = bus
            .replay_plan(actor, &self.workspace, consumer, members, bus.ports.clock.now())
            .await?;
        if let (Role::Consumer(role), Work::Latest(latest)) = (&consumer.role, &work) {
            let mut preview = bus
                .latest_preview(&self.workspace, &consumer.id, &role.filter, latest)
                .await?;
            preview.total = self.replay_total(&work, preview.count, preview.complete).await?.0;
            return Ok(preview);
        }
        let (
            Role::Consumer(role),
            &Work::Replay {
                from, to, ref chosen, ..
            },
        ) = (&consumer.role, &work)
        else {
            return Err(Refusal::internal());
        };
        let selection = work.selection(role.filter.clone());
        let selected = |head: &Head| selection.matches(&head.attributes, &head.about);
        let (range, archive) = (TimeRange { from, to }, &bus.ports.archive);
        let refused = |e| refused_by_store("replay_preview", &e);

        let mut heads = match chosen {
            Some(chosen) => {
                let mut heads = bus.find_messages(workspace, &chosen.message_ids, range).await?;
                heads.retain(|head| chosen.times.contains(&head.published_at));
                heads
            }
            None => {
                let query = HeadQuery::Range(range, Order::OldestFirst);
                archive
                    .heads(workspace, query, COUNTED + 1)
                    .await
                    .map_err(refused)?
            }
        };
        let complete = heads.len() <= COUNTED;
        heads.truncate(COUNTED);
        let counted = chosen.as_ref().map_or(heads.len(), |it| it.message_ids.len());
        heads.retain(selected);
        let mut types = BTreeMap::new();
        for head in &heads {
            *types.entry(head.attributes.message_type.clone()).or_default() += 1;
        }
        let count = heads.len();
        let (total, followed) = self.replay_total(&work, count, complete).await?;
        let outdated_story_ids = followed.and_then(|followed| {
            let ids = heads
                .iter()
                .filter_map(|head| Some((story_of(head)?, &head.about.story_id)));
            let ids = BTreeMap::from_iter(ids.filter(|(story, _)| followed.contains(story)));
            Option::from_iter(ids.into_values().cloned())
        });
        let mut last = heads.split_off(SHOWN.min(count));
        if !complete {
            last = archive
                .heads(workspace, HeadQuery::Range(range, Order::NewestFirst), CHUNK)
                .await
                .map_err(refused)?;
            last.retain(|head| selected(head) && !heads.contains(head));
            last.reverse();
        }
        last.drain(..last.len().saturating_sub(SHOWN));
        Ok(ReplayPreview {
            range: Some(range),
            total,
            count,
            skipped: counted - count,
            complete,
            types,
            first: heads,
            last,
            outdated_story_ids,
        })
    }
}
