//! Finds the stories whose events a restore may have put out of order.
//!
//! Each outbox resends its own messages in order, but at its own time. So a resent event can land
//! behind a later event of another system. A publish writes nothing for this. A reader goes through the
//! archive for a limited time, and saves its progress in a memo for the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use storybus_json::Document;
use storybus_protocol::id::CorrelationId;
use storybus_protocol::restore::RESEND_REACH;

use super::scan::{CHUNK, Scan};
use crate::bus::Bus;
use crate::domain::archived::{Archived, Order, Position, Selection, TimeRange};
use crate::domain::connection::Workspace;
use crate::domain::record::story_digest;
use crate::domain::time::{Millis, ceil_millis};
use crate::ports::archive::{HeadQuery, PartLimits};
use crate::ports::{Memo, StoreError};

const LIMITS: PartLimits = PartLimits {
    messages: CHUNK,
    scanned: CHUNK,
    bytes: 4_000_000,
};
const MESSAGES_PER_READER: usize = 100_000;
const TIME_PER_READER: Duration = Duration::from_secs(1);
/// These keep the memo below the 400 kB of a DynamoDB item.
const MAX_FOLLOWED: usize = 10_000;
const MAX_FOUND: usize = 100;
/// Some events name no story, so its id is looked for among so many messages of their correlation id.
const HEADS_FOR_NAME: usize = 20;
const NAMES_AT_ONCE: usize = 16;

/// The result of the search, as far as it has come.
#[derive(Debug, Default)]
pub(super) struct ReorderedStories {
    /// The ids of the stories. Events without a known story have their correlation id here.
    pub(super) names: BTreeSet<String>,
    pub(super) is_complete: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReorderSearch {
    through: Option<Position>,
    /// For each correlation id, the system that has sent its events. Both are digests. 0 stands for
    /// several systems.
    senders: BTreeMap<u64, u32>,
    found: BTreeSet<CorrelationId>,
    has_overflowed: bool,
}

const SEVERAL_SYSTEMS: u32 = 0;

fn digest<const N: usize>(text: &str) -> [u8; N] {
    story_digest(text).first_chunk().copied().unwrap_or([0; N])
}

/// Whether a message was made before one of these restores, and published after it.
fn is_resent(message: &Archived, restores: &[Millis]) -> bool {
    let document = Document::parse(&message.body).ok();
    let made_at = document.and_then(|it| ceil_millis(it.root().get("timestamp")?.as_str()?));
    made_at.is_some_and(|made_at| {
        let period = Millis(made_at)..=message.head.published_at;
        restores.iter().any(|restored_at| period.contains(restored_at))
    })
}

impl ReorderSearch {
    fn add(&mut self, message: &Archived, restores: &[Millis]) {
        let attributes = &message.head.attributes;
        if attributes.is_snapshot() {
            return;
        }
        let Ok(correlation) = attributes.correlation_id.parse::<CorrelationId>() else {
            return;
        };
        let key = u64::from_be_bytes(digest(&correlation.to_string()));
        if self.senders.len() >= MAX_FOLLOWED && !self.senders.contains_key(&key) {
            self.has_overflowed = true;
            return;
        }
        let system = u32::from_be_bytes(digest(&attributes.system_id)).max(1);
        let sender = self.senders.entry(key).or_insert(system);
        if *sender == system {
            return;
        }
        *sender = SEVERAL_SYSTEMS;
        if self.found.contains(&correlation) || !is_resent(message, restores) {
            return;
        }
        if self.found.len() < MAX_FOUND {
            self.found.insert(correlation);
        } else {
            self.has_overflowed = true;
        }
    }
}

impl Bus {
    /// The stories in which, since an open restore, a resent event follows an event of another system.
    pub(super) async fn reordered_stories(
        &self,
        workspace: &Workspace,
    ) -> Result<ReorderedStories, StoreError> {
        let open = workspace.restore_records.iter().filter(|it| !it.is_closed);
        let restores = Vec::from_iter(open.map(|it| it.restored_at));
        let (Some(&first), Some(&last)) = (restores.first(), restores.last()) else {
            return Ok(ReorderedStories::default());
        };
        let memo = Memo::reorder_search(&workspace.id, last);
        let stored = memo.get(&*self.ports.memos).await?.unwrap_or_default();
        let now = self.ports.clock.now();
        let range = TimeRange {
            from: first,
            to: last.plus(RESEND_REACH),
        };
        // The saved search stops at this time, so that the next reader finds a message that was stored late.
        let incomplete_since = self.ports.archive.incomplete_since().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot tell whether the archive has all events; the next search reads them again");
            Some(first)
        });
        let mut scan = Scan::within(&*self.ports.clock, MESSAGES_PER_READER, TIME_PER_READER);
        let mut search = stored.clone();
        let mut settled = None;
        let everything = Selection::default();
        let has_ended = loop {
            let after = search.through.clone();
            let archive = &self.ports.archive;
            let part = archive
                .read_stored(&workspace.id, range, after.as_ref(), &everything, LIMITS)
                .await?;
            for message in &part.messages {
                if incomplete_since.is_some_and(|since| message.head.published_at >= since) {
                    settled.get_or_insert_with(|| search.clone());
                }
                search.add(message, &restores);
                search.through = Some(message.head.position.clone());
            }
            if part.end || part.last.is_none() {
                break true;
            }
            search.through = part.last;
            if !scan.continues_after(CHUNK) {
                break false;
            }
        };
        let settled = settled.as_ref().unwrap_or(&search);
        if *settled != stored
            && let Err(error) = memo.put(&*self.ports.memos, settled, now).await
        {
            tracing::warn!(%error, "cannot save the search for reordered events; the next one reads them again");
        }
        let mut names = BTreeSet::new();
        for some in Vec::from_iter(search.found).chunks(NAMES_AT_ONCE) {
            let reads = Vec::from_iter(some.iter().map(|id| self.story_name(workspace, *id)));
            names.extend(try_join_all(reads).await?.into_iter().flatten());
        }
        Ok(ReorderedStories {
            names,
            is_complete: has_ended && !search.has_overflowed,
        })
    }

    /// `None` if the archive has none of its messages any more, as after an erasure.
    async fn story_name(
        &self,
        workspace: &Workspace,
        correlation: CorrelationId,
    ) -> Result<Option<String>, StoreError> {
        let no_story = [0; 16];
        let mut name = None;
        for order in [Order::OldestFirst, Order::NewestFirst] {
            let query = HeadQuery::Story(no_story, Some(correlation), order, None);
            for head in self
                .ports
                .archive
                .heads(&workspace.id, query, HEADS_FOR_NAME)
                .await?
            {
                if head.about.story_id.is_some() {
                    return Ok(head.about.story_id);
                }
                name = Some(correlation.to_string());
            }
        }
        Ok(name)
    }
}
