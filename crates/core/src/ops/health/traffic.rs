//! What producers have sent lately, and which of them are silent or refused.
//!
//! A publish counts nothing. The sampler adds what is new in the archive and in the log of refusals to a
//! memo, and a reader adds what has come since.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::health::ProducerHealth;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::open_refusals::{OpenRefusals, persists};
use crate::bus::Bus;
use crate::domain::archived::{Order, TimeRange};
use crate::domain::connection::Connection;
use crate::domain::kill_notice::is_kill_notice;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ops::scan::{CHUNK, Scan};
use crate::ports::StoreError;
use crate::ports::activity::ACTIVITY_RETENTION;
use crate::ports::archive::HeadQuery;

/// How far back messages are counted.
pub const TRAFFIC_HISTORY: Duration = Duration::from_secs(3 * 3600);
/// The time of one step.
pub const TRAFFIC_STEP: Duration = Duration::from_secs(300);
const STEP_MILLIS: i64 = 300_000;
/// Messages and refusals may be stored so late, so the sampler stays behind by this time.
const LAG: Duration = Duration::from_secs(60);
/// The limits of one round of the sampler, for each workspace.
const SAMPLED: usize = 100_000;
const SAMPLING: Duration = Duration::from_secs(3);
/// The most pairs of a rule and a producer that a step keeps.
const RULES: usize = 5;
/// A producer is not silent before it has published so many messages, or within this time.
const REGULAR: u64 = 10;
const LEAST_SILENCE: Duration = Duration::from_secs(600);
/// How long a producer's longest pause counts, and how long a silent one is remembered.
const MEMORY: Duration = Duration::from_secs(8 * 24 * 3600);
/// An archive that lags may give a snapshot a later time than the refusal that followed it.
const ARCHIVE_SKEW: Duration = Duration::from_secs(2);

/// When each story's last snapshot of a range was published, by the story's digest.
type SnapshotTimes = HashMap<[u8; 16], Millis>;

/// The messages of [`TRAFFIC_STEP`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TrafficStep {
    /// Published messages.
    #[serde(rename = "a")]
    pub accepted: u64,
    /// Refused publishes.
    #[serde(rename = "r")]
    pub refused: u64,
    /// The most frequent refusals: the rule, the producer and the count.
    #[serde(rename = "b", default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<(String, ConnectionId, u64)>,
}

/// When a producer publishes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rhythm {
    /// Its last accepted message.
    pub accepted_at: Option<Millis>,
    /// Its last refusal.
    pub refused_at: Option<Millis>,
    /// Its longest pause of the last days.
    pub pause_seconds: u64,
    pause_ended_at: Millis,
    messages: u64,
}

impl Rhythm {
    /// Messages before `uncounted_until` may be missing, so a pause begins there at the earliest.
    fn add(&mut self, at: Millis, uncounted_until: Option<Millis>) {
        if let Some(last) = self.accepted_at {
            let pause = uncounted_until
                .map_or(last, |until| until.max(last))
                .until(at)
                .as_secs();
            if pause >= self.pause_seconds || self.pause_ended_at.until(at) >= MEMORY {
                (self.pause_seconds, self.pause_ended_at) = (pause, at);
            }
        }
        self.accepted_at = Some(at);
        self.messages += 1;
    }
}

/// What the producers of a workspace have sent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Traffic {
    /// The steps with messages, by their start in milliseconds.
    pub steps: BTreeMap<i64, TrafficStep>,
    /// The producers that have sent something in the last days.
    pub producers: BTreeMap<ConnectionId, Rhythm>,
    /// Before this time there were more messages than could be counted.
    pub uncounted_until: Option<Millis>,
    counted_until: Millis,
    #[serde(default)]
    open_refusals: OpenRefusals,
}

impl Traffic {
    /// The start of the step of a time.
    #[must_use]
    pub fn step_of(at: Millis) -> Millis {
        Millis(at.0 - at.0.rem_euclid(STEP_MILLIS))
    }

    /// The health of one of its producers.
    #[must_use]
    pub fn producer_health(&self, producer: &Connection, now: Millis) -> ProducerHealth {
        let mut health = ProducerHealth::new(producer.id.clone(), producer.name.clone());
        health.last_accepted_at = self.producers.get(&producer.id).and_then(|it| it.accepted_at);
        if !producer.disabled {
            health.silent = self.is_silent(&producer.id, now);
            health.refusals = self.open_refusals.producers.get(&producer.id).cloned();
        }
        health
    }

    /// Whether a producer has been quiet for twice its longest pause, and for ten minutes at least.
    fn is_silent(&self, producer: &ConnectionId, now: Millis) -> bool {
        self.producers.get(producer).is_some_and(|rhythm| {
            let usual = LEAST_SILENCE.max(Duration::from_secs(2 * rhythm.pause_seconds));
            let since = rhythm.accepted_at.max(self.uncounted_until);
            rhythm.messages >= REGULAR && since.is_some_and(|at| at.until(now) >= usual)
        })
    }

    fn step(&mut self, at: Millis) -> &mut TrafficStep {
        self.steps.entry(Self::step_of(at).0).or_default()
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

fn key(workspace: &WorkspaceId) -> [String; 1] {
    [format!("traffic/{workspace}")]
}

impl Bus {
    /// The traffic of each workspace until now. Where the newest messages are too many to count at once,
    /// [`Traffic::uncounted_until`] says so.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn traffic(&self, workspaces: &[&WorkspaceId]) -> Result<Vec<Traffic>, Refusal> {
        let (clock, mut all) = (&*self.ports.clock, Vec::new());
        let refused = |e| refused_by_store("traffic", &e);
        let (mut scan, now) = (Scan::begin(clock), clock.now());
        for workspace in workspaces {
            let mut traffic = self.sampled_traffic(workspace).await.map_err(refused)?;
            if scan.continues_after(0) {
                let counted = self.count(workspace, &mut traffic, Millis(now.0 + 1), &mut scan);
                counted.await.map_err(refused)?;
            }
            traffic.forget_old(now);
            all.push(traffic);
        }
        Ok(all)
    }

    /// The open refusals for a list of stories. It reads no accepted messages, so only its stories are
    /// up to date.
    pub(super) async fn open_refusals(&self, workspace: &WorkspaceId) -> Result<OpenRefusals, StoreError> {
        let clock = &*self.ports.clock;
        let mut traffic = self.sampled_traffic(workspace).await?;
        let range = self.uncounted(&traffic, Millis(clock.now().0 + 1));
        let mut scan = Scan::within(clock, 4 * CHUNK, Duration::from_millis(40));
        self.count_refused(workspace, &mut traffic, range, &mut scan)
            .await?;
        Ok(traffic.open_refusals)
    }

    /// Returns the producers whose refusals persist. Writes only if something was sent, so an idle bus
    /// writes nothing.
    pub(super) async fn sample_traffic(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<Vec<ProducerHealth>, StoreError> {
        let (clock, mut traffic) = (&*self.ports.clock, self.sampled_traffic(workspace).await?);
        let (mut scan, now) = (Scan::within(clock, SAMPLED, SAMPLING), clock.now());
        let counted = self.count(workspace, &mut traffic, now.minus(LAG), &mut scan);
        let has_changed = counted.await?;
        traffic.forget_old(now);
        if has_changed {
            let memo = serde_json::json!(traffic).to_string();
            let expires_at = now.plus(ACTIVITY_RETENTION);
            self.ports.memos.put(&key(workspace), &memo, expires_at).await?;
        }
        let mut refused = Vec::new();
        for (id, streak) in &traffic.open_refusals.producers {
            if persists(streak, now)
                && let Some(producer) = self.ports.connections.get(id).await?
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
        let reach = match self.ports.capabilities.snapshots_lag {
            true => TRAFFIC_HISTORY,
            false => MEMORY,
        };
        TimeRange {
            from: traffic.counted_until.max(to.minus(reach)),
            to,
        }
    }

    async fn sampled_traffic(&self, workspace: &WorkspaceId) -> Result<Traffic, StoreError> {
        let memo = self.ports.memos.get(&key(workspace)).await?.pop().flatten();
        Ok(memo
            .and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default())
    }

    /// Adds what was sent before `to`, and says whether there was anything. It reads the newest first,
    /// so what a scan leaves out is the oldest.
    async fn count(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        to: Millis,
        scan: &mut Scan<'_>,
    ) -> Result<bool, StoreError> {
        let range = self.uncounted(traffic, to);
        if range.from >= to {
            return Ok(false);
        }
        let mut snapshots = SnapshotTimes::new();
        let accepted = self
            .count_accepted(workspace, traffic, &mut snapshots, range, scan)
            .await?;
        let refused = self.count_refused(workspace, traffic, range, scan).await?;
        let skew = ARCHIVE_SKEW * u32::from(self.ports.capabilities.snapshots_lag);
        for (story, at) in snapshots {
            traffic.open_refusals.close_story(story, at.minus(skew));
        }
        traffic.counted_until = to;
        Ok(accepted || refused)
    }

    async fn count_accepted(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        snapshots: &mut SnapshotTimes,
        range: TimeRange,
        scan: &mut Scan<'_>,
    ) -> Result<bool, StoreError> {
        let (archive, mut sent) = (&self.ports.archive, Vec::new());
        let mut heads = archive
            .heads(workspace, HeadQuery::Range(range, Order::NewestFirst), CHUNK)
            .await?;
        loop {
            heads.retain(|head| head.published_at >= range.from);
            let last = heads
                .get(CHUNK - 1)
                .map(|head| (head.position.clone(), head.published_at));
            for head in heads.iter().filter(|head| head.attributes.is_snapshot()) {
                if let Some(story) = head.about.story {
                    snapshots.entry(story).or_insert(head.published_at);
                }
            }
            sent.extend(
                heads
                    .into_iter()
                    .filter(|head| !is_kill_notice(&head.attributes))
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
        let (any, uncounted_until) = (!sent.is_empty(), traffic.uncounted_until);
        for (at, producer) in sent.into_iter().rev() {
            traffic.step(at).accepted += 1;
            traffic.open_refusals.producers.remove(&producer);
            traffic
                .producers
                .entry(producer)
                .or_default()
                .add(at, uncounted_until);
        }
        Ok(any)
    }

    async fn count_refused(
        &self,
        workspace: &WorkspaceId,
        traffic: &mut Traffic,
        range: TimeRange,
        scan: &mut Scan<'_>,
    ) -> Result<bool, StoreError> {
        let (log, mut any) = (&self.ports.activity, false);
        let mut before = log.seek(range.to).await?;
        loop {
            let listed = log.list(workspace, range.from, before.as_ref(), CHUNK).await?;
            let last = listed
                .get(CHUNK - 1)
                .map(|(position, refused)| (position.clone(), refused.at));
            for (_, refused) in listed {
                if !(range.from..range.to).contains(&refused.at) {
                    continue;
                }
                any = true;
                let rhythm = traffic.producers.entry(refused.producer.clone()).or_default();
                rhythm.refused_at = rhythm.refused_at.max(Some(refused.at));
                // A message that was not counted may have followed it.
                if Some(refused.at) > rhythm.accepted_at.max(traffic.uncounted_until) {
                    traffic.open_refusals.add_to_streak(&refused);
                }
                traffic.open_refusals.add_to_story(&refused);
                let step = traffic.step(refused.at);
                step.refused += 1;
                for rule in refused.rules {
                    match (step.rules.iter_mut()).find(|it| it.0 == rule && it.1 == refused.producer) {
                        Some((.., count)) => *count += 1,
                        None => step.rules.push((rule, refused.producer.clone(), 1)),
                    }
                }
            }
            let Some((position, at)) = last.filter(|(_, at)| *at >= range.from) else {
                return Ok(any);
            };
            if !scan.continues_after(CHUNK) {
                traffic.uncounted_until = traffic.uncounted_until.max(Some(at));
                return Ok(any);
            }
            before = Some(position);
        }
    }
}
