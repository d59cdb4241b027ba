//! Which snapshot each consumer has, in words.

use askama::Template;
use storybus_protocol::admin::{NotRoutedBecause, SnapshotStatus, StoryHolder, StoryStatus};

use crate::text;
use crate::visit::Visit;

/// The consumers of one status that are named.
pub(super) const NAMED: usize = 8;
/// Why some consumers need more than an erasure.
pub(crate) const TELL_BY_HAND: &str = "They get no kill, and may have the story's text from its events.";

/// The consumers by the snapshot that they have, the worst first.
#[derive(Template)]
#[template(path = "holders.html")]
pub(crate) struct SnapshotHolders<'a> {
    v: &'a Visit,
    groups: Vec<HolderGroup>,
    is_erased: bool,
}

impl<'a> SnapshotHolders<'a> {
    pub(crate) fn new(v: &'a Visit, status: &StoryStatus) -> Self {
        Self {
            v,
            groups: HolderGroup::from_status(status),
            is_erased: status.erased,
        }
    }

    /// The class of the worst status. `None` without consumers.
    pub(crate) fn class(&self) -> Option<&'static str> {
        self.groups.first().map(|group| group.class)
    }
}

/// The consumers with one status.
struct HolderGroup {
    label: &'static str,
    class: &'static str,
    explanation: &'static str,
    consumers: Vec<StoryHolder>,
    /// So many are named, and the others folded.
    named: usize,
}

impl HolderGroup {
    fn from_status(status: &StoryStatus) -> Vec<Self> {
        let (mut consumers, is_erased) = (status.consumers.clone(), status.erased);
        // A consumer that was created after an erasure cannot have the story.
        consumers.retain(|held| !(is_erased && held.has_joined_later()));
        let groups = consumers.chunk_by(|a, b| a.state == b.state).map(|group| {
            let (label, class, explanation) = match group[0].state {
                SnapshotStatus::Missing => ("No snapshot", "warn", ""),
                SnapshotStatus::Behind if is_erased => (
                    "Behind",
                    "bad",
                    "The kill is not acknowledged, so the story may still be shown there.",
                ),
                SnapshotStatus::Behind => ("Behind", "warn", ""),
                SnapshotStatus::TellByHand => ("Tell by hand", "warn", TELL_BY_HAND),
                SnapshotStatus::Unknown if is_erased => (
                    "Not known",
                    "warn",
                    "The kill was purged or deleted, or is too old or too new to trace. A replay of the latest delivers it again.",
                ),
                SnapshotStatus::Unknown if status.interrupted_snapshot.is_some() => {
                    ("Not known", "warn", "The publish of the last snapshot was interrupted.")
                }
                SnapshotStatus::Unknown => (
                    "Not known",
                    "plain",
                    "The queue was purged or a dead letter deleted since, or the last snapshot is in a replay, or too old or too new to trace.",
                ),
                SnapshotStatus::Queued => (
                    "Put in the queue",
                    "info",
                    "SQS does not tell whether the last snapshot was acknowledged.",
                ),
                SnapshotStatus::Current if is_erased => ("Current", "good", "The kill is acknowledged."),
                SnapshotStatus::Current => ("Current", "good", ""),
                SnapshotStatus::NotSubscribed if is_erased => (
                    "Filtered out",
                    "plain",
                    "They took no message of the story, and get no kill.",
                ),
                SnapshotStatus::NotSubscribed => ("Filtered out", "plain", ""),
            };
            let lacks_kill = is_erased && matches!(group[0].state, SnapshotStatus::Behind | SnapshotStatus::TellByHand);
            Self {
                named: if lacks_kill { group.len() } else { NAMED },
                label,
                class,
                explanation,
                consumers: group.to_vec(),
            }
        });
        groups.collect()
    }
}

/// What follows a consumer's name.
fn remark(held: &StoryHolder) -> String {
    let has = (held.state == SnapshotStatus::Behind).then(|| match &held.sequence_number {
        Some(number) => format!("has snapshot {}", text::cut(number, 20)),
        None => "an older one, or none".to_owned(),
    });
    let parts = has
        .as_deref()
        .into_iter()
        .chain(held.excluded_by.map(NotRoutedBecause::words));
    match Vec::from_iter(parts).join("; ") {
        none if none.is_empty() => none,
        parts => format!(" ({parts})"),
    }
}
