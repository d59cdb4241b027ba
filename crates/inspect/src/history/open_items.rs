//! Reads what is open on a story, and the decisions about it, from their messages.

use storybus_core::domain::archived::Archived;
use storybus_json::{Document, Value};
use storybus_protocol::admin::{EditorialDecision, OpenItem, OpenKind, bare_id};

use super::hold;
use super::story_index::OpenEntry;

const MAX_CHARACTERS: usize = 300;
/// The most blocked things that an item names.
const MAX_BLOCKS: usize = 200;

fn cut(text: &str) -> String {
    text.chars().take(MAX_CHARACTERS).collect()
}

fn text(object: Value<'_>, name: &str) -> Option<String> {
    object
        .get(name)?
        .as_str()
        .filter(|text| !text.trim().is_empty())
        .map(cut)
}

fn entries<'d>(object: Value<'d>, name: &str) -> impl Iterator<Item = Value<'d>> {
    object
        .get(name)
        .and_then(Value::as_array)
        .into_iter()
        .flat_map(|list| list.iter())
}

fn with_blocks<'a>(item: OpenItem, ids: impl IntoIterator<Item = &'a str>) -> OpenItem {
    let mut ids = Vec::from_iter(ids.into_iter().map(bare_id));
    ids.sort_unstable();
    ids.dedup();
    OpenItem {
        blocks_more: ids.len() > MAX_BLOCKS,
        blocks: ids.into_iter().take(MAX_BLOCKS).map(cut).collect(),
        ..item
    }
}

/// A warning or a link, still without its decision. `message` is absent if it has left the archive.
pub(super) fn open_event(entry: &OpenEntry, message: Option<&Archived>) -> OpenItem {
    let item = OpenItem {
        stands: entry.uncleared.is_some(),
        cleared: entry.is_hold && entry.uncleared.is_none(),
        message_id: message.map(|it| it.head.message_id),
        published_at: message.map(|it| it.head.published_at),
        ..OpenItem::default()
    };
    let document = message.and_then(|it| Document::parse(&it.body).ok());
    let Some(payload) = document.as_ref().and_then(|it| it.root().get("payload")) else {
        return OpenItem {
            state: entry.is_hold.then(|| "hold".to_owned()),
            ..item
        };
    };
    let item = match text(payload, "compliance_gate_status") {
        Some(status) => OpenItem {
            kind: OpenKind::Link,
            state: Some(status),
            subject: text(payload, "asset_id"),
            party: text(payload, "destination_id"),
            link_id: text(payload, "link_id"),
            ..item
        },
        None => OpenItem {
            kind: OpenKind::Warning,
            state: text(payload, "severity"),
            subject: text(payload, "detail").or_else(|| text(payload, "rule_id")),
            party: text(payload, "skill_id"),
            ..item
        },
    };
    let Some(hold) = &entry.uncleared else {
        return item;
    };
    let mut blocked = hold::blocks(payload);
    if blocked.is_empty() {
        blocked.extend(
            payload
                .get("scope")
                .or(payload.get("link_id"))
                .and_then(Value::as_str),
        );
    }
    with_blocks(item, blocked.into_iter().filter(|id| hold.still_blocks(id)))
}

/// A snapshot's gates that are not approved, and its compliance flags that are active.
pub(super) fn open_in_snapshot<'d>(
    snapshot: &Archived,
    payload: Value<'d>,
) -> impl Iterator<Item = OpenItem> {
    let item = |kind, state, subject, party| OpenItem {
        kind,
        state,
        subject,
        party,
        message_id: Some(snapshot.head.message_id),
        published_at: Some(snapshot.head.published_at),
        ..OpenItem::default()
    };
    let gates = entries(payload, "editorial_gates").filter_map(move |gate| {
        let status = text(gate, "status").filter(|status| status != "APPROVED")?;
        let blocked = entries(gate, "blocks").filter_map(|it| it.get("ref").unwrap_or(it).as_str());
        Some(with_blocks(
            item(
                OpenKind::Gate,
                Some(status),
                text(gate, "gate_type"),
                text(gate, "assigned_to"),
            ),
            blocked,
        ))
    });
    let flags = entries(payload, "compliance")
        .filter(|flag| text(*flag, "status").is_none_or(|status| status == "ACTIVE"))
        .map(move |flag| {
            let subject = text(flag, "detail").or_else(|| text(flag, "flag_id"));
            item(
                OpenKind::Flag,
                text(flag, "severity"),
                subject,
                text(flag, "raised_by"),
            )
        });
    gates.chain(flags)
}

/// A `system.audit`.
pub(super) fn decision(message: &Archived) -> Option<EditorialDecision> {
    let document = Document::parse(&message.body).ok()?;
    let payload = document.root().get("payload")?;
    let within = |object, name| text(payload.get(object)?, name);
    Some(EditorialDecision {
        message_id: message.head.message_id,
        action: text(payload, "action"),
        target_kind: within("target", "kind"),
        target_id: within("target", "id"),
        actor: within("actor", "actor_id"),
        recorded_at: text(payload, "recorded_at"),
        reason: text(payload, "reason"),
        causation_id: text(document.root(), "causation_id").and_then(|id| id.parse().ok()),
    })
}
