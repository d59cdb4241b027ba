//! A bus on loopback with the rules that a relay relies on: duplicates, batches and restores.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::transports::support::{Reaction, Seen, Server, answer, answer_with};

/// Its claims are `{"tenant":"w1"}`.
const TOKEN: &str = "header.eyJ0ZW5hbnQiOiJ3MSJ9.signature";

/// The id of a story's message. With the number 0, it is the story's own.
pub(super) fn id_of(story: u32, number: u32) -> String {
    format!("0199a1c4-7a2e-7b31-8c55-{story:06}{number:06}")
}

/// What happens to the next request that has a certain message.
#[derive(Debug, Clone)]
pub(super) enum Fault {
    None,
    /// The whole request gets 429.
    Throttled,
    /// That message gets 503.
    LineFails,
    /// The bus attempts neither that message nor a later one.
    TimeIsOver,
    RequestIsLost,
    AnswerIsLost,
    /// The answer of another fault comes when this is notified.
    Late(Arc<Notify>, Box<Fault>),
}

#[derive(Default)]
pub(super) struct BusState {
    /// Each message as its story and number, in the order of publishing.
    published: Vec<(u32, u32)>,
    known: HashSet<String>,
    restore: u64,
    faults: HashMap<String, Fault>,
    request_sizes: Vec<usize>,
}

pub(super) struct ModelBus {
    pub(super) server: Server,
    state: Arc<Mutex<BusState>>,
}

fn refusal(status: u16, rule: &str) -> (u16, Value) {
    let violation = json!({"source": "policy", "rule": rule, "message": "said so"});
    (status, json!({"accepted": false, "violations": [violation]}))
}

fn whole((status, body): (u16, Value)) -> Reaction {
    let wait: &[_] = if status == 429 {
        &[("retry-after", "2")]
    } else {
        &[]
    };
    answer_with(status, wait, &body.to_string())
}

impl BusState {
    fn react(&mut self, seen: &Seen) -> Reaction {
        if seen.target.ends_with("/oauth/token") {
            let token = json!({"access_token": TOKEN, "token_type": "Bearer", "expires_in": 1_000_000});
            let offers = [("storybus-batch", "1"), ("storybus-restore-check", "1")];
            return answer_with(200, &offers, &token.to_string());
        }
        if seen.target.ends_with("/restore-check") {
            let known = serde_json::from_slice::<Value>(&seen.body).unwrap()["known_restore"].take();
            let lost = (known != self.restore).then_some(100_000);
            let newest = json!({"tenant": "w1", "restore": self.restore, "lost_seconds": lost});
            return answer(200, &newest.to_string());
        }
        if seen.method == "HEAD" {
            return answer(200, "");
        }
        if seen.header("storybus-known-restore").unwrap_or("0") != self.restore.to_string() {
            return whole(refusal(503, "bus.restored"));
        }
        let values = serde_json::Deserializer::from_slice(&seen.body).into_iter();
        let lines: Vec<Value> = values.map(Result::unwrap).collect();
        self.request_sizes.push(lines.len());
        let mut places = lines.iter().enumerate();
        let fault =
            places.find_map(|(at, line)| Some((at, self.faults.remove(line["message_id"].as_str()?)?)));
        let (at, fault) = fault.unwrap_or((0, Fault::None));
        self.publish(&lines, seen.target.ends_with(":batch"), at, fault)
    }

    fn publish(&mut self, lines: &[Value], is_batch: bool, faulty: usize, fault: Fault) -> Reaction {
        match fault {
            Fault::Late(notify, fault) => {
                return Reaction::After(notify, Box::new(self.publish(lines, is_batch, faulty, *fault)));
            }
            Fault::Throttled => return whole(refusal(429, "rate.exceeded")),
            Fault::RequestIsLost => return Reaction::Cut,
            Fault::None | Fault::LineFails | Fault::TimeIsOver | Fault::AnswerIsLost => {}
        }
        let (mut results, mut failed) = (Vec::new(), HashSet::new());
        for (at, line) in lines.iter().enumerate() {
            let id = line["message_id"].as_str().unwrap();
            let name: (u32, u32) = (id[24..30].parse().unwrap(), id[30..].parse().unwrap());
            let is_late = matches!(fault, Fault::TimeIsOver) && at >= faulty.max(1);
            let result = if failed.contains(&name.0) || is_late {
                refusal(503, "batch.not_attempted")
            } else if at == faulty && matches!(fault, Fault::LineFails) {
                refusal(503, "bus.unavailable")
            } else if line["is_valid"] == false {
                refusal(400, "envelope.required")
            } else {
                self.published
                    .extend(self.known.insert(id.to_owned()).then_some(name));
                (
                    202,
                    json!({"accepted": true, "message_id": id, "message_type": "x.y", "family": "x"}),
                )
            };
            failed.extend((result.0 != 202).then_some(name.0));
            results.push(result);
        }
        if matches!(fault, Fault::AnswerIsLost) {
            return Reaction::Cut;
        }
        if !is_batch {
            return whole(results.remove(0));
        }
        let results = results
            .iter()
            .map(|(status, body)| json!({"status": status, "body": body}));
        answer(200, &json!({"results": Vec::from_iter(results)}).to_string())
    }
}

impl ModelBus {
    pub(super) async fn start() -> Self {
        let state = Arc::new(Mutex::new(BusState::default()));
        let shared = Arc::clone(&state);
        let server = Server::start(move |seen| shared.lock().unwrap().react(seen)).await;
        Self { server, state }
    }

    fn state(&self) -> MutexGuard<'_, BusState> {
        self.state.lock().unwrap()
    }

    pub(super) fn fail_at(&self, message_id: String, fault: Fault) {
        self.state().faults.insert(message_id, fault);
    }

    /// Whether the fault of this message has yet to happen.
    pub(super) fn will_fail_at(&self, message_id: &str) -> bool {
        self.state().faults.contains_key(message_id)
    }

    /// Goes back to a backup that has so many messages.
    pub(super) fn restore(&self, kept: usize) {
        let state = &mut *self.state();
        state.restore += 1;
        for (story, number) in state.published.split_off(kept) {
            state.known.remove(&id_of(story, number));
        }
    }

    pub(super) fn restores(&self) -> u64 {
        self.state().restore
    }

    pub(super) fn all_published(&self) -> Vec<(u32, u32)> {
        self.state().published.clone()
    }

    /// The numbers of a story's messages.
    pub(super) fn published(&self, story: u32) -> Vec<u32> {
        let all = self.all_published().into_iter();
        all.filter(|it| it.0 == story).map(|it| it.1).collect()
    }

    /// How many messages each request to publish has had.
    pub(super) fn request_sizes(&self) -> Vec<usize> {
        self.state().request_sizes.clone()
    }
}
