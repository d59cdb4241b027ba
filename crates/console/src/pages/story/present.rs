//! What a story is now: its last snapshot, the gates and warnings that are open, and the decisions on them.

use std::collections::HashSet;

use serde_json::Value;
use storybus_core::domain::time::Millis;
use storybus_protocol::admin::{
    OpenItem, OpenItemsGap, OpenKind, StoryStatus, UNCOUNTED_DECISION_NOTE, bare_id,
};

use super::decisions::AuditDecision;
use super::events::Cast;
use super::words::{self, badge, entries, text_at};
use crate::text;

/// The most rows of a list. The snapshot's own page has all.
const MOST: usize = 50;
/// How many of the things that an item blocks are named.
const NAMED: usize = 3;
/// The badge of an asset that is blocked.
const HELD: &str = "Held";
const HOW_A_HOLD_ENDS: &str = "A hold ends when later decisions clear what it blocks. A blocked link also ends when its \
    gate changes or it is withdrawn. A flag, an older message, or a gate that a snapshot approves ends no hold.";

/// An asset, a gate or a warning.
pub(super) struct Item {
    pub(super) name: String,
    pub(super) badges: Vec<(String, &'static str)>,
    pub(super) note: String,
    pub(super) decisions: Vec<AuditDecision>,
}

pub(super) struct Items {
    pub(super) shown: Vec<Item>,
    pub(super) total: usize,
    /// Why the list may be incomplete.
    pub(super) caveat: Option<&'static str>,
    /// What would end the holds among them.
    pub(super) advice: Option<&'static str>,
}

impl Items {
    fn of(mut items: impl Iterator<Item = Item>) -> Self {
        let shown: Vec<_> = items.by_ref().take(MOST).collect();
        Self {
            total: shown.len() + items.count(),
            shown,
            caveat: None,
            advice: None,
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

/// The assets that the bus says are blocked, also those of a blocked link or telling.
fn blocked_assets<'a>(status: &'a StoryStatus, cast: &'a Cast<'a>) -> HashSet<&'a str> {
    let ids = status.open.iter().flat_map(|item| &item.blocks);
    ids.flat_map(|id| cast.lineage(id)).map(bare_id).collect()
}

fn is_story(id: &str, story_id: &str) -> bool {
    id == "story" || id == story_id || id.strip_prefix("story:") == Some(story_id)
}

fn asset(asset: &Value, decisions: &[AuditDecision], blocked: &HashSet<&str>, cast: &Cast<'_>) -> Item {
    let at = |pointer| text_at(asset, pointer);
    let id = at("/asset_id");
    let is_held = id.is_some_and(|id| blocked.contains(bare_id(id)));
    let own = decisions
        .iter()
        .filter(|it| id.is_some_and(|id| it.concerns(id, cast)))
        .cloned();
    let decisions = Vec::from_iter(own.map(|it| if is_held { it.beside_hold() } else { it }));
    // The status is the producer's word, and green would read as a clearance.
    let status = at("/status").map(|status| match badge(status) {
        (word, "good") => (word, "plain"),
        other => other,
    });
    let unless = |pointer, noun, fine| at(pointer).filter(|it| *it != fine).map(|it| prefixed(noun, it));
    let badges = [
        is_held.then(|| (HELD.to_owned(), "bad")),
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

fn open_item(item: &OpenItem, story_id: &str, cast: &Cast<'_>, time: impl Fn(Millis) -> String) -> Item {
    let (subject, state) = (item.subject.as_deref().unwrap_or_default(), item.state.as_deref());
    let party = item.party.as_deref().map(|party| text::cut(party, 80));
    let (name, note) = match item.kind {
        OpenKind::Warning => {
            let at = item.published_at.map(time).unwrap_or_default();
            (
                subject.to_owned(),
                Some(format!(
                    "Warning from {} at {at}",
                    party.as_deref().unwrap_or("a skill")
                )),
            )
        }
        OpenKind::Link => (
            cast.asset_of(subject),
            party.map(|destination| format!("For {destination}")),
        ),
        OpenKind::Gate => (text::term(subject), party.map(|who| format!("Assigned to {who}"))),
        OpenKind::Flag => (
            subject.to_owned(),
            Some(party.map_or_else(
                || "Compliance flag".to_owned(),
                |who| format!("Compliance flag from {who}"),
            )),
        ),
        OpenKind::Unknown => (
            "A warning or a link's gate".to_owned(),
            Some("Its message has left the archive".to_owned()),
        ),
    };
    let held = Vec::from_iter(
        item.blocks
            .iter()
            .take(NAMED)
            .map(|id| match is_story(id, story_id) {
                true => "the story".to_owned(),
                false => cast.asset_of(id),
            }),
    );
    let more = if item.blocks.len() > NAMED {
        " and more"
    } else {
        ""
    };
    let decision = item.decision.as_ref().and_then(|it| AuditDecision::of(it, cast));
    let verb = if item.stands && decision.is_some() {
        "Still holds"
    } else {
        "Holds"
    };
    let holds = (!held.is_empty() && item.kind != OpenKind::Link)
        .then(|| format!("{verb} {}{more}", held.join(", ")));
    let state = state.map(|state| match item.kind {
        OpenKind::Link | OpenKind::Gate => prefixed("Gate", state),
        _ => badge(state),
    });
    // The decision may have left the archive, and the hold is cleared all the same.
    let cleared = (item.cleared && decision.is_none()).then(|| badge("CLEARED"));
    let decision = decision.map(|decision| match item.stands {
        true => AuditDecision {
            scope: Some(format!("only for {}", cast.asset_of(&decision.lineage[0]))),
            ..decision.beside_hold()
        },
        false => decision,
    });
    let uncounted = item.uncounted_decision.as_ref();
    let uncounted = uncounted
        .and_then(|it| AuditDecision::of(it, cast))
        .map(|it| AuditDecision {
            badge: ("Not counted".to_owned(), "warn"),
            scope: Some(format!("The decision about {}", cast.asset_of(&it.lineage[0]))),
            ..it
        });
    let to_name = item.message_id.filter(|_| uncounted.is_some());
    let to_name = to_name.map(|id| format!("{UNCOUNTED_DECISION_NOTE} This one is {id}"));
    Item {
        name,
        badges: state
            .map(|(word, class)| (word, if item.cleared { "plain" } else { class }))
            .into_iter()
            .chain(cleared)
            .collect(),
        note: Vec::from_iter(holds.into_iter().chain(note).chain(to_name)).join(" · "),
        decisions: Vec::from_iter(decision.into_iter().chain(uncounted)),
    }
}

impl Present {
    /// `snapshot` is `null` if the bus keeps none. `time` writes a time.
    pub(super) fn of(
        story_id: &str,
        snapshot: &Value,
        cast: &Cast<'_>,
        status: &StoryStatus,
        time: impl Fn(Millis) -> String,
    ) -> Self {
        let decisions = Vec::from_iter(
            status
                .decisions
                .iter()
                .filter_map(|it| AuditDecision::of(it, cast)),
        );
        let mut open = Vec::from_iter(&status.open);
        open.sort_by_key(|item| {
            (
                !item.stands,
                !matches!(item.kind, OpenKind::Gate | OpenKind::Flag),
            )
        });
        let open = Items::of(
            open.into_iter()
                .map(|item| open_item(item, story_id, cast, &time)),
        );
        let blocked = blocked_assets(status, cast);
        let mut assets = Vec::from_iter(
            entries(snapshot, "assets")
                .iter()
                .map(|it| asset(it, &decisions, &blocked, cast)),
        );
        assets.sort_by_key(|item| {
            let is_held = item.badges.first().is_some_and(|(word, _)| word == HELD);
            !is_held && !item.decisions.iter().any(|it| it.restricts)
        });
        let assets = Items::of(assets.into_iter());
        let listed: HashSet<_> = (assets.shown.iter().flat_map(|item| &item.decisions))
            .map(|it| &it.message_id)
            .collect();
        let others = decisions.iter().filter(|it| !listed.contains(&it.message_id));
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
                advice: status
                    .open
                    .iter()
                    .any(|item| item.stands)
                    .then_some(HOW_A_HOLD_ENDS),
                caveat: no_snapshot.or(status.gap.map(OpenItemsGap::explanation)),
                ..open
            },
        }
    }
}
