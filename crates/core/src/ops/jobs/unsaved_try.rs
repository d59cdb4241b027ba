//! What a try of a step may have delivered without saving it.
//!
//! Usually the next try delivers the same messages. After a cancellation or a change of the consumer's filter it
//! may not, and nobody knows whether there was an earlier try. So the step lists for
//! [the last phase](super::last_phase) each story that such a try could have brought back after its takedown.

use std::collections::BTreeSet;

use futures::future::try_join_all;

use super::progress::{StepFailed, failed};
use super::touched::{Touched, story_of};
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head};
use crate::domain::connection::{Connection, Consumer, FormerFilter, Role};
use crate::domain::filter::Filter;
use crate::domain::job::Job;
use crate::domain::record::StoryKey;
use crate::ops::story::READS_AT_ONCE;
use crate::ops::takedowns::TakenDown;

/// Whether an earlier try of the job's step may have delivered other messages than this one.
pub(super) fn tries_may_differ(job: &Job, consumer: &Connection) -> bool {
    job.cancel_requested || has_changed_filter(job, consumer)
}

/// Whether the consumer's filter has changed since the job began.
pub(super) fn has_changed_filter(job: &Job, consumer: &Connection) -> bool {
    matches!(&consumer.role, Role::Consumer(role) if filters_during(job, role).next().is_some())
}

/// The filters that the consumer has given up since the job began.
pub(super) fn filters_during<'a>(job: &'a Job, role: &'a Consumer) -> impl Iterator<Item = &'a FormerFilter> {
    role.former_filters.iter().filter(|it| it.until > job.created_at)
}

impl Bus {
    /// The stories among these that are taken down.
    pub(super) async fn taken_down_among(
        &self,
        job: &Job,
        stories: BTreeSet<[u8; 16]>,
    ) -> Result<Vec<TakenDown>, StepFailed> {
        let keys = Vec::from_iter(stories.into_iter().map(|digest| StoryKey {
            workspace: job.workspace.clone(),
            digest,
        }));
        let mut found = Vec::new();
        for keys in keys.chunks(READS_AT_ONCE) {
            let reads = keys.iter().map(|key| TakenDown::read(&*self.ports.stories, key));
            let read = try_join_all(Vec::from_iter(reads)).await;
            found.extend(read.map_err(failed("stories.get"))?.into_iter().flatten());
        }
        Ok(found)
    }

    /// A try may have delivered these messages, or the first of them.
    pub(super) async fn perhaps_delivered(&self, job: &Job, heads: &[Head]) -> Result<Touched, StepFailed> {
        let newest = self.story_heads(&job.workspace, heads.iter().filter_map(story_of).collect());
        let newest = newest.await.map_err(failed("stories.heads"))?;
        let (mut touched, mut with_head) = (Touched::default(), BTreeSet::new());
        for (story, head) in heads.iter().filter_map(|it| Some((story_of(it)?, it))) {
            match newest.get(&story) == Some(&head.message_id) {
                true => _ = with_head.insert(story),
                false => touched.unknown(story),
            }
        }
        // An archiving shows the story to a consumer that has not had its takedown.
        let taken_down = self.taken_down_among(job, with_head).await?;
        for story in taken_down.iter().filter(|it| it.is_archived()) {
            touched.unknown(story.key.digest);
        }
        Ok(touched)
    }

    /// For a replay's step that selects `messages`, where a try under a former filter would have selected `earlier`.
    /// Live stories are left alone: the newest snapshot that the new filter passes may be an old one, or one that
    /// was purged.
    pub(super) async fn under_former_filter(
        &self,
        job: &Job,
        (former, earlier): (&Filter, &[Archived]),
        (filter, messages): (&Filter, &[Archived]),
    ) -> Result<Touched, StepFailed> {
        // A cancelled step delivers nothing, so every message differs.
        let differs = |it: &&Archived| {
            job.cancel_requested || former.matches(&it.head.attributes) != filter.matches(&it.head.attributes)
        };
        let differing = earlier.iter().chain(messages).filter(differs);
        let stories = differing.filter_map(|it| story_of(&it.head)).collect();
        let stories = self.taken_down_among(job, stories).await?;
        let is_taken_down = |head: &&Head| stories.iter().any(|it| story_of(head) == Some(it.key.digest));
        let heads = Vec::from_iter(earlier.iter().map(|it| &it.head).filter(is_taken_down).cloned());
        let mut touched = self.perhaps_delivered(job, &heads).await?;
        // The queue skips what lies before that try's end, so the archiving may arrive without the takedown.
        for story in stories.iter().filter(|it| it.is_archived()) {
            touched.unknown(story.key.digest);
        }
        Ok(touched)
    }
}
