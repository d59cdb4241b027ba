//! The last decision about each asset, link and telling, as `system.audit` reports it.

use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_protocol::admin::{EditorialDecision, bare_id};

use super::events::Cast;
use super::words;
use crate::text;

#[derive(Clone)]
pub(super) struct AuditDecision {
    pub(super) message_id: String,
    pub(super) badge: (String, &'static str),
    /// What it is about, unless that is the asset itself.
    pub(super) scope: Option<String>,
    pub(super) actor: String,
    pub(super) at: Option<Millis>,
    pub(super) reason: Option<String>,
    /// Whether it suppresses or withholds.
    pub(super) restricts: bool,
    /// The id of its target, then those of the link and the asset that the target belongs to.
    pub(super) lineage: Vec<String>,
}

impl AuditDecision {
    pub(super) fn of(decision: &EditorialDecision, cast: &Cast<'_>) -> Option<Self> {
        let (action, kind) = (decision.action.as_deref()?, decision.target_kind.as_deref()?);
        let target = decision.target_id.as_deref().unwrap_or_default();
        let lineage = match kind {
            "ASSET" => vec![target],
            _ => cast.lineage(target),
        };
        let scope = (kind != "ASSET").then(|| {
            let noun = text::term(kind).to_lowercase();
            match cast.destination_of(target) {
                Some(destination) => format!("for its {noun} to {destination}"),
                None => format!("for the {noun}"),
            }
        });
        Some(Self {
            message_id: decision.message_id.to_string(),
            badge: words::badge(action),
            scope,
            actor: text::cut(decision.actor.as_deref().unwrap_or("an unnamed actor"), 80),
            at: decision.recorded_at.as_deref().and_then(ceil_millis).map(Millis),
            reason: decision.reason.as_deref().map(|reason| text::cut(reason, 200)),
            restricts: matches!(action, "SUPPRESSED" | "WITHHELD"),
            lineage: lineage.into_iter().map(str::to_owned).collect(),
        })
    }

    /// The same without green, which would read as a clearance of something that is held.
    pub(super) fn beside_hold(mut self) -> Self {
        if self.badge.1 == "good" {
            self.badge.1 = "plain";
        }
        self
    }

    /// Whether it is about the asset, link or telling with this id, about a part of that, or about the
    /// link or asset that it belongs to. A decision about one link says nothing of another.
    pub(super) fn concerns(&self, id: &str, cast: &Cast<'_>) -> bool {
        let (id, target) = (bare_id(id), bare_id(&self.lineage[0]));
        self.lineage.iter().any(|own| bare_id(own) == id) || cast.lineage(id).contains(&target)
    }
}
