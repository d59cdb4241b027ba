//! What a story is now: its last snapshot, the gates and warnings that are open, and the decisions on them.

use std::collections::HashSet;

use serde_json::Value;
use storybus_core::domain::archived::{Archived, Head};
use storybus_core::ops::history::{OpenEvent, OpenEventsGap, StoryStatus};

use super::decisions::AuditDecision;
use super::events::Cast;
use super::words::{self, badge, entries, text_at};
use crate::text;

/// The most rows of a list. The snapshot's own page has all.
const MOST: usize = 50;

/// An asset, a gate or a warning.
pub(super) struct Item {
    pub(super) name: String,
    pub(super) badges: Vec<(String, &'static str)>,
    pub(super) note: String,
    pub(super) decisions: Vec<AuditDecision>,
}

/// Finds the decisions for an item.
struct Decisions<'a> {
    all: Vec<AuditDecision>,
    cast: &'a Cast<'a>,
}

impl Decisions<'_> {
    /// Those about these ids, and those that answer the message.
    fn about(&self, ids: &[&str], message: Option<&Archived>) -> Vec<AuditDecision> {
        let applies = |it: &&AuditDecision| {
            ids.iter().any(|id| it.concerns(id, self.cast))
                || message.is_some_and(|message| it.answers(message))
        };
        self.all.iter().filter(applies).cloned().collect()
    }
}

/// The ids that a gate or a warning holds back.
fn blocked_ids(holder: &Value) -> Vec<&str> {
    let blocks = entries(holder, "blocks")
        .iter()
        .filter_map(|it| it.as_str().or(text_at(it, "/ref")));
    blocks.chain(text_at(holder, "/scope")).collect()
}

pub(super) struct Items {
    pub(super) shown: Vec<Item>,
    pub(super) total: usize,
    /// Why the list may be incomplete.
    pub(super) caveat: Option<&'static str>,
}

impl Items {
    fn of(mut items: impl Iterator<Item = Item>) -> Self {
        let shown: Vec<_> = items.by_ref().take(MOST).collect();
        Self {
            total: shown.len() + items.count(),
            shown,
            caveat: None,
        }
    }
}

pub(super) struct Present {
    pub(super) priority: Option<(String, &'static str)>,
    pub(super) reason: Option<String>,
    pub(super) summary: Option<String>,
    pub(super) assets: Items,
    pub(super) open: Items,
    /// The decisions whose asset is not listed.
    pub(super) other_decisions: Items,
}

fn prefixed(noun: &str, term: &str) -> (String, &'static str) {
    (
        format!("{noun} {}", text::term(term).to_lowercase()),
        words::tone(term),
    )
}

fn asset(asset: &Value, decisions: &Decisions<'_>) -> Item {
    let at = |pointer| text_at(asset, pointer);
    let decisions = decisions.about(at("/asset_id").as_slice(), None);
    let is_restricted = decisions.iter().any(|it| it.restricts);
    // Green would read as a clearance.
    let status = at("/status").map(|status| match badge(status) {
        (word, "good") if is_restricted => (word, "plain"),
        other => other,
    });
    let unless = |pointer, noun, fine| at(pointer).filter(|it| *it != fine).map(|it| prefixed(noun, it));
    let badges = [
        status,
        at("/acquisition_state")
            .filter(|it| *it == "CAPTURING")
            .map(badge),
        unless("/standards_clearance/status", "Clearance", "CLEARED"),
        unless("/provenance/review/state", "Review", "CONFIRMED"),
    ];
    Item {
        name: words::name(asset),
        badges: badges.into_iter().flatten().collect(),
        note: at("/asset_type").map(text::term).unwrap_or_default(),
        decisions,
    }
}

fn gate(gate: &Value, decisions: &Decisions<'_>) -> Option<Item> {
    let cast = decisions.cast;
    let status = text_at(gate, "/status").filter(|status| *status != "APPROVED")?;
    let held = entries(gate, "blocks")
        .iter()
        .filter_map(|it| it.as_str().or(text_at(it, "/ref")));
    let held: Vec<_> = held.take(3).map(|id| cast.asset_of(id)).collect();
    let notes = [
        (!held.is_empty()).then(|| format!("Holds {}", held.join(", "))),
        text_at(gate, "/assigned_to").map(|who| format!("Assigned to {}", text::cut(who, 80))),
    ];
    Some(Item {
        name: words::name(gate),
        badges: vec![prefixed("Gate", status)],
        note: notes.into_iter().flatten().collect::<Vec<_>>().join(" · "),
        decisions: decisions.about(&blocked_ids(gate), None),
    })
}

fn flag(flag: &Value) -> Option<Item> {
    text_at(flag, "/status")
        .is_none_or(|status| status == "ACTIVE")
        .then(|| Item {
            name: text_at(flag, "/detail").map_or_else(|| words::name(flag), |detail| text::cut(detail, 300)),
            badges: text_at(flag, "/severity").map(badge).into_iter().collect(),
            note: text_at(flag, "/raised_by").map_or_else(
                || "Compliance flag".to_owned(),
                |who| format!("Compliance flag from {}", text::cut(who, 80)),
            ),
            decisions: Vec::new(),
        })
}

fn open_event(event: &OpenEvent, decisions: &Decisions<'_>, time: impl Fn(&Head) -> String) -> Item {
    let Some(message) = &event.message else {
        return Item {
            name: "A warning or a link's gate".to_owned(),
            badges: Vec::from_iter(event.is_hold.then(|| badge("hold"))),
            note: "Its message has left the archive".to_owned(),
            decisions: Vec::new(),
        };
    };
    let payload = super::payload(Some(&message.body));
    let at = |pointer| text_at(&payload, pointer);
    match at("/compliance_gate_status") {
        Some(status) => Item {
            name: decisions.cast.asset_of(at("/asset_id").unwrap_or_default()),
            badges: vec![prefixed("Gate", status)],
            note: format!("For {}", text::cut(at("/destination_id").unwrap_or_default(), 80)),
            decisions: decisions.about(at("/link_id").as_slice(), Some(message)),
        },
        None => Item {
            name: text::cut(at("/detail").or(at("/rule_id")).unwrap_or_default(), 300),
            badges: at("/severity").map(badge).into_iter().collect(),
            note: format!(
                "Warning from {} at {}",
                text::cut(at("/skill_id").unwrap_or("a skill"), 80),
                time(&message.head)
            ),
            decisions: decisions.about(&blocked_ids(&payload), Some(message)),
        },
    }
}

fn caveat(gap: OpenEventsGap) -> &'static str {
    match gap {
        OpenEventsGap::StillReading => "The bus is still reading this long story. Each refresh reads on.",
        OpenEventsGap::Expired => {
            "The story is older than the archive, or the bus has lost messages since it began. Warnings, links and decisions may be missing."
        }
        OpenEventsGap::Overflow => {
            "The story has more than 1,000 open warnings or 500 decisions. The bus has kept holds, suppressions and the newest."
        }
        OpenEventsGap::OtherCorrelation => {
            "The story has changed its correlation id, so later links and decisions are missing."
        }
    }
}

impl Present {
    /// `snapshot` is `null` if the bus keeps none. `time` writes the time of a message.
    pub(super) fn of(
        snapshot: &Value,
        cast: &Cast<'_>,
        status: &StoryStatus,
        time: impl Fn(&Head) -> String,
    ) -> Self {
        let (holds, others) = status.open.split_at(
            status
                .open
                .partition_point(|event| event.is_hold && !event.is_cleared),
        );
        let all = status
            .decisions
            .iter()
            .filter_map(|message| AuditDecision::from_message(message, cast));
        let decisions = Decisions {
            all: all.collect(),
            cast,
        };
        let item = |event| open_event(event, &decisions, &time);
        let gates = entries(snapshot, "editorial_gates")
            .iter()
            .filter_map(|it| gate(it, &decisions));
        let flags = entries(snapshot, "compliance").iter().filter_map(flag);
        let open = Items::of(
            holds
                .iter()
                .map(item)
                .chain(gates)
                .chain(flags)
                .chain(others.iter().map(item)),
        );
        let mut assets: Vec<_> = entries(snapshot, "assets")
            .iter()
            .map(|it| asset(it, &decisions))
            .collect();
        assets.sort_by_key(|item| !item.decisions.iter().any(|it| it.restricts));
        let assets = Items::of(assets.into_iter());
        let listed: HashSet<_> = (assets.shown.iter().flat_map(|item| &item.decisions))
            .map(|it| &it.message_id)
            .collect();
        let others = decisions.all.iter().filter(|it| !listed.contains(&it.message_id));
        let other_decisions = Items::of(others.map(|it| Item {
            name: cast.asset_of(&it.lineage[0]),
            badges: Vec::new(),
            note: String::new(),
            decisions: vec![it.clone()],
        }));
        let unread = (status.more_decisions > 0).then_some(
            "Not all decisions are shown here. The timeline has those that are still in the archive.",
        );
        let no_snapshot = snapshot
            .is_null()
            .then_some("The bus keeps no snapshot of this story.");
        let at = |pointer| text_at(snapshot, pointer);
        Self {
            priority: at("/priority/level").map(|level| prefixed("Priority", level)),
            reason: at("/priority/reason").map(|text| text::cut(text, 160)),
            summary: at("/story_meaning/summary")
                .or(at("/story_meaning/what"))
                .map(|text| text::cut(text, 600)),
            assets: Items {
                caveat: no_snapshot.or(unread),
                ..assets
            },
            other_decisions,
            open: Items {
                total: open.total + status.more_open,
                caveat: no_snapshot.or(status.gap.map(caveat)),
                ..open
            },
        }
    }
}
