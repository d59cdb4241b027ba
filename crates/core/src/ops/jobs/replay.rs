//! REPLAY: archived messages into one queue again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join_all;
use storybus_protocol::Violation;
use storybus_protocol::admin::{MAX_STORY_ID, ReplayMembers};
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_protocol::rights::Redeliver;

use crate::bus::Bus;
use crate::domain::archived::TimeRange;
use crate::domain::connection::{Connection, Workspace};
use crate::domain::job::{ChosenMessages, Job, Latest, Work};
use crate::domain::refusal::Refusal;
use crate::domain::time::{Millis, ceil_millis};
use crate::ops::admin::{Actor, details, limits, refuse_faults};
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ops::story::story_key;

/// The most entries of each list of a replay.
pub const MAX_SELECTED: usize = 100;

/// How much older than the archive a range may begin: `30 days ago` was a moment before the request came.
const GRACE: Duration = Duration::from_secs(60);
/// How long the snapshots of a story are searched for its correlation ids, and for how many stories at a time.
const SURVEY_TIME: Duration = Duration::from_secs(1);
const SURVEYS_AT_ONCE: usize = 20;
/// A job must fit a DynamoDB item.
const MAX_EVENT_CORRELATIONS: usize = 1000;

/// Everything that is wrong with a replay, as far as no clock tells.
#[must_use]
pub fn replay_faults(members: &ReplayMembers) -> Vec<Violation> {
    let mut faults = Vec::new();
    let is_latest = members.latest == Some(true);
    const NOT_WITH_LATEST: &str = "cannot be combined with `latest`";
    if is_latest && members.message_types.is_some() {
        faults.push(limits::fault("/message_types", NOT_WITH_LATEST));
    }
    if is_latest && members.with_events == Some(true) {
        faults.push(limits::fault("/with_events", NOT_WITH_LATEST));
    }
    if let Some(ids) = &members.message_ids {
        if is_latest {
            faults.push(limits::fault("/message_ids", NOT_WITH_LATEST));
        } else if ids.is_empty() {
            faults.push(limits::fault("/message_ids", "must have at least one entry"));
        }
        limits::list(
            &mut faults,
            "/message_ids",
            ids,
            MAX_SELECTED,
            |faults, path, id| {
                if id.parse::<MessageId>().is_err() {
                    faults.push(limits::fault(path, "is not a message id: a UUID"));
                }
            },
        );
    }
    if !is_latest && members.skip_ended == Some(true) {
        faults.push(limits::fault("/skip_ended", "needs `latest`"));
    }
    for (path, text) in [("/from", &members.from), ("/to", &members.to)] {
        match text {
            None if is_latest => {}
            None if members.message_ids.is_some() => {}
            Some(_) if is_latest => faults.push(limits::fault(path, NOT_WITH_LATEST)),
            None => faults.push(limits::missing(path)),
            Some(text) if ceil_millis(text).is_none() => faults.push(limits::fault(
                path,
                "is not a time in RFC 3339, such as 2026-09-11T16:41:00Z",
            )),
            Some(_) => {}
        }
    }
    if let Some(types) = &members.message_types {
        limits::patterns(&mut faults, "/message_types", types, MAX_SELECTED);
    }
    if let Some(ids) = &members.story_ids {
        limits::list(
            &mut faults,
            "/story_ids",
            ids,
            MAX_SELECTED,
            |faults, path, id| {
                if !(1..=MAX_STORY_ID).contains(&id.len()) {
                    faults.push(limits::fault(path, format!("must be 1 to {MAX_STORY_ID} bytes")));
                }
            },
        );
    }
    if let Some(ids) = &members.correlation_ids {
        limits::list(
            &mut faults,
            "/correlation_ids",
            ids,
            MAX_SELECTED,
            |faults, path, id| {
                if id.parse::<CorrelationId>().is_err() {
                    faults.push(limits::fault(path, "is not a correlation id: a UUID"));
                }
            },
        );
    }
    faults
}

/// The range of a request that was checked. An end that it leaves out is open.
pub(super) fn range(members: &ReplayMembers) -> Result<TimeRange, Refusal> {
    let at = |text: &Option<String>| text.as_deref().and_then(ceil_millis).map(Millis);
    let range = TimeRange {
        from: at(&members.from).unwrap_or(Millis(0)),
        to: at(&members.to).unwrap_or(Millis(i64::MAX)),
    };
    if range.from >= range.to {
        return Err(Refusal::request_invalid("/from", "must be before `to`"));
    }
    Ok(range)
}

fn correlation_ids(members: &ReplayMembers) -> Vec<CorrelationId> {
    let ids = members.correlation_ids.iter().flatten();
    ids.filter_map(|id| id.parse().ok()).collect()
}

impl Bus {
    /// Checks a request, and returns its work.
    pub(super) async fn replay_plan(
        &self,
        actor: &Actor,
        workspace: &Workspace,
        consumer: &Connection,
        members: &ReplayMembers,
        now: Millis,
    ) -> Result<Work, Refusal> {
        refuse_faults(replay_faults(members))?;
        if members.latest == Some(true) {
            let latest = Latest {
                story_ids: members.story_ids.clone().unwrap_or_default(),
                correlation_ids: correlation_ids(members),
                skip_ended: members.skip_ended.unwrap_or_default(),
                ..Latest::default()
            };
            return Ok(Work::Latest(latest));
        }
        if members.message_ids.is_some() {
            let (range, chosen) = self
                .choose_messages(actor, consumer, members, range(members)?)
                .await?;
            return self.replay_work(workspace, members, range, Some(chosen)).await;
        }
        let TimeRange { mut from, to } = range(members)?;
        let retention = self.ports.archive.retention();
        if actor.is(&consumer.id) {
            from = from.max(consumer.created_at);
            if from >= to {
                let why = format!(
                    "a consumer can replay from its creation on, {}; ask for `latest`, or ask an operator",
                    from.to_rfc3339()
                );
                return Err(Refusal::request_invalid("/to", why));
            }
        }
        if from > now {
            return Err(Refusal::request_invalid(
                "/from",
                format!(
                    "lies in the future: it is {} by the bus's clock",
                    now.to_rfc3339()
                ),
            ));
        }
        if from.until(now) > retention + GRACE {
            return Err(Refusal::request_invalid(
                "/from",
                format!(
                    "the archive reaches back {} days, to {}",
                    retention.as_secs() / 86_400,
                    now.minus(retention).to_rfc3339()
                ),
            ));
        }
        let expired = self.ports.archive.expired_before().await;
        if let Some(begin) = expired.map_err(|e| refused_by_store("archive.expired_before", &e))?
            && from.until(begin) > GRACE
        {
            let why = format!(
                "the archive reaches back to {}: older messages were stored with a shorter retention",
                begin.to_rfc3339()
            );
            return Err(Refusal::request_invalid("/from", why));
        }
        let range = TimeRange {
            from,
            // A message may have been accepted in this very millisecond.
            to: to.min(Millis(now.0 + 1)),
        };
        self.replay_work(workspace, members, range, None).await
    }

    /// The replay of a range with the filters of a request.
    pub(super) async fn replay_work(
        &self,
        workspace: &Workspace,
        members: &ReplayMembers,
        range: TimeRange,
        chosen: Option<ChosenMessages>,
    ) -> Result<Work, Refusal> {
        let story_ids = members.story_ids.clone().unwrap_or_default();
        Ok(Work::Replay {
            event_correlations: match members.with_events {
                Some(true) => self.correlations_of_stories(workspace, &story_ids).await?,
                _ => Vec::new(),
            },
            from: range.from,
            to: range.to,
            message_types: limits::parsed(members.message_types.as_deref().unwrap_or_default()),
            story_ids,
            correlation_ids: correlation_ids(members),
            chosen,
        })
    }

    async fn correlations_of_stories(
        &self,
        workspace: &Workspace,
        story_ids: &[String],
    ) -> Result<Vec<CorrelationId>, Refusal> {
        let keys: Vec<_> = story_ids.iter().map(|id| story_key(workspace, id)).collect();
        let mut correlations = BTreeSet::new();
        for keys in keys.chunks(SURVEYS_AT_ONCE) {
            let surveys = try_join_all(keys.iter().map(|key| self.survey_story(key, SURVEY_TIME))).await;
            let surveys = surveys.map_err(|e| refused_by_store("survey_story", &e))?;
            correlations.extend(surveys.into_iter().flat_map(|survey| survey.correlations));
        }
        if correlations.len() > MAX_EVENT_CORRELATIONS {
            let why = format!(
                "have more than {MAX_EVENT_CORRELATIONS} correlation ids; replay fewer stories at a time"
            );
            return Err(Refusal::request_invalid("/story_ids", why));
        }
        Ok(correlations.into_iter().collect())
    }
}

impl QueueHandle<Redeliver> {
    /// Begins a replay to a consumer: of a time range, of chosen messages, or of the last snapshot of each story.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, also for a range that is upside down, begins in the future, or begins before the archive does;
    /// `404 message.not_found` if the archive has none of the chosen messages;
    /// `429 rate.exceeded` when too many jobs are unfinished.
    pub async fn replay_start(&self, members: &ReplayMembers) -> Result<Job, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let now = bus.ports.clock.now();
        let work = bus
            .replay_plan(actor, &self.workspace, &self.consumer, members, now)
            .await?;
        bus.delivery_start(actor, &self.consumer, work, None, details(members), now)
            .await
    }
}
