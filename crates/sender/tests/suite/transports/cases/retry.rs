//! The retry rule, as a relay follows it for one round.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use storybus_protocol::rule;
use storybus_sender::answer::{Answer, Outcome, Retry};
use storybus_sender::envelope;
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;
use storybus_sender::relay::Limits;
use storybus_sender::relay::{Attempted, Observer, Policy, Relay, StepTaken};
use tokio::sync::Notify;

use super::{files, id, object, text, told};
use crate::support::clock::SkippingClock;
use crate::transports::support::{ENVELOPE, ID, Ones, Reaction, Server, bus, transport_by};

fn reaction(response: &Value) -> Reaction {
    match response {
        Value::String(none) if none == "network_error" => Reaction::Cut,
        Value::String(none) if none == "timeout" => Reaction::Hang,
        Value::Object(response) => {
            let known = ["status", "headers", "body"];
            assert!(
                response.keys().all(|key| known.contains(&key.as_str())),
                "{response:?}"
            );
            let headers = response.get("headers").map(object).into_iter().flatten();
            let body = response.get("body").map_or_else(String::new, Value::to_string);
            Reaction::Answer {
                status: u16::try_from(response["status"].as_u64().unwrap()).unwrap(),
                headers: headers
                    .map(|(name, value)| (name.clone(), text(value).to_owned()))
                    .collect(),
                body: body.replace("{message_id}", ID).into_bytes(),
            }
        }
        other => panic!("{other}"),
    }
}

fn millis(value: &Value) -> Duration {
    Duration::from_millis(value.as_u64().unwrap())
}

/// Watches one message of a relay, whose time it moves on to the message's next attempt.
struct Watch {
    outbox: Outbox,
    clock: Arc<SkippingClock>,
    /// The number of attempts that the server answers.
    answers: usize,
    answered: Notify,
    attempts: Mutex<Vec<Made>>,
    /// The pause that the relay makes now.
    pause: Mutex<Option<Duration>>,
}

struct Made {
    answer: Answer,
    /// How long the relay waits for the next attempt; `None`: it makes no other.
    pause: Option<Duration>,
}

impl Observer for Watch {
    fn attempted(&self, attempt: &Attempted<'_>) {
        let mut attempts = self.attempts.lock().unwrap();
        attempts.push(Made {
            answer: attempt.answer.clone(),
            pause: attempt.delay,
        });
        *self.pause.lock().unwrap() = attempt.delay;
        if attempts.len() == self.answers {
            self.answered.notify_one();
        }
    }

    /// The partner asks to wait with all messages.
    fn paused(&self, _target: &str, pause: Duration) {
        let mut attempts = self.attempts.lock().unwrap();
        let made = attempts.last_mut().unwrap();
        made.pause = made.pause.map(|own| own.max(pause));
        *self.pause.lock().unwrap() = made.pause;
    }

    fn stepped(&self, step: &StepTaken) {
        let is_over = self.attempts.lock().unwrap().len() == self.answers;
        if step.under_way > 0 || is_over {
            return;
        }
        if let Some(pause) = self.pause.lock().unwrap().take() {
            self.clock.skip(pause);
            self.outbox.advance(pause);
            self.outbox.wake();
        }
    }
}

/// Sends the case's message with a relay, until it ends or the server has no more answers.
async fn relayed(server: &Server, limits: Limits, answers: usize) -> Vec<Made> {
    let folder = tempfile::tempdir().unwrap();
    let outbox = Outbox::open(folder.path().join("outbox.db").to_str().unwrap()).unwrap();
    outbox.migrate().await.unwrap();
    let target = Target::new("bus").unwrap();
    let message = envelope::for_bus(target.clone(), ENVELOPE.into()).unwrap();
    let id = outbox.enqueue(&message).await.unwrap().id();
    let clock = Arc::new(SkippingClock::default());
    let watch = Arc::new(Watch {
        outbox: outbox.clone(),
        clock: clock.clone(),
        answers,
        answered: Notify::new(),
        attempts: Mutex::default(),
        pause: Mutex::default(),
    });
    let relay = Relay::new(outbox.clone(), clock, Arc::new(Ones))
        .transport(target, Arc::new(transport_by(server, server.clock())))
        .policy(Policy::one_round())
        .limits(limits)
        .observer(watch.clone());
    relay.send(&[id], watch.answered.notified()).await.unwrap();
    outbox.close().await;
    std::mem::take(&mut *watch.attempts.lock().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries() {
    for file in files("retry") {
        let policy = object(&file.top["policy"]);
        let limits = Limits {
            max_attempts: u32::try_from(policy["max_attempts"].as_u64().unwrap()).unwrap(),
            base_delay: millis(&policy["base_delay_ms"]),
            max_delay: millis(&policy["max_delay_ms"]),
            timeout: Duration::from_secs(30),
        };
        assert_eq!((policy.len(), &file.top["random"]), (3, &json!(1)));
        let mut ran = 0;
        for case in file.cases() {
            let responses = case["responses"].as_array().unwrap();
            let server = bus(responses.iter().map(reaction).collect()).await;
            let attempts = relayed(&server, limits, responses.len()).await;
            let (last, earlier) = attempts.split_last().unwrap();
            let answer = &last.answer;

            // One call gives up a throttled message, and leaves contention to its caller. An outbox can wait for both.
            let waits = answer.status == Some(429) || answer.rule.as_deref() == Some(rule::COMMIT_CONTENTION);
            assert_eq!(last.pause.is_some(), waits, "{}", id(case));

            let messages: Vec<_> = server
                .seen()
                .into_iter()
                .filter(|s| s.target.ends_with("/messages"))
                .collect();
            for (name, expected) in object(&case["expect"]) {
                let found = match name.as_str() {
                    "outcome" => json!(match (answer.outcome, answer.retry) {
                        (Outcome::Accepted, _) => "accepted",
                        (Outcome::Duplicate, _) => "duplicate",
                        (_, Retry::Backoff) => "unavailable",
                        (_, Retry::No | Retry::NewToken) => "refused",
                    }),
                    "attempts" => {
                        assert_eq!(messages.len(), attempts.len());
                        json!(attempts.len())
                    }
                    "delays_ms" => {
                        let pauses = earlier.iter().filter_map(|made| made.pause);
                        // A new token needs none.
                        let pauses = pauses.filter(|pause| !pause.is_zero());
                        json!(pauses.map(|pause| pause.as_millis()).collect::<Vec<_>>())
                    }
                    "same_body" => json!(messages.iter().all(|message| message.body == ENVELOPE.as_bytes())),
                    "token_fetches" => json!(server.count("/oauth/token")),
                    "rule" | "last_rule" => json!(answer.rule),
                    other => panic!("{}: {other} is not known", id(case)),
                };
                assert_eq!(&found, expected, "{}: {name}", id(case));
            }
            ran += 1;
        }
        told(&file, ran);
    }
}
