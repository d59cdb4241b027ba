//! The memo of one address, and the decision whether a notice is due. No input, no output.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::time::Millis;

use super::observation::{FindingExtent, NoticeDelays, NoticeEntry, ObservedFindings, SeenFinding};

/// Further dead letters and missing takedowns make a notice at most this often.
const GROWTH_INTERVAL: Duration = Duration::from_hours(1);
const REMINDER_INTERVAL: Duration = Duration::from_hours(24);
/// An unchanged memo is written this often, so that it does not expire.
const RENEWAL_INTERVAL: Duration = Duration::from_hours(7 * 24);
/// So many failed rounds in a row are the finding `notices_fail`.
const LASTING_FAILURES: u32 = 2;

/// The notices that an address has got, and the findings that may lead to the next one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NoticeState {
    /// By [`NoticeEntry::key`].
    findings: BTreeMap<String, TrackedFinding>,
    /// When the address last accepted a notice.
    delivered_at: Option<Millis>,
    /// Whether a post has begun since then. The address may have got it, even if the bus has seen no 2xx.
    is_unconfirmed: bool,
    /// The failed posts since then.
    failures: u32,
    last_error: String,
    renewed_at: Option<Millis>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct TrackedFinding {
    /// As it was first seen, or last delivered.
    entry: NoticeEntry,
    /// When its beginning, or its growth, was last delivered. `None` until then.
    announced_at: Option<Millis>,
    /// Its extent at that time, without the stories that have left it since.
    extent: FindingExtent,
    /// The first of the rounds in a row that have not seen it.
    absent_since: Option<Millis>,
}

/// The content of one request.
#[derive(Debug, Default)]
pub(super) struct NoticeContent {
    pub(super) is_first: bool,
    /// The findings that have begun or grown.
    pub(super) began: Vec<NoticeEntry>,
    pub(super) ended: Vec<NoticeEntry>,
    /// The open findings that are not in `began`.
    pub(super) still_open: Vec<NoticeEntry>,
}

/// A notice that is due, with the state that applies once its address has accepted it.
pub(super) struct DueNotice {
    pub(super) notice: NoticeContent,
    pub(super) after_delivery: NoticeState,
}

impl TrackedFinding {
    fn is_news(&self, seen: &SeenFinding, now: Millis) -> bool {
        let Some(announced_at) = self.announced_at else {
            return self.entry.since.until(now) >= NoticeDelays::of(&seen.entry.code).begin;
        };
        let has_grown = seen.extent.newest_at > self.extent.newest_at;
        !seen.extent.stories.is_subset(&self.extent.stories)
            || (has_grown && announced_at.until(now) >= GROWTH_INTERVAL)
    }

    fn has_ended(&self, now: Millis) -> bool {
        (self.absent_since).is_some_and(|since| since.until(now) >= NoticeDelays::of(&self.entry.code).end)
    }
}

impl NoticeState {
    /// The last error, if the notices have failed in two rounds or more.
    pub(super) fn lasting_failure(&self) -> Option<&str> {
        (self.failures >= LASTING_FAILURES).then_some(&self.last_error)
    }

    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn begin_post(&mut self) {
        self.is_unconfirmed = true;
    }

    pub(super) fn record_failure(&mut self, error: String) {
        self.failures = self.failures.saturating_add(1);
        self.last_error = error;
    }

    /// Records a round. `client` is the recipient's id, unless the recipient is the workspace.
    pub(super) fn observe(&mut self, observation: &ObservedFindings, client: Option<&str>, now: Millis) {
        let prefix = client.map(|id| format!("{id}/")).unwrap_or_default();
        let own = observation.findings.range(prefix.clone()..);
        for (key, seen) in own.take_while(|(key, _)| key.starts_with(&prefix)) {
            let tracked = self
                .findings
                .entry(key.clone())
                .or_insert_with(|| TrackedFinding {
                    entry: seen.entry.clone(),
                    announced_at: None,
                    extent: FindingExtent::default(),
                    absent_since: None,
                });
            tracked.absent_since = None;
            (tracked.extent.stories).retain(|story| seen.extent.stories.contains(story));
        }
        self.findings.retain(|key, tracked| {
            if observation.findings.contains_key(key) || observation.is_unexamined(key) {
                return true;
            }
            tracked.absent_since = match observation.is_hidden_by_stop(key) {
                true => None,
                false => tracked.absent_since.or(Some(now)),
            };
            tracked.announced_at.is_some()
        });
        if self.renewed_at.is_none_or(|at| at.until(now) >= RENEWAL_INTERVAL) {
            self.renewed_at = Some(now);
        }
    }

    /// The notice that is due after [`observe`](Self::observe).
    pub(super) fn due(
        &self,
        observation: &ObservedFindings,
        is_client: bool,
        now: Millis,
    ) -> Option<DueNotice> {
        let mut notice = NoticeContent {
            is_first: self.delivered_at.is_none(),
            ..NoticeContent::default()
        };
        let (mut findings, mut needs_reminder) = (BTreeMap::new(), false);
        for (key, tracked) in &self.findings {
            let (mut tracked, seen) = (tracked.clone(), observation.findings.get(key));
            if tracked.has_ended(now) && !observation.is_unexamined(key) {
                notice.ended.push(tracked.entry);
                continue;
            }
            if let Some(seen) = seen {
                tracked.entry = NoticeEntry {
                    since: tracked.entry.since,
                    ..seen.entry.clone()
                };
            }
            match seen.filter(|seen| (seen.is_for_client || !is_client) && tracked.is_news(seen, now)) {
                Some(seen) => {
                    tracked.announced_at = Some(now);
                    tracked.extent = seen.extent.clone();
                    notice.began.push(tracked.entry.clone());
                }
                None if tracked.announced_at.is_some() => {
                    needs_reminder |= seen.is_some();
                    notice.still_open.push(tracked.entry.clone());
                }
                None => {}
            }
            findings.insert(key.clone(), tracked);
        }
        let is_day_over = self
            .delivered_at
            .is_some_and(|at| at.until(now) >= REMINDER_INTERVAL);
        // An unconfirmed post may have announced a finding that is gone by now.
        let is_due = notice.is_first
            || self.is_unconfirmed
            || !notice.began.is_empty()
            || !notice.ended.is_empty()
            || (needs_reminder && is_day_over);
        let after_delivery = Self {
            findings,
            delivered_at: Some(now),
            is_unconfirmed: false,
            failures: 0,
            last_error: String::new(),
            renewed_at: Some(now),
        };
        is_due.then_some(DueNotice {
            notice,
            after_delivery,
        })
    }
}
