//! The queue and the network, behind HTTP.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::world::{Entry, EntryState, ProcessState, Simulation};
use crate::server::{Seen, TOKEN, Turn};

#[derive(Debug, Clone, Copy, PartialEq)]
enum SettlementFault {
    BusOutage,
    Late,
    LostRequest,
    LostAnswer,
    Refused,
}

pub(super) async fn answer(simulation: Arc<Simulation>, process: usize, (line, body): Seen) -> Turn {
    let (path, query) = line.split_once('?').unwrap_or((&line, ""));
    let (_, verb) = path.rsplit_once('/').unwrap();
    simulation.wait(simulation.plan.round_trip / 2.0).await;
    let state = simulation.world().processes[process].state;
    let turn = match verb {
        _ if state == ProcessState::Crashed => Turn::Lose,
        "token" => Turn::Answer(
            200,
            json!({"access_token": TOKEN, "expires_in": 1_000_000}).to_string(),
        ),
        "messages" => receive(&simulation, process, query).await,
        _ => settle(&simulation, process, verb, &serde_json::from_str(&body).unwrap()).await,
    };
    simulation.wait(simulation.plan.round_trip / 2.0).await;
    turn
}

async fn receive(simulation: &Simulation, process: usize, query: &str) -> Turn {
    let parameter = |name: &str| -> f64 {
        let value = query.split('&').find_map(|pair| pair.strip_prefix(name));
        value.unwrap().parse().unwrap()
    };
    assert_eq!(parameter("max="), 1.0, "this queue hands out no batches");
    let end = simulation.now() + parameter("wait=");
    let listed = |messages: Value| {
        let answer = json!({"messages": messages});
        Turn::Messages(answer.to_string(), simulation.plan.max_receives.into())
    };
    loop {
        let now = simulation.now();
        if simulation.world().processes[process].state != ProcessState::Running {
            return Turn::Lose;
        }
        if simulation.world().faults.contains("bus_outage") {
            return Turn::Answer(503, String::new());
        }
        if let Some(place) = take(simulation) {
            simulation.world().messages[place].receives += 1;
            simulation.world().messages[place].hidden_until = now + parameter("visibility=");
            simulation.note(&format!("p{process} receives"), &[place]);
            return listed(json!([as_delivery(&simulation.world().messages[place], place)]));
        }
        if now >= end {
            return listed(json!([]));
        }
        let next = (simulation.world().messages.iter())
            .filter(|entry| entry.state == EntryState::Queued && entry.hidden_until > now)
            .fold(end, |next, entry| next.min(entry.hidden_until));
        tokio::select! {
            biased;
            () = simulation.changed.notified() => {}
            () = simulation.wait(next - now + 0.002) => {}
        }
    }
}

/// A hidden message holds back the later ones of its story, and on one machine all of them.
fn take(simulation: &Simulation) -> Option<usize> {
    let now = simulation.now();
    let queue = simulation.world().queue();
    let mut blocked = BTreeSet::new();
    if simulation.plan.engine != "sqs" {
        let world = simulation.world();
        let hidden = queue
            .iter()
            .map(|place| &world.messages[*place])
            .filter(|entry| entry.hidden_until > now);
        blocked.extend(hidden.map(|entry| entry.story.clone()));
    }
    for place in queue {
        let mut world = simulation.world();
        let entry = &mut world.messages[place];
        if entry.hidden_until > now {
            blocked.insert(entry.story.clone());
        }
        if blocked.contains(&entry.story) {
            continue;
        }
        if entry.receives < simulation.plan.max_receives {
            return Some(place);
        }
        entry.state = EntryState::Dead;
        drop(world);
        simulation.note("no receive is left for", &[place]);
    }
    None
}

fn as_delivery(entry: &Entry, place: usize) -> Value {
    json!({
        "receipt_handle": entry.handle(),
        "receive_count": entry.receives,
        "message_type": "story.context",
        "correlation_id": entry.story,
        "topic": "t",
        "producer_id": "p1",
        "enqueued_at": "2026-09-11T10:00:00.000Z",
        "envelope": {"message_id": format!("0199a1c4-7a2e-7b31-8c55-{place:012}")},
    })
}

async fn settle(simulation: &Simulation, process: usize, verb: &str, body: &Value) -> Turn {
    let handles: Vec<String> = serde_json::from_value(body["receipt_handles"].clone()).unwrap();
    let named = Vec::from_iter(handles.iter().map(|handle| simulation.world().place_of(handle)));
    let fault = next_fault(simulation);
    if let Some(fault) = fault {
        simulation.world().processes[process].has_settlement_fault = true;
        simulation.trouble(&named);
        simulation.note(&format!("{fault:?}: p{process} {verb}"), &named);
    }
    match fault {
        Some(SettlementFault::BusOutage) => return Turn::Answer(503, String::new()),
        Some(SettlementFault::LostRequest) => return Turn::Lose,
        Some(SettlementFault::Late) => simulation.wait(simulation.plan.visibility + 2.0).await,
        _ => {}
    }
    let end = match verb {
        "ack" => EntryState::Acknowledged,
        "reject" => EntryState::Dead,
        _ => EntryState::Queued,
    };
    let mut failed = Vec::new();
    for (handle, place) in handles.iter().zip(&named) {
        let mut world = simulation.world();
        let entry = &mut world.messages[*place];
        let is_valid = *handle == entry.handle() && entry.hidden_until > simulation.now();
        let is_open = entry.state == EntryState::Queued || entry.state == end;
        if fault == Some(SettlementFault::Refused) || !is_valid || !is_open {
            failed.push(json!({"receipt_handle": handle, "rule": "receipt_handle.invalid", "message": "no"}));
        } else if let Some(delay) = body["delay_seconds"].as_f64() {
            entry.hidden_until = simulation.now() + delay;
        } else {
            entry.state = end;
        }
    }
    let delay = body
        .get("delay_seconds")
        .map(Value::to_string)
        .unwrap_or_default();
    simulation.note(
        &format!("p{process} {verb} {delay} ({} invalid)", failed.len()),
        &named,
    );
    if fault == Some(SettlementFault::LostAnswer) {
        return Turn::Lose;
    }
    Turn::Answer(200, json!({"ok": [], "failed": failed}).to_string())
}

fn next_fault(simulation: &Simulation) -> Option<SettlementFault> {
    let mut world = simulation.world();
    if world.faults.contains("bus_outage") {
        return Some(SettlementFault::BusOutage);
    }
    let mut possible = Vec::new();
    if world.faults.contains("late_settlements") {
        possible.push(SettlementFault::Late);
    }
    if world.faults.contains("lost_settlements") {
        possible.extend([SettlementFault::LostRequest, SettlementFault::LostAnswer]);
    }
    if world.faults.contains("refused_settlements") {
        possible.push(SettlementFault::Refused);
    }
    if possible.is_empty() {
        return None;
    }
    let name = format!("settlement {}", world.faulty_settlements);
    world.faulty_settlements += 1;
    possible
        .get(simulation.plan.draw(&name, 2 * possible.len()))
        .copied()
}
