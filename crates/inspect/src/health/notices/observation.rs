//! The findings of one round, in the form that notices need. No input, no output.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::time::Millis;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::finding::{Finding, FindingCause as Cause, Severity};
use storybus_protocol::health::Problem;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::time::rfc3339;
use storybus_protocol::words::count;

use crate::health::open_refusals::persists;

/// Five minutes, less the time by which a host's rounds may be irregular.
const LASTING: Duration = Duration::from_secs(270);
/// The causes of one stall replace each other, so they share this key.
const STALL: &str = "stall";
const KILL_REFUSED: &str = "kill_refused";
const TAKEDOWN_MISSING: &str = "takedown_missing";

/// One finding in a notice. It has nothing of a story, and no text that a client or an endpoint has sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NoticeEntry {
    pub(super) code: String,
    /// `None` for a finding about the workspace or the bus.
    pub(super) client_id: Option<ConnectionId>,
    pub(super) name: String,
    pub(super) severity: Severity,
    pub(super) summary: String,
    /// When a round first saw it.
    #[serde(with = "rfc3339")]
    pub(super) since: Millis,
}

impl NoticeEntry {
    /// A notice lists only its first entries, and a story that should be gone matters most.
    pub(super) fn rank(&self) -> (bool, Severity) {
        let is_about_takedown = [KILL_REFUSED, TAKEDOWN_MISSING].contains(&self.code.as_str());
        (!is_about_takedown, self.severity)
    }

    /// Identifies the finding from round to round.
    pub(super) fn key(&self, kind: &str) -> String {
        format!(
            "{}/{kind}",
            self.client_id.as_ref().map_or("", ConnectionId::as_str)
        )
    }
}

/// The times after which a finding begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NoticeDelays {
    pub(super) begin: Duration,
    pub(super) end: Duration,
}

impl NoticeDelays {
    pub(super) fn of(code: &str) -> Self {
        let (begin, end) = match code {
            "dead_letters" | "dead_letters_expired" | "endpoint_gone" | KILL_REFUSED | TAKEDOWN_MISSING => {
                (Duration::ZERO, Duration::ZERO)
            }
            // It is only observed once its refusals have persisted.
            "refused" => (Duration::ZERO, LASTING),
            _ => (LASTING, LASTING),
        };
        Self { begin, end }
    }
}

/// Shows whether an open finding has grown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FindingExtent {
    /// The time of the newest dead letter or missing takedown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) newest_at: Option<Millis>,
    /// The stories with a refused kill, each as the start of its digest.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) stories: BTreeSet<u32>,
}

/// A finding that a round has seen.
#[derive(Debug, Clone)]
pub(super) struct SeenFinding {
    pub(super) entry: NoticeEntry,
    pub(super) extent: FindingExtent,
    /// Whether the client itself gets a notice about it, besides its workspace.
    pub(super) is_for_client: bool,
}

/// The result of examining a workspace.
#[derive(Debug, Default)]
pub(super) struct ObservedFindings {
    /// By [`NoticeEntry::key`].
    pub(super) findings: BTreeMap<String, SeenFinding>,
    /// The ids of the clients that could not be examined. The empty id is for the workspace and the bus.
    pub(super) unexamined: BTreeSet<String>,
    /// The ids of the clients that are paused or disabled, or whose endpoint is gone. No stall shows then.
    pub(super) stopped: BTreeSet<String>,
}

/// The subject of a finding.
#[derive(Clone, Copy)]
pub(super) struct NamedSubject<'a> {
    pub(super) client_id: Option<&'a ConnectionId>,
    pub(super) name: &'a str,
}

impl ObservedFindings {
    /// Whether this finding may only be missing because its client is stopped.
    pub(super) fn is_hidden_by_stop(&self, key: &str) -> bool {
        key.rsplit_once('/').is_some_and(|(id, kind)| {
            self.stopped.contains(id) && [STALL, "endpoint_gone", "refused", "silent"].contains(&kind)
        })
    }

    /// Whether this round cannot say if the finding still applies.
    pub(super) fn is_unexamined(&self, key: &str) -> bool {
        // A refused kill outlasts its producer, and is examined with the workspace.
        key.rsplit_once('/').is_some_and(|(id, kind)| {
            self.unexamined
                .contains(if kind == KILL_REFUSED { "" } else { id })
        })
    }

    /// Adds a finding if it needs attention. `newest_dead_letter` is that of its consumer.
    pub(super) fn add(
        &mut self,
        subject: NamedSubject<'_>,
        finding: &Finding,
        newest_dead_letter: Option<Millis>,
        now: Millis,
    ) {
        let cause = &finding.cause;
        if !finding.severity.needs_attention()
            || matches!(cause, Cause::Refused { refusals } if !persists(refusals, now))
        {
            return;
        }
        let code = serde_json::json!(cause)["code"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let kind = match cause.problem() {
            None | Some(Problem::DeadLetters | Problem::PushGone) => &code,
            Some(_) => STALL,
        };
        let entry = NoticeEntry {
            code: code.clone(),
            client_id: subject.client_id.cloned(),
            name: subject.name.to_owned(),
            severity: finding.severity,
            summary: finding.summary.clone(),
            since: now,
        };
        let seen = self.findings.entry(entry.key(kind)).or_insert(SeenFinding {
            entry,
            extent: FindingExtent::default(),
            is_for_client: finding.severity <= Severity::Error,
        });
        match cause {
            Cause::DeadLetters => seen.extent.newest_at = newest_dead_letter,
            Cause::EndpointGone => self.stopped.extend(subject.client_id.map(ToString::to_string)),
            // These summaries name stories, or quote an error about an address.
            Cause::TakedownMissing { count: all, stories } => {
                let stories_were = count(*all, "story that was", "stories that were");
                seen.entry.summary = format!("may still show {stories_were} taken down");
                seen.extent.newest_at = stories.iter().map(|it| it.since).max();
            }
            Cause::NoticesFail { .. } => "its notices do not arrive".clone_into(&mut seen.entry.summary),
            Cause::InterruptedAndRefused { .. } => {
                seen.is_for_client = false;
                "a story has an interrupted publish and a refused snapshot"
                    .clone_into(&mut seen.entry.summary);
            }
            _ => {}
        }
    }

    /// Adds one finding for all refused kills of a producer, each with the digest of its story.
    pub(super) fn add_kills(
        &mut self,
        producer: NamedSubject<'_>,
        kills: &[([u8; 16], RefusedSnapshot)],
        now: Millis,
    ) {
        let Some((_, newest)) = kills.iter().max_by_key(|(_, refused)| refused.at) else {
            return;
        };
        let stories = BTreeSet::from_iter(
            kills
                .iter()
                .map(|([a, b, c, d, ..], _)| u32::from_be_bytes([*a, *b, *c, *d])),
        );
        let entry = NoticeEntry {
            code: KILL_REFUSED.to_owned(),
            client_id: producer.client_id.cloned(),
            name: producer.name.to_owned(),
            severity: Severity::Critical,
            summary: format!(
                "{} still live after a refused {}, last by {}",
                count(stories.len() as u64, "story is", "stories are"),
                newest.ending_in_words().unwrap_or("kill"),
                newest.rule
            ),
            since: now,
        };
        let key = entry.key(KILL_REFUSED);
        let seen = SeenFinding {
            entry,
            extent: FindingExtent {
                newest_at: None,
                stories,
            },
            is_for_client: true,
        };
        self.findings.insert(key, seen);
    }
}
