//! A replay of messages that are chosen by their ids.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use storybus_protocol::admin::ReplayMembers;
use storybus_protocol::id::{MessageId, WorkspaceId};
use storybus_protocol::rule;

use super::progress::{Progress, STEP_BYTES, StepFailed, count, failed};
use super::touched::story_of;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head, Selection, TimeRange};
use crate::domain::connection::{Connection, Role};
use crate::domain::envelope::is_archiving;
use crate::domain::job::{ChosenMessages, Job, JobState};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::admin::Actor;
use crate::ops::refused_by_store;
use crate::ports::archive::PartLimits;
use crate::ports::queue_control::MAX_REDELIVERIES;

/// How many messages are looked up at a time.
const AT_ONCE: usize = 20;

/// The ids of a request that was checked, each once.
pub(super) fn message_ids(members: &ReplayMembers) -> Vec<MessageId> {
    let ids = members
        .message_ids
        .iter()
        .flatten()
        .filter_map(|id| id.parse().ok());
    let mut seen = BTreeSet::new();
    ids.filter(|id| seen.insert(*id)).collect()
}

impl Bus {
    /// The first publication in the range of each of these messages that has one, the oldest first.
    pub(super) async fn find_messages(
        &self,
        workspace: &WorkspaceId,
        ids: &[MessageId],
        range: TimeRange,
    ) -> Result<Vec<Head>, Refusal> {
        let is_in_range = |head: &Head| (range.from..range.to).contains(&head.published_at);
        let mut heads = Vec::new();
        for ids in ids.chunks(AT_ONCE) {
            let found = try_join_all(ids.iter().map(|id| self.ports.archive.find(workspace, *id))).await;
            let found = found.map_err(|e| refused_by_store("archive.find", &e))?;
            heads.extend(
                found
                    .into_iter()
                    .filter_map(|all| all.into_iter().find(is_in_range)),
            );
        }
        heads.sort_by_key(|head| head.published_at);
        Ok(heads)
    }

    /// Finds the messages of a request. Returns them with the range that they span.
    pub(super) async fn choose_messages(
        &self,
        actor: &Actor,
        consumer: &Connection,
        members: &ReplayMembers,
        range: TimeRange,
    ) -> Result<(TimeRange, ChosenMessages), Refusal> {
        let (Role::Consumer(role), Some(workspace)) = (&consumer.role, &consumer.workspace) else {
            return Err(Refusal::internal());
        };
        let message_ids = message_ids(members);
        let mut heads = self.find_messages(workspace, &message_ids, range).await?;
        let mut why = "the archive has none of these messages: they were not accepted in this workspace, are outside the range, \
                       have expired or were erased. On AWS a new message is there within a minute";
        if actor.is(&consumer.id) {
            heads.retain(|head| {
                head.published_at >= consumer.created_at && role.filter.matches(&head.attributes)
            });
            why = "the archive has none of these messages for this consumer. It can replay those that its filter takes, from its creation on";
        }
        let (Some(first), Some(last)) = (heads.first(), heads.last()) else {
            return Err(Refusal::policy(
                RefusalKind::NotFound,
                rule::MESSAGE_NOT_FOUND,
                why,
            ));
        };
        let span = TimeRange {
            from: first.published_at,
            to: Millis(last.published_at.0 + 1),
        };
        let mut times: Vec<_> = heads.iter().map(|head| head.published_at).collect();
        times.dedup();
        Ok((span, ChosenMessages { message_ids, times }))
    }

    /// The chosen messages of the next millisecond that has some, and the progress that their delivery makes.
    /// Reading them as a range gives the archive's own order, which the queue relies on.
    pub(super) async fn next_chosen(
        &self,
        job: &Job,
        chosen: &ChosenMessages,
        selection: &Selection,
    ) -> Result<(Progress, Vec<Archived>), StepFailed> {
        let mut times = chosen.times.iter().filter(|at| Some(**at) >= job.position_at);
        let Some(&from) = times.next() else {
            return Ok((Progress::end(JobState::Done), Vec::new()));
        };
        let is_last = times.next().is_none();
        let to = Millis(from.0 + 1);
        let limits = PartLimits {
            messages: MAX_REDELIVERIES,
            scanned: MAX_REDELIVERIES,
            bytes: STEP_BYTES,
        };
        let (archive, range, after) = (&self.ports.archive, TimeRange { from, to }, job.position.as_ref());
        let part = match job.is_saved() {
            true => archive.read(&job.workspace, range, after, selection, limits),
            false => archive.read_stored(&job.workspace, range, after, selection, limits),
        };
        let mut part = part.await.map_err(failed("archive.read"))?;
        // A message that was published twice is delivered once.
        let mut unmet: BTreeSet<_> = job.unmet.iter().collect();
        part.messages
            .retain(|message| unmet.remove(&message.head.message_id));
        let mut progress = Progress {
            scanned: part.scanned,
            moved: count(part.messages.len()),
            position: part.last,
            position_at: Some(if part.end { to } else { from }),
            met: part
                .messages
                .iter()
                .map(|message| message.head.message_id)
                .collect(),
            end: (part.end && is_last).then_some(JobState::Done),
            ..Progress::default()
        };
        for Archived { head, body } in &part.messages {
            if let Some(story) = story_of(head) {
                (progress.touched).delivered_singly(job, story, head.message_id, is_archiving(body));
            }
        }
        Ok((progress, part.messages))
    }
}
