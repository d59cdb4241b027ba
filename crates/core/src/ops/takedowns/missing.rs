//! The takedowns that the round has reported, for every view, and their dismissal.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use storybus_protocol::admin::{MissingTakedown, TakedownDismissalMembers, TakedownsDismissed};
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use storybus_protocol::rights::ControlQueue;

use super::evidence::{DrainedUntil, Outcome};
use super::standing::TakenDown;
use super::{PAGE, change_entries};
use crate::bus::Bus;
use crate::domain::open_takedown::OpenTakedown;
use crate::domain::record::{StoryKey, story_digest};
use crate::domain::refusal::Refusal;
use crate::ops::admin::refused_by_registry;
use crate::ops::jobs::MAX_SELECTED;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::StoreError;
use crate::ports::takedowns::TakedownQuery;

impl Bus {
    /// The entries of a workspace, or of the whole bus. If `stories` of a workspace are given, only theirs.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn open_takedowns(
        &self,
        workspace: Option<&WorkspaceId>,
        stories: &[[u8; 16]],
    ) -> Result<Vec<OpenTakedown>, StoreError> {
        if let Some(workspace) = workspace.filter(|_| !stories.is_empty()) {
            let keys = BTreeSet::from_iter(stories.iter().map(|&digest| StoryKey {
                workspace: workspace.clone(),
                digest,
            }));
            let entries = self.ports.takedowns.get(&Vec::from_iter(keys)).await?;
            return Ok(entries.into_iter().filter(|it| it.version.is_some()).collect());
        }
        let mut query = TakedownQuery {
            workspace: workspace.cloned(),
            only_unexamined: false,
            after: None,
            limit: PAGE,
        };
        let mut entries = Vec::new();
        loop {
            let page = self.ports.takedowns.list(&query).await?;
            query.after = page.get(PAGE - 1).map(|entry| entry.story.clone());
            entries.extend(page);
            if query.after.is_none() {
                return Ok(entries);
            }
        }
    }

    /// A story's entry, with the acknowledgments and losses that its queues show since the last round.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn open_takedown_now(&self, story: &StoryKey) -> Result<Option<OpenTakedown>, StoreError> {
        let entries = self.open_takedowns(Some(&story.workspace), &[story.digest]).await;
        let mut entry = entries?.pop();
        if let Some(entry) = &mut entry {
            let mut deliveries = BTreeSet::new();
            for (consumer, it) in &entry.progress.lacking {
                let queued = it.awaited().unwrap_or_default();
                deliveries.extend(queued.iter().map(|it| (consumer.clone(), it.message_id)));
            }
            let drained = DrainedUntil::new();
            let evidence = self.evidence(&story.workspace, deliveries, &drained).await?;
            entry.progress.lacking.retain(|consumer, it| {
                if let Some((lost, reason)) = it.awaited().and_then(|all| evidence.first_lost(consumer, all))
                {
                    it.lose(lost, reason);
                }
                let is_acknowledged = |it| evidence.outcome(consumer, it) == Outcome::Acknowledged;
                !it.awaited().is_some_and(|all| all.iter().all(is_acknowledged))
            });
        }
        Ok(entry)
    }

    /// How many takedowns each consumer of the bus is reported to lack, for a host's metrics.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn count_missing_takedowns(
        &self,
    ) -> Result<BTreeMap<(WorkspaceId, ConnectionId), u64>, StoreError> {
        let mut counts = BTreeMap::new();
        for entry in self.open_takedowns(None, &[]).await? {
            for (consumer, ..) in entry.reported() {
                *counts
                    .entry((entry.story.workspace.clone(), consumer.clone()))
                    .or_default() += 1;
            }
        }
        Ok(counts)
    }

    /// What an entry reports, with the story's id.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn missing_takedowns(&self, entry: &OpenTakedown) -> Result<Vec<MissingTakedown>, StoreError> {
        if entry.reported().next().is_none() {
            return Ok(Vec::new());
        }
        let Some(story) = TakenDown::read(&*self.ports.stories, &entry.story).await? else {
            return Ok(Vec::new());
        };
        let missing = entry.reported().map(|(consumer, reason, since)| MissingTakedown {
            story_id: story.named.story_id.clone().unwrap_or_default(),
            client_id: consumer.clone(),
            takedown: story.kind,
            reason,
            since,
        });
        Ok(missing.collect())
    }
}

impl QueueHandle<ControlQueue> {
    /// Stops following the takedowns that the consumer is reported to lack, because its operator has taken
    /// those stories down by hand. Nothing leaves the queue.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn takedowns_dismiss(
        &self,
        members: &TakedownDismissalMembers,
    ) -> Result<TakedownsDismissed, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (queue, story_ids) = (&self.key, members.story_ids.as_deref());
        if story_ids.is_some_and(|ids| !(1..=MAX_SELECTED).contains(&ids.len())) {
            let why = format!("must have 1 to {MAX_SELECTED} stories; leave it out to dismiss all");
            return Err(Refusal::request_invalid("/story_ids", &why));
        }
        let failed = |error| refused_by_registry("takedowns_dismiss", &error);
        let is_reported = |entry: &OpenTakedown| entry.reported().any(|(id, ..)| *id == queue.consumer);
        let digests = Vec::from_iter(story_ids.into_iter().flatten().map(|id| story_digest(id)));
        let entries = bus.open_takedowns(Some(&queue.workspace), &digests).await;
        let entries = entries.map_err(failed)?.into_iter().filter(is_reported);
        let stories = Vec::from_iter(entries.map(|entry| entry.story));
        let dismissed = stories.len() as u64;
        if dismissed > 0 {
            let subject = vec![queue.workspace.to_string(), queue.consumer.to_string()];
            let details = json!({"story_ids": story_ids, "dismissed": dismissed});
            // The audit comes first, so that no alert ends without a record of who ended it.
            let audit = bus.audit_entry(actor, "takedowns.dismiss", subject, details);
            bus.ports.audit.append(&audit).await.map_err(failed)?;
        }
        for stories in stories.chunks(PAGE) {
            let dismiss = |entry: &mut OpenTakedown| {
                if is_reported(entry) {
                    entry.progress.lacking.remove(&queue.consumer);
                }
            };
            let changed = change_entries(
                &*bus.ports.takedowns,
                stories.to_vec(),
                bus.fresh_token(),
                dismiss,
            );
            changed.await.map_err(failed)?;
        }
        Ok(TakedownsDismissed { dismissed })
    }
}
