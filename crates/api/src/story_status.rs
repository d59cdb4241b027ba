//! What holds for a story now, in the form of [`storybus_protocol::admin::StoryStatus`].

use http::StatusCode;
use serde_json::{Value, json as value};
use storybus_core::Bus;
use storybus_core::domain::archived::Archived;
use storybus_core::domain::envelope::read_payload;
use storybus_core::domain::refusal::RefusalKind;
use storybus_core::ops::history::{ActivityQuery, HeldSnapshot, OpenEvent, SnapshotStatus};
use storybus_core::ops::rights::Action;

use crate::answer::{Answer, json};
use crate::extract::{Call, Outcome, Query, authorized};
use crate::history::activity;

const MAX_REFUSALS: usize = 5;
const MAX_CHARACTERS: usize = 300;

fn payload(message: Option<&Archived>) -> Value {
    message.map_or(Value::Null, |message| read_payload(&message.body))
}

fn text(value: &Value) -> Option<String> {
    Some(value.as_str()?.chars().take(MAX_CHARACTERS).collect())
}

fn open_event(event: &OpenEvent) -> Value {
    let payload = payload(event.message.as_ref());
    let (kind, state, subject) = match payload.get("compliance_gate_status") {
        _ if event.message.is_none() => ("unknown", event.is_hold.then(|| "hold".to_owned()), None),
        Some(status) => ("link", text(status), text(&payload["asset_id"])),
        None => ("warning", text(&payload["severity"]), text(&payload["detail"])),
    };
    value!({
        "kind": kind,
        "state": state,
        "subject": subject,
        "cleared": event.is_cleared,
        "message_id": event.message.as_ref().map(|message| message.head.message_id),
    })
}

/// The gates that are not approved, and the compliance flags that are active.
fn open_in_snapshot(snapshot: &Archived, payload: &Value) -> Vec<Value> {
    let entries = |list: &str| payload[list].as_array().into_iter().flatten();
    let item = |kind: &str, state: &Value, subject: &Value| {
        value!({
            "kind": kind,
            "state": text(state),
            "subject": text(subject),
            "cleared": false,
            "message_id": snapshot.head.message_id,
        })
    };
    let gates = entries("editorial_gates")
        .filter(|gate| gate["status"].as_str().is_some_and(|status| status != "APPROVED"))
        .map(|gate| item("gate", &gate["status"], &gate["gate_type"]));
    let flags = entries("compliance")
        .filter(|flag| flag["status"].as_str().is_none_or(|status| status == "ACTIVE"))
        .map(|flag| {
            item(
                "flag",
                &flag["severity"],
                flag.get("detail").unwrap_or(&flag["flag_id"]),
            )
        });
    gates.chain(flags).collect()
}

fn decision(message: &Archived) -> Value {
    let payload = payload(Some(message));
    value!({
        "message_id": message.head.message_id,
        "action": text(&payload["action"]),
        "target_kind": text(&payload["target"]["kind"]),
        "target_id": text(&payload["target"]["id"]),
        "actor": text(&payload["actor"]["actor_id"]),
        "recorded_at": text(&payload["recorded_at"]),
        "reason": text(&payload["reason"]),
    })
}

fn holder(held: &HeldSnapshot) -> Value {
    let state = match held.status {
        SnapshotStatus::Missing => "no_snapshot",
        SnapshotStatus::Behind => "behind",
        SnapshotStatus::TellByHand => "tell_by_hand",
        SnapshotStatus::Unknown => "not_known",
        SnapshotStatus::Queued => "put_in_the_queue",
        SnapshotStatus::Current => "current",
        SnapshotStatus::NotSubscribed => "filtered_out",
    };
    value!({
        "client_id": held.consumer,
        "name": held.name,
        "state": state,
        "sequence_number": held.sequence_number,
        "reason": held.reason(),
    })
}

/// `GET …/story-status?story_id=`.
pub(crate) async fn get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let story_id = query.required("story_id");
    query.finish()?;
    let mut status = principal.story_status(tenant, &story_id).await?;
    if !status.is_erased {
        // It refuses an unknown story.
        principal.story_timeline(tenant, &story_id, None, 1).await?;
    }
    let mut snapshot = None;
    if principal.may(Action::ReadStory, tenant) {
        snapshot = match principal.snapshot(tenant, &story_id).await {
            Err(refusal) if refusal.kind == RefusalKind::NotFound => None,
            found => Some(found?),
        };
    }
    let last = payload(snapshot.as_ref());
    let mut open: Vec<_> = status.open.iter().map(open_event).collect();
    open.extend(snapshot.iter().flat_map(|it| open_in_snapshot(it, &last)));
    let refused = ActivityQuery {
        id: Some(&story_id),
        accepted: Some(false),
        limit: MAX_REFUSALS,
        ..ActivityQuery::default()
    };
    let refusals = principal.activity_list(tenant, &refused).await?.entries;
    status
        .consumers
        .sort_by_cached_key(|held| (held.status, held.name.to_lowercase()));
    let answer = value!({
        "headline": last["headline"].as_str(),
        "refused_snapshot": status.refused,
        "interrupted_snapshot": status.interrupted.as_ref().map(|head| head.message_id),
        "interrupted_producer_id": status.interrupted.and_then(|head| head.producer),
        "refusals": Vec::from_iter(refusals.into_iter().map(activity)),
        "open": open,
        "decisions": Vec::from_iter(status.decisions.iter().map(decision)),
        "complete": status.gap.is_none() && status.more_open + status.more_decisions == 0,
        "consumers": Vec::from_iter(status.consumers.iter().map(holder)),
    });
    json(StatusCode::OK, &answer)
}
