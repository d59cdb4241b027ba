//! A story's standing takedown: whether it was published, and which consumers may have the story.

use std::time::Duration;

use storybus_protocol::admin::Takedown;
use storybus_protocol::id::MessageId;
use storybus_som::story::{Route, StoryState};

use crate::bus::Bus;
use crate::domain::bare_snapshot::{DEFAULT_TOPIC, SYSTEM, StoryFacts, number_after, snapshot_attributes};
use crate::domain::blank_takedown::{BlankTakedown, bare_snapshot, blank_takedown_id, is_made_from};
use crate::domain::connection::{Connection, Consumer, Role};
use crate::domain::job::Job;
use crate::domain::kill_notice::is_kill_notice_id;
use crate::domain::message::Attributes;
use crate::domain::open_takedown::{Lacking, Stage, TakedownDelivery};
use crate::domain::record::{Record, RecordKey, RecordState, StoryKey};
use crate::domain::time::Millis;
use crate::ports::stories::NamedStory;
use crate::ports::{StoreError, Stories};

/// A message reaches the topic at most this long after the time that its record calls its publication.
const PUBLICATION_TAKES: Duration = Duration::from_secs(1);

/// A story that is taken down.
#[derive(Debug, Clone)]
pub(crate) struct TakenDown {
    pub(crate) key: StoryKey,
    pub(crate) named: NamedStory,
    /// The producer's takedown, or the kill of an erased story.
    pub(crate) message_id: MessageId,
    pub(crate) kind: Takedown,
}

/// Whether the topic has taken a takedown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Publication {
    /// It has, at this time.
    At(Millis),
    /// Its publish was interrupted before that.
    Never,
    /// Its attempt is still at work, or the archive cannot tell yet.
    Undecided,
}

impl TakenDown {
    pub(crate) fn of(key: &StoryKey, named: NamedStory) -> Option<Self> {
        let (state, head) = (&named.story.state, named.story.head);
        let (message_id, kind) = match state.takedown() {
            Some(takedown) => (takedown.message_id, takedown.kind),
            // Only the tombstone of an erased story has no type.
            None if is_kill_notice_id(head) && state.story_type().is_none() => (head, Takedown::Kill),
            None => return None,
        };
        Some(Self {
            key: key.clone(),
            named,
            message_id,
            kind,
        })
    }

    /// Reads a story. A damaged one counts as live, so that it stops no work on other stories.
    pub(crate) async fn read(stories: &dyn Stories, key: &StoryKey) -> Result<Option<Self>, StoreError> {
        Ok(read_story(stories, key)
            .await?
            .and_then(|named| Self::of(key, named)))
    }

    pub(crate) fn state(&self) -> &StoryState {
        &self.named.story.state
    }

    pub(crate) fn head(&self) -> MessageId {
        self.named.story.head
    }

    /// The takedown's own route, with its time. The kill of an erased story has none.
    fn route(&self) -> Option<&Route> {
        self.state().takedown().map(|it| &it.route)
    }

    /// When the takedown was recorded.
    pub(crate) fn at(&self) -> Millis {
        self.route().map_or(Millis(0), |route| route.since)
    }

    /// Whether an archiving has followed. An inbox that has that one skips the takedown.
    pub(crate) fn is_archived(&self) -> bool {
        self.head() != self.message_id
    }

    /// Whether an inbox takes this takedown, whichever snapshots of the story it has had.
    pub(super) fn is_newest(&self, takedown: MessageId) -> bool {
        takedown == self.head() || is_made_from(takedown, self.head())
    }

    /// Whether the consumer's present filter passes the takedown.
    pub(crate) fn passes(&self, consumer: &Connection) -> bool {
        let own = role(consumer).zip(self.route().and_then(attributes));
        own.is_some_and(|(role, takedown)| role.filter.matches(&takedown))
    }

    /// Whether the topic has surely put the takedown into the consumer's queue.
    pub(crate) fn was_routed_to(&self, consumer: &Connection, publication: Publication) -> bool {
        let (Publication::At(at), Some(role), Some(takedown)) =
            (publication, role(consumer), self.route().and_then(attributes))
        else {
            return false;
        };
        let took = |at| role.took(&takedown, at, Duration::ZERO) == Some(true);
        consumer.created_at <= at && took(at) && took(at.plus(PUBLICATION_TAKES))
    }

    /// Whether the round has followed the topic's delivery to the consumer. It does not for a consumer that
    /// has had nothing else of the story.
    pub(super) fn was_followed_to(&self, consumer: &Connection, publication: Publication) -> bool {
        let state = self.state();
        self.was_routed_to(consumer, publication)
            && (state.lacks_routes() || route_to(consumer, state.routes(), self.at()).is_some())
    }

    /// Whether the consumer may have got an archiving after the takedown, until this time.
    pub(super) fn archiving_reaches(&self, consumer: &Connection, until: Millis) -> bool {
        self.state().archivings().is_some_and(|(routes, since)| {
            routes
                .iter()
                .any(|route| may_have_taken(consumer, route, since.max(route.since), until))
        })
    }

    /// Builds the blank takedown under one of the story's routes.
    pub(crate) fn blank(&self, route: Option<&Route>) -> Option<BlankTakedown> {
        let state = self.state();
        let (topic, source) = route.map_or((DEFAULT_TOPIC, SYSTEM), |it| (&it.topic, &it.source));
        let number = match self.is_archived() {
            true => number_after(state.sequence_number()?),
            false => state.sequence_number()?.to_owned(),
        };
        let begun_at = self.named.begun_at.map(Millis::to_rfc3339);
        let story = StoryFacts {
            message_id: blank_takedown_id(self.head(), topic, source),
            correlation_id: state.correlation_id().parse().ok()?,
            story_id: self.named.story_id.as_deref()?,
            sequence_number: &number,
            updated_at: state.updated_at().or(begun_at.as_deref())?,
            story_epoch: state.epoch(),
            topic,
            source,
        };
        let (body, attributes) = bare_snapshot(self.kind.into()).message(&story)?;
        Some(BlankTakedown {
            story: self.key.digest,
            head: self.head(),
            message_id: story.message_id,
            correlation_id: story.correlation_id,
            body,
            attributes,
        })
    }
}

/// See [`TakenDown::read`].
pub(crate) async fn read_story(
    stories: &dyn Stories,
    key: &StoryKey,
) -> Result<Option<NamedStory>, StoreError> {
    match stories.get(key).await {
        Err(error @ StoreError::Internal { .. }) => {
            tracing::warn!(%error, "cannot read a story, so its takedown is not followed");
            Ok(None)
        }
        read => read,
    }
}

/// The newest of the routes by which a consumer may have got the story until this time.
///
/// A filter counts only from a route's first snapshot on. Otherwise a partner whose contract was cut
/// would learn the id of every later story that is killed.
pub(crate) fn route_to<'a>(consumer: &Connection, routes: &'a [Route], until: Millis) -> Option<&'a Route> {
    let mut newest_first = routes.iter().rev();
    newest_first.find(|route| may_have_taken(consumer, route, route.since, until))
}

fn may_have_taken(consumer: &Connection, route: &Route, from: Millis, to: Millis) -> bool {
    let own = role(consumer).zip(attributes(route));
    from.max(consumer.created_at) <= to && own.is_some_and(|(role, it)| role.may_have_taken(&it, from, to))
}

fn role(client: &Connection) -> Option<&Consumer> {
    match &client.role {
        Role::Consumer(role) => Some(role),
        Role::Producer(_) | Role::Operator(_) => None,
    }
}

fn attributes(route: &Route) -> Option<Attributes> {
    // No filter reads the producer.
    snapshot_attributes("p-any", &route.topic, &route.source)
}

impl Bus {
    /// The story's routes, the newest last. The archive adds those that the state lacks.
    pub(crate) async fn routes_of(&self, story: &TakenDown) -> Result<Vec<Route>, StoreError> {
        let mut routes = match story.state().lacks_routes() && story.route().is_some() {
            true => self.archived_routes(&story.key).await?,
            false => Vec::new(),
        };
        routes.extend_from_slice(story.state().routes());
        Ok(routes)
    }

    pub(super) async fn record_of(
        &self,
        story: &StoryKey,
        id: MessageId,
    ) -> Result<Option<Record>, StoreError> {
        let key = RecordKey {
            workspace: story.workspace.clone(),
            message_id: id,
        };
        Ok(self
            .ports
            .ledger
            .read(&key, None, self.ports.clock.now())
            .await?
            .record)
    }

    /// Finds out whether a story's takedown was published.
    pub(crate) async fn publication_of(&self, story: &TakenDown) -> Result<Publication, StoreError> {
        self.find_publication(story, true).await
    }

    /// The same for a step of a job.
    pub(crate) async fn publication_for(
        &self,
        job: &Job,
        story: &TakenDown,
    ) -> Result<Publication, StoreError> {
        self.find_publication(story, job.is_saved()).await
    }

    /// On AWS, the store of snapshots writes its progress when it is asked whether it is complete. A preview may not.
    async fn find_publication(&self, story: &TakenDown, may_write: bool) -> Result<Publication, StoreError> {
        let (workspace, window) = (&story.key.workspace, self.settings.window);
        let now = self.ports.clock.now();
        let record = self.record_of(&story.key, story.message_id).await?;
        let attempted_at = record.as_ref().map_or(story.at(), |it| it.recorded_at);
        match &record {
            Some(it) if it.state == RecordState::Published => {
                return Ok(Publication::At(it.published_at.unwrap_or(attempted_at)));
            }
            // Without a record, the attempt has failed and has put the story back since it was read.
            _ if now < attempted_at.plus(window) => return Ok(Publication::Undecided),
            _ => {}
        }
        // The attempt may have ended between the publication and the mark.
        let until = attempted_at.plus(window);
        let is_complete = match may_write {
            true => self.ports.snapshots.is_complete(workspace, until).await?,
            false => (self.ports.archive.incomplete_since().await?).is_none_or(|since| since >= until),
        };
        let archived = self.ports.archive.find(workspace, story.message_id).await?;
        Ok(match archived.last() {
            Some(head) => Publication::At(head.published_at),
            None if !is_complete => Publication::Undecided,
            None if record.is_some() || self.archive_reaches(workspace, Some(story.at())).await? => {
                Publication::Never
            }
            // Everything has expired, and nothing suggests an interruption.
            None => Publication::At(story.at()),
        })
    }

    /// Where a consumer that needs the takedown begins: with the producer's, or with a blank one.
    pub(super) fn first_stage(
        &self,
        story: &TakenDown,
        to: &Connection,
        publication: Publication,
    ) -> Lacking {
        let stage = match publication {
            Publication::At(at) if story.was_routed_to(to, publication) => {
                Stage::Queued(vec![self.delivery_by_topic(story.message_id, at, at)])
            }
            _ => Stage::NeedsBlank { job: None },
        };
        // An archiving can bring the story to a consumer weeks after the takedown, which it did not lack until then.
        let since = match stage {
            Stage::Queued(_) if !story.is_archived() => story.at(),
            _ => self.ports.clock.now(),
        };
        Lacking::new(since, stage)
    }

    /// The delivery of a message that was published between these times.
    pub(crate) fn delivery_by_topic(
        &self,
        message_id: MessageId,
        from: Millis,
        to: Millis,
    ) -> TakedownDelivery {
        TakedownDelivery {
            message_id,
            redelivery: None,
            after: Millis(from.minus(self.ports.capabilities.purge_lasts).0 - 1),
            by: to,
        }
    }
}
