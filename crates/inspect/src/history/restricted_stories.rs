//! The stories of a workspace that have had a hold, a suppression or a withholding.
//!
//! A list by one of those marks starts from them, so that its time does not follow the number of all stories. A
//! publish writes nothing for this. A reader goes through the new messages of the archive, and saves its progress
//! in a memo, which has only digests, ids and times.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::archived::{Archived, Order, Position, Selection, TimeRange};
use storybus_core::domain::record::story_digest;
use storybus_core::domain::time::Millis;
use storybus_core::ops::scan::CHUNK;
use storybus_core::ports::StoreError;
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_json::{Document, Value};
use storybus_protocol::id::{CorrelationId, WorkspaceId};

use super::story_index::{DECISION, WARNING};
use crate::reader::Reader;

/// These limits keep the memo well below the 400 kB of a DynamoDB item.
const MAX_STORIES: usize = 5000;
const MAX_UNNAMED: usize = 500;
const PART: PartLimits = PartLimits {
    messages: 100,
    scanned: 5000,
    bytes: 4_000_000,
};
/// How long one call reads.
const TIME: Duration = Duration::from_secs(1);
/// Fewer new messages are cheaper to read again than to save.
const MIN_SAVED: u64 = 100;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct RestrictedStories {
    /// The last message that was read, with its time.
    through: Option<(Position, Millis)>,
    /// The digest of each story in hexadecimal, with the time of its last restriction.
    stories: BTreeMap<String, Millis>,
    /// Links and decisions name no story. These are their correlation ids, while no story is known for them.
    unnamed: BTreeMap<CorrelationId, Millis>,
    /// Set while the ledger is searched for those, because their snapshots may have left the archive.
    ledger_search: Option<LedgerSearch>,
    /// How many messages and stories this call has read.
    #[serde(skip)]
    newly_read: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct LedgerSearch {
    after: Option<Position>,
}

/// The stories from which a list starts.
pub(super) enum RestrictionSearch {
    /// Their digests, each with the time of its last restriction.
    Found(Vec<(Millis, u128)>),
    /// The progress is saved, and the next call goes on.
    Unfinished,
    /// They are too many, or the archive is far behind. The list must look at every story.
    Unavailable,
}

fn restricts(message: &Archived) -> bool {
    let Ok(document) = Document::parse(&message.body) else {
        return false;
    };
    let text = |name| document.root().get("payload")?.get(name).and_then(Value::as_str);
    text("severity") == Some("hold")
        || text("compliance_gate_status") == Some("BLOCKED")
        || matches!(text("action"), Some("SUPPRESSED" | "WITHHELD"))
}

impl RestrictedStories {
    fn add(&mut self, story: [u8; 16], at: Millis) {
        let digest = format!("{:x}", u128::from_be_bytes(story));
        let last = self.stories.entry(digest).or_default();
        *last = at.max(*last);
    }

    fn is_full(&self) -> bool {
        self.stories.len() > MAX_STORIES || self.unnamed.len() > MAX_UNNAMED
    }

    fn places(&self) -> Vec<(Millis, u128)> {
        let place = |(digest, at): (&String, &Millis)| Some((*at, u128::from_str_radix(digest, 16).ok()?));
        self.stories.iter().filter_map(place).collect()
    }
}

impl Reader {
    pub(super) async fn restricted_stories(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<RestrictionSearch, StoreError> {
        let ports = self.ports();
        let (now, retention) = (ports.clock.now(), ports.archive.retention());
        let (memo, deadline) = (
            Self::restricted_stories_memo(workspace, retention),
            now.plus(TIME),
        );
        let mut found = memo.get(&*ports.memos).await?.unwrap_or_default();
        found.stories.retain(|_, at| at.until(now) <= retention);
        found.unnamed.retain(|_, at| at.until(now) <= retention);
        for (correlation, at) in std::mem::take(&mut found.unnamed) {
            if !self
                .add_correlated(&mut found, workspace, correlation, at)
                .await?
            {
                found.unnamed.insert(correlation, at);
            }
        }
        // An archive that lags may still insert messages after this time, so those are read at each call.
        let (unsettled_since, end) = (ports.archive.incomplete_since().await?, Millis(now.0 + 1));
        let settled = self.add_restrictions(&mut found, workspace, unsettled_since.unwrap_or(end), deadline);
        let is_done = settled.await? && self.search_ledger(&mut found, workspace, deadline).await?;
        if !is_done || found.newly_read >= MIN_SAVED {
            memo.put(&*ports.memos, &found, now).await?;
        }
        if !is_done && !found.is_full() {
            return Ok(RestrictionSearch::Unfinished);
        }
        let is_whole = is_done
            && (unsettled_since.is_none()
                || (self.add_restrictions(&mut found, workspace, end, deadline.plus(TIME))).await?);
        Ok(match is_whole {
            true => RestrictionSearch::Found(found.places()),
            false => RestrictionSearch::Unavailable,
        })
    }

    /// Reads the new messages before the time `to`, and returns whether it has read them all.
    async fn add_restrictions(
        &self,
        found: &mut RestrictedStories,
        workspace: &WorkspaceId,
        to: Millis,
        deadline: Millis,
    ) -> Result<bool, StoreError> {
        let selection = Selection {
            types: [WARNING, DECISION, "link.*"]
                .iter()
                .filter_map(|it| it.parse().ok())
                .collect(),
            ..Selection::default()
        };
        while !found.is_full() {
            let (after, from) = found.through.clone().unzip();
            let from = from.unwrap_or_default();
            if from >= to {
                return Ok(true);
            }
            let (archive, range) = (&self.ports().archive, TimeRange { from, to });
            let part = archive
                .read_stored(workspace, range, after.as_ref(), &selection, PART)
                .await?;
            let mut correlations = BTreeMap::new();
            for Archived { head, .. } in part.messages.iter().filter(|it| restricts(it)) {
                match head.about.story {
                    Some(story) => found.add(story, head.published_at),
                    None => correlations
                        .extend((head.attributes.correlation_id.parse().ok()).zip(Some(head.published_at))),
                }
            }
            for (correlation, at) in correlations {
                if !self.add_correlated(found, workspace, correlation, at).await? {
                    found.unnamed.insert(correlation, at);
                    found.ledger_search = Some(LedgerSearch::default());
                }
            }
            found.through = part.last.zip(part.last_at).or(found.through.take());
            found.newly_read += part.scanned;
            if part.end || self.ports().clock.now() >= deadline {
                return Ok(part.end);
            }
        }
        Ok(false)
    }

    /// Adds the stories that the first messages with a correlation id name. Returns whether one of them is a snapshot.
    async fn add_correlated(
        &self,
        found: &mut RestrictedStories,
        workspace: &WorkspaceId,
        correlation: CorrelationId,
        at: Millis,
    ) -> Result<bool, StoreError> {
        let no_story = [0; 16];
        let query = HeadQuery::Story(no_story, Some(correlation), Order::OldestFirst, None);
        let heads = self.ports().archive.heads(workspace, query, CHUNK).await?;
        for story in heads.iter().filter_map(|head| head.about.story) {
            found.add(story, at);
        }
        Ok(heads.iter().any(|head| head.attributes.is_snapshot()))
    }

    /// Looks for the stories of the unnamed correlation ids, and returns whether that search is over.
    async fn search_ledger(
        &self,
        found: &mut RestrictedStories,
        workspace: &WorkspaceId,
        deadline: Millis,
    ) -> Result<bool, StoreError> {
        while let Some(search) = found.ledger_search.take().filter(|_| !found.unnamed.is_empty()) {
            let stories = self
                .ports()
                .stories
                .list(workspace, search.after.as_ref(), CHUNK)
                .await?;
            for named in &stories {
                let correlation = named.story.state.correlation_id().parse().ok();
                let at = correlation.and_then(|id| found.unnamed.remove(&id));
                if let Some((id, at)) = named.story_id.as_ref().zip(at) {
                    found.add(story_digest(id), at);
                }
            }
            found.newly_read += stories.len() as u64;
            found.ledger_search = stories.get(CHUNK - 1).map(|last| LedgerSearch {
                after: Some(last.position.clone()),
            });
            if self.ports().clock.now() >= deadline {
                break;
            }
        }
        Ok(found.ledger_search.is_none())
    }
}
