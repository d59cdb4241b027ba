//! Adds to the trace of one message why it has not arrived at a consumer, or that it has by a replay.

use std::collections::HashSet;
use storybus_protocol::admin::{ConsumerTrace, DeliveryState};

use futures::future::try_join_all;
use storybus_core::domain::archived::{Head, Order};
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::{JobState, Work};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::QueuedMessage;
use storybus_core::ops::refused_by_store;
use storybus_core::ports::StoreError;
use storybus_core::ports::archive::HeadQuery;
use storybus_protocol::id::{CorrelationId, MessageId};

use super::held_snapshots::{MAX_JOBS, replay_selects};
use super::not_routed::why_not_routed;
use super::trace::Audience;
use crate::reader::Reader;

/// How many queues are searched at a time.
const AT_ONCE: usize = 16;
/// Among so many earlier messages of its group, one that keeps failing is looked for.
const EARLIER: usize = 100;
/// Among so many later messages of its story, the next snapshot is looked for.
const LATER: usize = 1000;

/// Whether the trace shows neither that the consumer got the message, nor a job's copy of it.
fn seems_missed(trace: &ConsumerTrace) -> bool {
    matches!(&trace.deliveries[..], [only] if matches!(only.state, DeliveryState::NotRouted | DeliveryState::Gone))
}

impl Reader {
    /// Adds why the message was not routed to a consumer, or why it is still in its queue.
    pub(super) async fn explain(
        &self,
        audience: &Audience,
        head: &Head,
        traces: &mut [ConsumerTrace],
    ) -> Result<(), StoreError> {
        let Ok(group) = head.attributes.correlation_id.parse() else {
            return Ok(());
        };
        let mut earlier = Vec::new();
        if !self.ports().capabilities.sees_waiting {
            let no_story = [0; 16];
            let query = HeadQuery::Story(
                no_story,
                Some(group),
                Order::NewestFirst,
                Some(head.position.clone()),
            );
            let heads = self
                .ports()
                .archive
                .heads(&audience.workspace, query, EARLIER)
                .await?;
            earlier = heads.iter().rev().map(|head| head.message_id).collect();
            let mut seen = HashSet::new();
            earlier.retain(|id| seen.insert(*id));
        }
        let mut explanations = Vec::new();
        for (client, trace) in audience.consumers.iter().zip(traces) {
            let queue = QueueKey {
                workspace: audience.workspace.clone(),
                consumer: client.id.clone(),
            };
            explanations.push(self.explain_for(client, queue, head, group, &earlier, trace));
        }
        while !explanations.is_empty() {
            let some = explanations.split_off(explanations.len().saturating_sub(AT_ONCE));
            try_join_all(some).await?;
        }
        Ok(())
    }

    /// `earlier` are the messages before it in its group, if the engine cannot look into its queues.
    async fn explain_for(
        &self,
        client: &Connection,
        queue: QueueKey,
        head: &Head,
        group: CorrelationId,
        earlier: &[MessageId],
        trace: &mut ConsumerTrace,
    ) -> Result<(), StoreError> {
        let stop = match &client.role {
            _ if client.disabled => Some("the consumer is disabled"),
            Role::Consumer(consumer) if consumer.paused => Some("the consumer is paused"),
            _ => None,
        };
        for delivery in &mut trace.deliveries {
            let first = match delivery.state {
                DeliveryState::NotRouted => {
                    delivery.excluded_by = Some(why_not_routed(client, head));
                    None
                }
                DeliveryState::Waiting | DeliveryState::InFlight => {
                    self.ports().queue_control.first_of_group(&queue, group).await?
                }
                DeliveryState::Delivered if client.push().is_some() => {
                    self.first_failed_push(&queue, earlier).await?
                }
                DeliveryState::Delivered if !earlier.is_empty() => {
                    let first = self.ports().queue_control.first_of_group(&queue, group).await?;
                    first.filter(|first| earlier.contains(first))
                }
                _ => None,
            };
            delivery.waits_behind = first.filter(|first| *first != head.message_id);
            if delivery.may_be_queued() {
                delivery.reason = stop.map(str::to_owned);
            }
        }
        let mut deliveries = trace.deliveries.iter();
        if let Some(first) = deliveries.find(|it| it.may_be_queued() && it.waits_behind.is_none()) {
            let seen = QueuedMessage {
                message_id: head.message_id,
                receive_count: first.receive_count.unwrap_or_default(),
                enqueued_at: head.published_at,
                received_at: first.at.filter(|_| first.state == DeliveryState::InFlight),
            };
            trace.failing = self.failing_at(client, &queue, seen).await?;
        }
        Ok(())
    }

    /// Where the message seems to have been missed, names the last finished replay that has delivered it.
    pub(super) async fn name_replays(
        &self,
        audience: &Audience,
        head: &Head,
        traces: &mut [ConsumerTrace],
    ) -> Result<(), Refusal> {
        let refused = |e| refused_by_store("message_way", &e);
        let mut missed = Vec::from_iter(audience.consumers.iter().zip(traces));
        missed.retain(|(client, trace)| {
            seems_missed(trace) && client.ever_had_filter(|it| it.matches(&head.attributes))
        });
        if missed.is_empty() {
            return Ok(());
        }
        let workspace = &audience.workspace;
        let mut jobs = self
            .ports()
            .jobs
            .list(workspace, None, MAX_JOBS)
            .await
            .map_err(refused)?;
        jobs.retain(|job| {
            let is_for_one = missed
                .iter()
                .any(|(client, _)| job.consumer.as_ref() == Some(&client.id));
            is_for_one && job.state == JobState::Done && job.finished_at >= Some(head.published_at)
        });
        if jobs.is_empty() {
            return Ok(());
        }
        let Some(message) = self
            .ports()
            .archive
            .get(workspace, &head.position)
            .await
            .map_err(refused)?
        else {
            return Ok(());
        };
        let mut replaced_at = None;
        if head.attributes.is_snapshot()
            && jobs
                .iter()
                .any(|job| matches!(job.work, Work::Latest(_)) && !job.is_for_takedowns())
        {
            replaced_at = self.replaced_at(audience, head).await.map_err(refused)?;
        }
        jobs.retain(|job| replay_selects(job, &message, replaced_at));
        let positions = std::slice::from_ref(&head.position);
        let queues = self
            .queue_states(audience, head.message_id, positions, Some(head))
            .await?;
        for (client, trace) in missed {
            // The consumer's filter of that time may have left it out, and a later purge may have deleted it.
            let has_delivered = |at| !seems_missed(&self.replay_trace(&queues, client, head, at));
            let mut own = jobs
                .iter()
                .filter(|job| job.consumer.as_ref() == Some(&client.id));
            let replay = own.find(|job| has_delivered(job.created_at));
            let delivery = &mut trace.deliveries[0];
            delivery.replayed_by = replay.map(|job| job.id.clone());
            delivery.reason = replay.map(|job| format!("the replay {} has sent it since", job.id));
        }
        Ok(())
    }

    /// When the story's next snapshot was published. If that is too far ahead, it is an earlier time.
    async fn replaced_at(&self, audience: &Audience, snapshot: &Head) -> Result<Option<Millis>, StoreError> {
        let story = snapshot.about.story;
        let after = Some(snapshot.position.clone());
        let query = HeadQuery::Story(story.unwrap_or_default(), None, Order::OldestFirst, after);
        let later = self
            .ports()
            .archive
            .heads(&audience.workspace, query, LATER)
            .await?;
        let next = later
            .iter()
            .find(|it| it.attributes.is_snapshot() && it.about.story == story);
        Ok(next.or(later.get(LATER - 1)).map(|head| head.published_at))
    }
}
