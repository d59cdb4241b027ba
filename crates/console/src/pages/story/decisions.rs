//! The last decision about each asset, link and telling, as `system.audit` reports it.

use storybus_core::domain::archived::Archived;
use storybus_core::domain::envelope::read_envelope;
use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_core::ops::history::bare_id;

use super::events::Cast;
use super::words::{self, text_at};
use crate::text;

#[derive(Clone)]
pub(super) struct AuditDecision {
    pub(super) message_id: String,
    pub(super) badge: (String, &'static str),
    /// What it is about, unless that is the asset itself.
    pub(super) scope: Option<String>,
    pub(super) actor: String,
    pub(super) at: Millis,
    pub(super) reason: Option<String>,
    /// Whether it suppresses or withholds.
    pub(super) restricts: bool,
    /// The id of its target, then those of the link and the asset that the target belongs to.
    pub(super) lineage: Vec<String>,
    /// The message that it answers.
    cause: Option<String>,
}

impl AuditDecision {
    pub(super) fn from_message(message: &Archived, cast: &Cast<'_>) -> Option<Self> {
        let envelope = read_envelope(&message.body);
        let at = |pointer| text_at(&envelope["payload"], pointer);
        let (action, kind) = (at("/action")?, at("/target/kind")?);
        let target = at("/target/id").unwrap_or_default();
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
            message_id: message.head.message_id.to_string(),
            badge: words::badge(action),
            scope,
            actor: text::cut(at("/actor/actor_id").unwrap_or("an unnamed actor"), 80),
            at: at("/recorded_at")
                .and_then(ceil_millis)
                .map_or(message.head.published_at, Millis),
            reason: at("/reason").map(|reason| text::cut(reason, 200)),
            restricts: matches!(action, "SUPPRESSED" | "WITHHELD"),
            lineage: lineage.into_iter().map(str::to_owned).collect(),
            cause: text_at(&envelope, "/causation_id").map(str::to_owned),
        })
    }

    /// Whether it is about the asset, link or telling with this id, about a part of that, or about the
    /// link or asset that it belongs to. A decision about one link says nothing of another.
    pub(super) fn concerns(&self, id: &str, cast: &Cast<'_>) -> bool {
        let (id, target) = (bare_id(id), bare_id(&self.lineage[0]));
        self.lineage.iter().any(|own| bare_id(own) == id) || cast.lineage(id).contains(&target)
    }

    pub(super) fn answers(&self, message: &Archived) -> bool {
        (self.cause.as_ref()).is_some_and(|cause| cause.parse() == Ok(message.head.message_id))
    }
}
