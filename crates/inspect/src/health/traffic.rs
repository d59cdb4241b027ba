//! What producers have sent lately, and which of them are silent or refused.
//!
//! A publish counts nothing. The sampler adds what is new in the archive and in the log of refusals to a
//! memo, and a reader adds what has come since.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::Bus;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::{Order, TimeRange};
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::Page;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::{Clock, StoreError};
use storybus_protocol::health::{self, ProducerHealth, RuleTraffic, WorkspaceHealth};
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::open_refusals::{OpenRefusals, persists};
use super::rhythm::Rhythm;
use crate::reader::Reader;

/// How far back messages are counted.
const TRAFFIC_HISTORY: Duration = Duration::from_secs(3 * 3600);
/// The time of one step.
pub const TRAFFIC_STEP: Duration = Duration::from_secs(300);
const STEP_MILLIS: i64 = 300_000;
/// Messages and refusals may be stored so late, so the sampler stays behind by this time.
const LAG: Duration = Duration::from_secs(60);
/// The same where a function stores them afterwards. A write that failed is repeated within six minutes,
/// and Lambda retries a throttled function at intervals of up to five.
const REMOTE_LAG: Duration = Duration::from_secs(600);
/// The limits of one round of the sampler, for each workspace.
const SAMPLED: usize = 100_000;
const SAMPLING: Duration = Duration::from_secs(3);
/// A reader begins to count no further workspace after this time.
const READING: Duration = Duration::from_millis(750);
/// The most pairs of a rule and a producer that a step keeps.
const RULES: usize = 5;
/// How long a silent producer is remembered.
const MEMORY: Duration = Duration::from_secs(8 * 24 * 3600);

/// When the first whole step of the counted period begins.
#[must_use]
pub fn traffic_start(now: Millis) -> Millis {
    Traffic::step_of(now.minus(TRAFFIC_HISTORY)).plus(TRAFFIC_STEP)
}

/// Who counts, which decides how much it may read.
#[derive(Clone, Copy)]
enum Counter {
    Sampler,
    Reader,
}

impl Counter {
    fn scan(self, clock: &dyn Clock) -> Scan<'_> {
        match self {
            Self::Sampler => Scan::within(clock, SAMPLED, SAMPLING),
            Self::Reader => Scan::begin(clock),
        }
    }
}

/// The result of counting the messages of a period.
#[derive(Default)]
struct TrafficCount {
    has_any: bool,
    /// The digests of the stories with an accepted or a refused snapshot.
    stories: BTreeSet<[u8; 16]>,
}

/// The messages of [`TRAFFIC_STEP`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredStep {
    /// Published messages.
    #[serde(rename = "a")]
    pub(super) accepted: u64,
    /// Refused publishes.
    #[serde(rename = "r")]
    pub(super) refused: u64,
    /// The most frequent refusals: the rule, the producer and the count.
    #[serde(rename = "b", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) rules: Vec<(String, ConnectionId, u64)>,
}

/// What the producers of a workspace have sent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// The steps with messages, by their start in milliseconds.
    pub(super) steps: BTreeMap<i64, StoredStep>,
    /// The producers that have sent something in the last days.
    pub(super) producers: BTreeMap<ConnectionId, Rhythm>,
    /// Before this time there were more messages than could be counted.
    pub(super) uncounted_until: Option<Millis>,
    /// The same for refusals. Only the steps lack them, and the hints of a producer with a thousand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) refusals_uncounted_until: Option<Millis>,
    counted_until: Millis,
    #[serde(default)]
    open_refusals: OpenRefusals,
}

impl Traffic {
    /// The start of the step of a time.
    pub(super) fn step_of(at: Millis) -> Millis {
        Millis(at.0 - at.0.rem_euclid(STEP_MILLIS))
    }

    /// The health of one of its producers.
    #[must_use]
    pub fn producer_health(&self, producer: &Connection, now: Millis) -> ProducerHealth {
        let mut health = ProducerHealth::new(producer.id.clone(), producer.name.clone());
        health.last_accepted_at = self.producers.get(&producer.id).and_then(|it| it.accepted_at);
        health.disabled = producer.disabled;
        if !producer.disabled {
            let rhythm = self.producers.get(&producer.id);
            health.silent = rhythm.is_some_and(|it| it.is_silent(self.uncounted_until, now));
            health.refusals = self.open_refusals.producers.get(&producer.id).cloned();
        }
        health
    }

    /// A workspace with this traffic, still without its clients.
    pub(super) fn of_workspace(&self, workspace: &WorkspaceId, now: Millis) -> WorkspaceHealth {
        let steps =
            self.steps.iter().map(|(from, step)| health::TrafficStep {
                from: Millis(*from),
                accepted: step.accepted,
                refused: step.refused,
                rules: Vec::from_iter(step.rules.iter().cloned().map(|(rule, producer_id, count)| {
                    RuleTraffic {
                        rule,
                        producer_id,
                        count,
                    }
                })),
            });
        WorkspaceHealth {
            tenant: workspace.clone(),
            consumers: Vec::new(),
            producers: Vec::new(),
            traffic: steps.collect(),
            more_traffic: self.uncounted_until.max(self.refusals_uncounted_until) >= Some(traffic_start(now)),
        }
    }

    fn step(&mut self, at: Millis) -> &mut StoredStep {
        self.steps.entry(Self::step_of(at).0).or_default()
    }

    /// Returns the digest of the story that the refusal marks.
    fn add_refusal(&mut self, refused: RefusedPublish) -> Option<[u8; 16]> {
        let rhythm = self.producers.entry(refused.producer.clone()).or_default();
        rhythm.refused_at = rhythm.refused_at.max(Some(refused.at));
        // A message that was not counted may have followed it.
        if Some(refused.at) > rhythm.accepted_at.max(self.uncounted_until) {
            self.open_refusals.add_to_streak(&refused);
        }
        let story = self.open_refusals.add_to_story(&refused);
        let count = refused.count();
        let step = self.step(refused.at);
        step.refused += count;
        for rule in refused.rules {
            match (step.rules.iter_mut()).find(|it| it.0 == rule && it.1 == refused.producer) {
                Some((.., sum)) => *sum += count,
                None => step.rules.push((rule, refused.producer.clone(), count)),
            }
        }
        story
    }

    fn forget_old(&mut self, now: Millis) {
        let first = Self::step_of(now.minus(TRAFFIC_HISTORY));
        self.steps.retain(|start, _| *start >= first.0);
        for step in self.steps.values_mut() {
            step.rules.sort_by_key(|(.., count)| Reverse(*count));
            step.rules.truncate(RULES);
        }
        self.producers
            .retain(|_, it| it.accepted_at.max(it.refused_at) > Some(now.minus(MEMORY)));
        let open = &mut self.open_refusals;
        open.producers.retain(|id, _| self.producers.contains_key(id));
        open.forget_old_stories(now);
    }
}

/// The traffic of each workspace, for a host's metrics.
///
/// # Errors
///
/// `503 bus.unavailable`.
pub async fn traffic(bus: &Bus, workspaces: &[&WorkspaceId]) -> Result<Vec<Traffic>, Refusal> {
    Reader::new(bus).traffic(workspaces).await
}

impl Reader {
    /// The traffic of each workspace until now. Where the newest messages are too many to count at once,
    /// [`Traffic::uncounted_until`] says so.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn traffic(&self, workspaces: &[&WorkspaceId]) -> Result<Vec<Traffic>, Refusal> {
        let (clock, mut all) = (&*self.ports().clock, Vec::new());
        let refused = |e| refused_by_store("traffic", &e);
        let now = clock.now();
        for workspace in workspaces {
            let mut traffic = self.sampled_traffic(workspace).await.map_err(refused)?;
            if clock.now() < now.plus(READING) {
                let counted = self.count(workspace, &mut traffic, Millis(now.0 + 1), Counter::Reader);
                counted.await.map_err(refused)?;
            }
            traffic.forget_old(now);
            all.push(traffic);
        }
        Ok(all)
    }

    /// The health of up to `limit` producers of a workspace after the id `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub(crate) async fn producer_health_list(
        &self,
        tenant: &Workspace,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ProducerHealth>, Refusal> {
        let workspace = tenant.id.clone();
        let page = self.registry_of(tenant)?.producer_list(after, limit).await?;
        let traffic = self.traffic(&[&workspace]).await?.pop().unwrap_or_default();
        let now = self.ports().clock.now();
        let entries = page.entries.iter().map(|it| traffic.producer_health(it, now));
        Ok(Page {
            entries: entries.collect(),
            next: page.next,
        })
    }

    /// The refusals that may be open, and the time until which the sampler has checked them against the
    /// accepted snapshots. It reads no accepted messages, so only its stories are up to date.
    pub(super) async fn open_refusals(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<(OpenRefusals, Millis), StoreError> {
        let clock = &*self.ports().clock;
        let mut traffic = self.sampled_traffic(workspace).await?;
        let range = self.uncounted(&traffic, Millis(clock.now().0 + 1));
        let scan = Scan::within(clock, 4 * CHUNK, Duration::from_millis(40));
        self.count_refused(workspace, &mut traffic, &mut TrafficCount::default(), range, scan)
            .await?;
        traffic.open_refusals.forget_old_stories(clock.now());
        Ok((traffic.open_refusals, traffic.counted_until))
    }

    /// Returns the producers whose refusals persist. Writes only if something was sent, so an idle bus
    /// writes nothing.
    pub(super) async fn sample_traffic(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<Vec<ProducerHealth>, StoreError> {
        let (clock, mut traffic) = (&*self.ports().clock, self.sampled_traffic(workspace).await?);
        let now = clock.now();
        let lag = match self.ports().capabilities.snapshots_lag {
            true => REMOTE_LAG,
            false => LAG,
        };
        let since = traffic.counted_until;
        let counted = self
            .count(workspace, &mut traffic, now.minus(lag), Counter::Sampler)
            .await?;
        traffic.forget_old(now);
        if counted.has_any {
            let stories = Vec::from_iter(counted.stories);
            self.close_refusals(workspace, &mut traffic.open_refusals, stories, since)
                .await?;
            Self::traffic_memo(workspace)
                .put(&*self.ports().memos, &traffic, now)
                .await?;
        }
        // A streak that persists began before the lag. What came since may end it, or make it long enough.
        if !traffic.open_refusals.producers.is_empty() {
            self.count(workspace, &mut traffic, Millis(now.0 + 1), Counter::Sampler)
                .await?;
        }
        let mut refused = Vec::new();
        for (id, streak) in &traffic.open_refusals.producers {
            if persists(streak, now)
                && let Some(producer) = self.ports().connections.get(id).await?
            {
                refused.push(traffic.producer_health(&producer, now));
            }
        }
        refused.retain(|health| health.refusals.is_some());
        Ok(refused)
    }

    /// The time before `to` that the sampler has not counted.
    fn uncounted(&self, traffic: &Traffic, to: Millis) -> TimeRange {
        // A remote archive costs requests for each hour. Only one machine stops its sampler for days.
        let reach = match self.ports().capabilities.snapshots_lag {
            true => TRAFFIC_HISTORY,
            false => MEMORY,
        };
        TimeRange {
            from: traffic.counted_until.max(to.minus(reach)),
            to,
        }
    }

    async fn sampled_traffic(&self, workspace: &WorkspaceId) -> Result<Traffic, StoreError> {
        let stored = Self::traffic_memo(workspace).get(&*self.ports().memos).await?;
        Ok(stored.unwrap_or_default())
    }

    /// Adds what was sent before `to`. It reads the newest first, so what a scan leaves out is the oldest.
    /// Messages and refusals have a scan each, so that a flood of one kind leaves time for the other.
    async fn count(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        to: Millis,
        counter: Counter,
    ) -> Result<TrafficCount, StoreError> {
        let range = self.uncounted(traffic, to);
        let mut counted = TrafficCount::default();
        if range.from < to {
            let clock = &*self.ports().clock;
            self.count_accepted(workspace, traffic, &mut counted, range, counter.scan(clock))
                .await?;
            self.count_refused(workspace, traffic, &mut counted, range, counter.scan(clock))
                .await?;
            traffic.counted_until = to;
        }
        Ok(counted)
    }

    async fn count_accepted(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        counted: &mut TrafficCount,
        range: TimeRange,
        mut scan: Scan<'_>,
    ) -> Result<(), StoreError> {
        let (archive, mut sent) = (&self.ports().archive, Vec::new());
        let mut heads = archive
            .heads(workspace, HeadQuery::Range(range, Order::NewestFirst), CHUNK)
            .await?;
        loop {
            heads.retain(|head| head.published_at >= range.from);
            let last = heads
                .get(CHUNK - 1)
                .map(|head| (head.position.clone(), head.published_at));
            let snapshots = heads.iter().filter(|head| head.attributes.is_snapshot());
            counted
                .stories
                .extend(snapshots.filter_map(|head| head.about.story));
            sent.extend(
                heads
                    .into_iter()
                    .filter(|head| !is_kill_notice(&head.attributes) && !is_blank_takedown(&head.attributes))
                    .map(|head| (head.published_at, head.attributes.producer_id)),
            );
            let Some((position, at)) = last else { break };
            if !scan.continues_after(CHUNK) {
                traffic.uncounted_until = traffic.uncounted_until.max(Some(at));
                break;
            }
            heads = archive
                .heads(workspace, HeadQuery::Newest(Some(position.clone())), CHUNK)
                .await?;
        }
        counted.has_any |= !sent.is_empty();
        let uncounted_until = traffic.uncounted_until;
        for (at, producer) in sent.into_iter().rev() {
            traffic.step(at).accepted += 1;
            traffic.open_refusals.producers.remove(&producer);
            traffic
                .producers
                .entry(producer)
                .or_default()
                .add(at, uncounted_until);
        }
        Ok(())
    }

    async fn count_refused(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        counted: &mut TrafficCount,
        range: TimeRange,
        scan: Scan<'_>,
    ) -> Result<(), StoreError> {
        let mut add = |refused| {
            counted.has_any = true;
            counted.stories.extend(traffic.add_refusal(refused));
        };
        let uncounted_until = self.scan_refusals(workspace, range, scan, &mut add).await?;
        traffic.refusals_uncounted_until = traffic.refusals_uncounted_until.max(uncounted_until);
        Ok(())
    }
}
