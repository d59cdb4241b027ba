//! What [a job's last phase](super::last_phase) must deliver of a story: its newest snapshots, or a blank
//! takedown.

use futures::future::join_all;
use storybus_protocol::id::MessageId;

use super::latest::is_terminal;
use super::progress::{Progress, StepFailed, failed};
use super::unsaved_try::tries_may_differ;
use crate::bus::Bus;
use crate::domain::archived::Archived;
use crate::domain::blank_takedown::BlankTakedown;
use crate::domain::connection::Connection;
use crate::domain::envelope::is_archiving;
use crate::domain::job::{Doubtful, Job, Work};
use crate::domain::open_takedown::Stage;
use crate::domain::record::StoryKey;
use crate::ops::takedowns::{Publication, TakenDown, read_story, route_to};
use crate::ports::StoreError;

/// What a consumer must end with.
#[derive(Default)]
pub(super) struct Needed {
    /// In this order. There are none if it needs the blank takedown.
    pub(super) snapshots: Vec<Archived>,
    pub(super) blank: Option<BlankTakedown>,
    /// Whether the ledger confirms this, so that no snapshot on its way to the archive can change it.
    pub(super) is_certain: bool,
    /// Whether the story has a takedown that may still fail, and that the round would not follow to this consumer.
    pub(super) is_undecided: bool,
}

impl Needed {
    fn has(&self, message: MessageId) -> bool {
        self.snapshots.iter().any(|it| it.head.message_id == message)
    }

    fn is_live(&self) -> bool {
        self.snapshots.iter().any(|it| !is_terminal(it))
    }

    fn blank(blank: Option<BlankTakedown>) -> Option<Self> {
        Some(Self {
            blank: Some(blank?),
            is_certain: true,
            ..Self::default()
        })
    }
}

impl Bus {
    /// What each story needs. A damaged snapshot must not stop the other stories, so it only fails the job at its end.
    pub(super) async fn needed_snapshots(
        &self,
        job: &Job,
        consumer: &Connection,
        stories: &[Doubtful],
        progress: &mut Progress,
    ) -> Result<Vec<Needed>, StepFailed> {
        let reads = stories
            .iter()
            .map(|doubtful| self.needed(job, consumer, doubtful));
        let needed = join_all(reads).await.into_iter().map(|read| match read {
            Ok(needed) => Ok(needed),
            Err(error @ StoreError::Internal { .. }) => {
                tracing::warn!(job_id = %job.id, %error, "cannot read a story's newest snapshot, so it stays outdated");
                progress.has_gap = true;
                Ok(Needed::default())
            }
            Err(error) => Err(failed("snapshots.get")(error)),
        });
        needed.collect()
    }

    async fn needed(
        &self,
        job: &Job,
        consumer: &Connection,
        doubtful: &Doubtful,
    ) -> Result<Needed, StoreError> {
        let key = StoryKey {
            workspace: job.workspace.clone(),
            digest: doubtful.story,
        };
        let named = read_story(&*self.ports.stories, &key).await?;
        let story = named.clone().and_then(|named| TakenDown::of(&key, named));
        let is_filtered = |story: &&TakenDown| story.state().takedown().is_some() && !story.passes(consumer);
        // The round follows only the filters from before the takedown. A preview cannot wait.
        let is_unfollowed = |it: &&TakenDown| route_to(consumer, it.state().routes(), it.at()).is_none();
        let is_undecided = match story.as_ref().filter(is_filtered).filter(is_unfollowed) {
            Some(story) if job.is_saved() => {
                self.publication_for(job, story).await? == Publication::Undecided
            }
            _ => false,
        };
        // This saves the search through the archive for a takedown that the consumer cannot get.
        if let Some(story) = story.as_ref().filter(is_filtered)
            && let Some(needed) = Needed::blank(self.blank_for(job, consumer, doubtful, story).await?)
            && !story.was_routed_to(consumer, Publication::At(story.at()))
        {
            return Ok(needed);
        }
        let mut needed = Needed {
            is_undecided,
            snapshots: self
                .newest_snapshots(consumer, &key, doubtful.delivered)
                .await?
                .needed(),
            ..Needed::default()
        };
        // What is live in the store stays off air, unless the takedown may still fail. This is decided before the
        // blank takedown, which takes its place.
        if let Some(story) = story.as_ref().filter(|_| needed.is_live())
            && self.publication_for(job, story).await? != Publication::Undecided
        {
            needed.snapshots.clear();
        }
        // An engine may still store a takedown that has expired, and its text should be gone.
        let is_replaceable =
            |it: &&TakenDown| it.is_archived() || !needed.has(it.message_id) || self.is_past_retention(it);
        if let Some(story) = story.as_ref().filter(is_replaceable)
            && let Some(needed) = Needed::blank(self.blank_for(job, consumer, doubtful, story).await?)
        {
            return Ok(needed);
        }
        // An erasure chooses its recipients at its start. For any other consumer, the job waits for its kill.
        let erased = named
            .as_ref()
            .filter(|it| it.story.state.is_erased() && job.is_saved());
        if erased.is_some_and(|it| !needed.has(it.story.head))
            && let Some(erasure) = self.unfinished_erasure(&key).await?
        {
            needed.snapshots.clear();
            needed.is_undecided =
                !(erasure.recipients.iter().chain(&erasure.told)).any(|id| *id == consumer.id);
        }
        // The round's jobs deliver nothing but takedowns, unless they have outdated a story themselves.
        let is_only_for_takedown = job.is_for_takedowns() && doubtful.delivered.is_none();
        if is_only_for_takedown && !story.as_ref().is_some_and(|it| needed.has(it.message_id)) {
            needed.snapshots.clear();
        }
        needed.is_certain = named.zip(needed.snapshots.last()).is_some_and(|(named, last)| {
            let hides_nothing = match &story {
                Some(story) => needed.has(story.message_id),
                None => !is_archiving(&last.body) || !named.story.state.lacks_routes(),
            };
            last.head.message_id == named.story.head && hides_nothing
        });
        Ok(needed)
    }

    fn is_past_retention(&self, story: &TakenDown) -> bool {
        story.at() <= self.ports.clock.now().minus(self.ports.archive.retention())
    }

    /// The blank takedown, if the consumer may have the story and cannot get the producer's takedown.
    pub(super) async fn blank_for(
        &self,
        job: &Job,
        consumer: &Connection,
        doubtful: &Doubtful,
        story: &TakenDown,
    ) -> Result<Option<BlankTakedown>, StoreError> {
        let entry = self
            .ports
            .takedowns
            .get(std::slice::from_ref(&story.key))
            .await?
            .pop();
        let progress = entry
            .map(|it| it.progress)
            .filter(|it| it.is_about(story.message_id));
        let lacking = progress.and_then(|mut it| it.lacking.remove(&consumer.id));
        let is_ordered = matches!(&lacking, Some(it) if matches!(it.stage, Stage::NeedsBlank { .. }));
        let may_have_shown = match doubtful.delivered {
            Some(delivered) => delivered != story.message_id,
            None => job.last_phase.has_turn() && tries_may_differ(job, consumer),
        };
        if !is_ordered {
            if story.state().takedown().is_none() {
                return Ok(None);
            }
            let publication = self.publication_for(job, story).await?;
            // The last stored snapshot can outlast the evidence that its takedown was never published.
            let has_outlasted = self.is_past_retention(story) && may_have_shown;
            // An inbox that has had the archiving skips the takedown.
            let may_be_hidden = story.is_archived() && may_have_shown && doubtful.delivered.is_none();
            let can_get_it = !has_outlasted
                && ((story.passes(consumer) && !may_be_hidden) || story.was_routed_to(consumer, publication));
            // The round follows a takedown that is undecided, and its delivery comes after this one.
            if publication == Publication::Undecided || (can_get_it && publication != Publication::Never) {
                return Ok(None);
            }
        }
        // A replay of the latest must not tell a new consumer of the stories that were killed before its time.
        let has_no_part = matches!(job.work, Work::Latest(_))
            && doubtful.delivered.is_none()
            && !may_have_shown
            && lacking.is_none();
        let until = match has_no_part {
            true => story.at(),
            false => self.ports.clock.now(),
        };
        let routes = self.routes_of(story).await?;
        let route = route_to(consumer, &routes, until);
        Ok(story.blank(route).filter(|_| route.is_some() || is_ordered))
    }
}
