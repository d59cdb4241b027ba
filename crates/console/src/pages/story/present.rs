//! What a story is now: its last snapshot, and the gates and warnings that are open.

use std::collections::HashSet;

use serde_json::Value;
use storybus_core::domain::archived::Head;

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
}

pub(super) struct Items {
    pub(super) shown: Vec<Item>,
    pub(super) total: usize,
}

impl Items {
    fn of(mut items: impl Iterator<Item = Item>) -> Self {
        let shown: Vec<_> = items.by_ref().take(MOST).collect();
        Self {
            total: shown.len() + items.count(),
            shown,
        }
    }
}

pub(super) struct Present {
    pub(super) priority: Option<(String, &'static str)>,
    pub(super) reason: Option<String>,
    pub(super) summary: Option<String>,
    pub(super) assets: Items,
    pub(super) open: Items,
}

fn prefixed(noun: &str, term: &str) -> (String, &'static str) {
    (
        format!("{noun} {}", text::term(term).to_lowercase()),
        words::tone(term),
    )
}

fn asset(asset: &Value) -> Item {
    let at = |pointer| text_at(asset, pointer);
    let unless = |pointer, noun, fine| at(pointer).filter(|it| *it != fine).map(|it| prefixed(noun, it));
    let badges = [
        at("/status").map(badge),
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
    }
}

fn gate(gate: &Value, cast: &Cast<'_>) -> Option<Item> {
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
        })
}

impl Present {
    /// `events` are the newest first. `time` writes the time of one.
    pub(super) fn of<'a>(
        snapshot: &Value,
        cast: &Cast<'_>,
        events: impl Iterator<Item = (&'a Head, &'a Value)>,
        time: impl Fn(&Head) -> String,
    ) -> Self {
        // Only the newest message about a link, or of a skill's rule, counts.
        let mut seen = HashSet::new();
        let from_events = events.filter_map(|(head, payload)| {
            let (kind, at) = (head.attributes.message_type.as_str(), |pointer| {
                text_at(payload, pointer)
            });
            if kind == "skill.warning.raised" {
                return seen
                    .insert([at("/skill_id"), at("/rule_id"), at("/scope")])
                    .then(|| Item {
                        name: text::cut(at("/detail").or(at("/rule_id")).unwrap_or_default(), 300),
                        badges: at("/severity").map(badge).into_iter().collect(),
                        note: format!(
                            "Warning from {} at {}",
                            text::cut(at("/skill_id").unwrap_or("a skill"), 80),
                            time(head)
                        ),
                    });
            }
            let is_newest = kind.starts_with("link.") && seen.insert([None, at("/link_id"), None]);
            let status = at("/compliance_gate_status").filter(|status| *status != "CLEARED")?;
            (is_newest && kind != "link.withdrawn").then(|| Item {
                name: cast.asset_of(at("/asset_id").unwrap_or_default()),
                badges: vec![prefixed("Gate", status)],
                note: format!("For {}", text::cut(at("/destination_id").unwrap_or_default(), 80)),
            })
        });
        let gates = entries(snapshot, "editorial_gates")
            .iter()
            .filter_map(|it| gate(it, cast));
        let flags = entries(snapshot, "compliance").iter().filter_map(flag);
        let at = |pointer| text_at(snapshot, pointer);
        Self {
            priority: at("/priority/level").map(|level| prefixed("Priority", level)),
            reason: at("/priority/reason").map(|text| text::cut(text, 160)),
            summary: at("/story_meaning/summary")
                .or(at("/story_meaning/what"))
                .map(|text| text::cut(text, 600)),
            assets: Items::of(entries(snapshot, "assets").iter().map(asset)),
            open: Items::of(gates.chain(flags).chain(from_events)),
        }
    }
}
