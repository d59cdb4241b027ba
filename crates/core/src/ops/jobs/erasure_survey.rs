//! What the bus has of a story before its erasure, and which consumers may have it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use storybus_protocol::admin::ErasurePreview;
use storybus_protocol::id::CorrelationId;
use storybus_protocol::rights::EraseStory;
use storybus_som::story::Route;

use crate::Bus;
use crate::domain::archived::Order;
use crate::domain::connection::{Connection, Workspace};
use crate::domain::filter::Filter;
use crate::domain::kill_notice::is_kill_notice;
use crate::domain::message::Attributes;
use crate::domain::record::StoryKey;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, WorkspaceHandle};
use crate::ops::scan::Scan;
use crate::ops::story::{story_key, story_not_found};
use crate::ports::StoreError;
use crate::ports::archive::HeadQuery;
use crate::ports::snapshots::unless_damaged;
use crate::ports::stories::NamedStory;

const MAX_MESSAGES: usize = 100_000;
const MESSAGES_PER_READ: usize = 2000;
const MAX_CORRELATIONS: usize = 100;
const ROUTES_TIME: Duration = Duration::from_secs(2);
const PREVIEW_TIME: Duration = Duration::from_millis(200);

/// A summary of a story's archived messages.
#[derive(Default)]
pub(super) struct StorySurvey {
    pub(super) story: Option<NamedStory>,
    pub(super) correlations: BTreeSet<CorrelationId>,
    /// That of the newest snapshot.
    pub(super) last_correlation: Option<CorrelationId>,
    /// The attributes of that snapshot.
    pub(super) last_route: Option<Attributes>,
    /// After a reset, the highest is not the last.
    pub(super) highest_number: Option<String>,
    /// One snapshot for each topic and source.
    routes: BTreeMap<(String, String), Attributes>,
    /// Whether `routes` covers every snapshot that was ever published.
    has_all_routes: bool,
    /// One event for each type, topic and source.
    event_routes: BTreeMap<(String, String, String), Attributes>,
    messages: u64,
    is_complete: bool,
}

impl StorySurvey {
    /// After a restore on AWS, the archive may have only the kill of an erased story, while the queues
    /// still hold its messages.
    fn is_known(&self) -> bool {
        self.story.is_some() || self.messages > 0 || self.last_route.is_some()
    }

    pub(super) fn add_number(&mut self, number: &str) {
        // Canonical numbers that are equal as floats differ in their digits.
        let rank = |text: &str| {
            (
                text.parse::<f64>().unwrap_or_default(),
                text.len(),
                text.to_owned(),
            )
        };
        if self
            .highest_number
            .as_deref()
            .is_none_or(|highest| rank(number) > rank(highest))
        {
            self.highest_number = Some(number.to_owned());
        }
    }

    /// Whether a present or former filter passes one of the snapshots. The consumer's age does not
    /// matter, because a replay delivers earlier snapshots.
    pub(super) fn may_have_reached(&self, client: &Connection) -> bool {
        client.ever_had_filter(|filter| {
            if self.has_all_routes {
                return self.routes.values().any(|snapshot| filter.matches(snapshot));
            }
            let types = &filter.message_types;
            types.is_empty() || types.iter().any(|pattern| pattern.matches("story.context"))
        })
    }

    /// The same for the story's other messages.
    pub(super) fn events_may_have_reached(&self, client: &Connection) -> bool {
        // Events with a later correlation id were not read.
        let has_all_events = match self
            .story
            .as_ref()
            .and_then(|it| it.story.state.sequence_number())
        {
            Some(_) => self.has_all_routes && self.correlations.len() <= 1,
            None => self.is_complete,
        };
        client.ever_had_filter(|filter: &Filter| match has_all_events {
            true => self.event_routes.values().any(|event| filter.matches(event)),
            false => filter.takes_events(),
        })
    }
}

impl Bus {
    pub(super) async fn survey_erasable_story(
        &self,
        workspace: &Workspace,
        key: &StoryKey,
        time: Duration,
    ) -> Result<StorySurvey, Refusal> {
        let survey = self
            .survey_story(key, time)
            .await
            .map_err(|e| refused_by_store("survey_story", &e))?;
        (survey.is_known() || workspace.open_restore().is_some())
            .then_some(survey)
            .ok_or_else(story_not_found)
    }

    /// The routes of the story's archived snapshots, and of its stored last one.
    pub(crate) async fn archived_routes(&self, key: &StoryKey) -> Result<Vec<Route>, StoreError> {
        let survey = self.survey_story(key, ROUTES_TIME).await?;
        let since = survey.story.and_then(|it| it.begun_at).unwrap_or(Millis(0));
        let last = unless_damaged(self.ports.snapshots.get(key).await)?.map(|last| last.head.attributes);
        let snapshots = survey
            .routes
            .into_values()
            .chain(last)
            .filter(|it| !is_kill_notice(it));
        Ok(snapshots
            .map(|it| Route::new(&it.topic, &it.system_id, since))
            .collect())
    }

    /// Reads the story's messages, the newest first, for about this time.
    pub(super) async fn survey_story(
        &self,
        key: &StoryKey,
        time: Duration,
    ) -> Result<StorySurvey, StoreError> {
        let (archive, mut scan) = (
            &self.ports.archive,
            Scan::within(&*self.ports.clock, MAX_MESSAGES, time),
        );
        let story = self.ports.stories.get(key).await?;
        let state = story.as_ref().map(|named| &named.story.state);
        let first_correlation = state.and_then(|state| state.correlation_id().parse().ok());
        let last_number = state.and_then(|state| state.sequence_number());
        let (mut survey, mut before, mut has_last) = (StorySurvey::default(), None, false);
        survey.correlations.extend(first_correlation);
        last_number.inspect(|number| survey.add_number(number));
        loop {
            let query = HeadQuery::Story(key.digest, first_correlation, Order::NewestFirst, before.clone());
            let heads = archive.heads(&key.workspace, query, MESSAGES_PER_READ).await?;
            survey.is_complete = heads.len() < MESSAGES_PER_READ;
            before = heads.last().map(|head| head.position.clone());
            for head in heads
                .into_iter()
                .filter(|head| head.about.story.is_none_or(|story| story == key.digest))
            {
                survey.messages += u64::from(!is_kill_notice(&head.attributes));
                if !head.attributes.is_snapshot() {
                    let event = head.attributes;
                    let route = (
                        event.message_type.clone(),
                        event.topic.clone(),
                        event.system_id.clone(),
                    );
                    survey.event_routes.insert(route, event);
                    continue;
                }
                let (attributes, number) = (head.attributes, head.about.sequence_number.as_deref());
                has_last |= number == last_number;
                number.inspect(|number| survey.add_number(number));
                let correlation = attributes.correlation_id.parse().ok();
                survey.last_correlation = survey.last_correlation.or(correlation);
                survey.last_route.get_or_insert_with(|| attributes.clone());
                if survey.correlations.len() < MAX_CORRELATIONS {
                    survey.correlations.extend(correlation);
                }
                survey.routes.insert(
                    (attributes.topic.clone(), attributes.system_id.clone()),
                    attributes,
                );
            }
            if survey.is_complete || !scan.continues_after(MESSAGES_PER_READ) {
                break;
            }
        }
        let begun_at = story.as_ref().and_then(|named| named.begun_at);
        let has_first = self.archive_reaches(&key.workspace, begun_at).await?;
        // A consumer may have a snapshot that a restore has lost, and that its producer has not resent yet.
        let workspace = self.ports.workspaces.get(&key.workspace).await?;
        let open_restore = workspace.and_then(|it| it.open_restore());
        let awaits_resends = open_restore.is_some_and(|it| begun_at <= Some(it.restored_at));
        survey.has_all_routes = survey.is_complete && has_first && has_last && !awaits_resends;
        survey.last_correlation = survey.last_correlation.or(first_correlation);
        Ok(StorySurvey { story, ..survey })
    }
}

impl WorkspaceHandle<EraseStory> {
    /// What an erasure would remove. Writes nothing.
    pub async fn erasure_preview(&self, story_id: &str) -> Result<ErasurePreview, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let workspace = &self.workspace;
        let key = story_key(workspace, story_id);
        let survey = bus.survey_erasable_story(workspace, &key, PREVIEW_TIME).await?;
        let mut preview = ErasurePreview::default();
        preview.unknown = !survey.is_known();
        preview.messages = survey.messages;
        // Events with a later correlation id and no story id are not counted.
        preview.complete = survey.is_complete && survey.correlations.len() <= 1;
        if let Some(mut named) = survey.story.filter(|named| !named.story.state.is_erased()) {
            preview.headline = bus.take_title(&key.workspace, &mut named).await?.headline;
        }
        Ok(preview)
    }
}
