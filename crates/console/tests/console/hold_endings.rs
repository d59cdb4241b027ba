//! Draws holds and the messages that may end them, with any age and in any order of arrival. The bus must keep
//! exactly the holds that the manual's rules keep.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::SeededRandom;
use storybus_testkit::simulation::by_length;

use crate::holds::{LINK, gate, warning};
use crate::world::World;

/// The ages of messages in minutes. Only the first two are within the tolerance for clocks.
const AGES: [u64; 4] = [0, 2, 60, 1440];
const CLIPS: [&str; 2] = ["witness", "jury"];

struct Hold {
    /// `None` for the block of the link.
    rule: Option<&'static str>,
    is_on_link: bool,
    blocks: Vec<&'static str>,
    /// The clips that no decision has cleared.
    left: Vec<&'static str>,
    ids: Vec<Value>,
    age: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Clearance(&'static str),
    Gate,
    Inform(&'static str, bool),
}

impl Hold {
    fn is_about(&self, ending: Ending, is_named: bool) -> bool {
        match ending {
            Ending::Clearance(LINK) => self.is_on_link,
            Ending::Clearance(clip) => is_named || self.left.contains(&clip),
            Ending::Gate => self.rule.is_none(),
            Ending::Inform(rule, is_on_link) => {
                (self.rule, self.is_on_link) == (Some(rule), is_on_link)
                    && (is_on_link || self.blocks.is_empty())
            }
        }
    }
}

/// The rules of `docs/messages.md`.
#[derive(Default)]
struct Model {
    holds: Vec<Hold>,
    /// Also those of holds that have ended.
    hold_ids: Vec<Value>,
    /// The target and the age of each decision.
    decisions: Vec<(&'static str, u64)>,
}

impl Model {
    fn raise(&mut self, mut hold: Hold) {
        self.hold_ids.extend(hold.ids.clone());
        let identity = |it: &Hold| (it.rule, it.is_on_link, it.blocks.clone());
        let own = identity(&hold);
        for copy in self.holds.extract_if(.., |it| identity(it) == own) {
            hold.age = hold.age.min(copy.age);
            hold.ids.splice(..0, copy.ids);
        }
        self.holds.push(hold);
    }

    fn end(&mut self, ending: Ending, age: u64, cause: &Value) {
        let names_a_hold = self.hold_ids.contains(cause);
        let about = self.holds.iter().filter(|hold| hold.is_about(ending, false));
        let rules = BTreeSet::from_iter(about.filter_map(|hold| hold.rule)).len();
        let mut is_last = true;
        if let Ending::Clearance(target) = ending {
            is_last = self.decisions.iter().all(|it| it.0 != target || it.1 >= age);
            self.decisions.push((target, age));
        }
        self.holds.retain_mut(|hold| {
            let counts = match names_a_hold {
                true => hold.ids.contains(cause),
                false => is_last && age <= hold.age + 5 && (rules < 2 || hold.rule.is_none()),
            };
            match ending {
                _ if !counts || !hold.is_about(ending, names_a_hold) => true,
                Ending::Clearance(clip) if hold.blocks.contains(&clip) => {
                    hold.left.retain(|it| *it != clip);
                    !hold.left.is_empty()
                }
                _ => false,
            }
        });
    }
}

/// Returns how many steps have ended a hold.
fn check(seed: u64) -> usize {
    let (world, random) = (World::new(), SeededRandom::new(seed));
    let pick = |count: usize| (random.next_u64() % count as u64) as usize;
    let room = world.room("desk");
    let snapshot = world.publish(&room, world.snapshot(&room, "Trial"))["message_id"].take();
    let (mut model, mut ended) = (Model::default(), 0);
    for step in 0..40 {
        let (age, rule, is_on_link) = (AGES[pick(4)], ["court", "music"][pick(2)], pick(3) == 0);
        let time = world.clock.now().minus(Duration::from_mins(age)).to_rfc3339();
        let scope = [String::from("story:desk"), format!("link:{LINK}")][usize::from(is_on_link)].clone();
        let cause = match pick(3) {
            0 if !model.hold_ids.is_empty() => model.hold_ids[pick(model.hold_ids.len())].clone(),
            _ => snapshot.clone(),
        };
        let publish = |payload: Value| {
            let mut event = world.snapshot(&room, "");
            (event["message_type"], event["payload"]) = (payload["message_type"].clone(), payload);
            (event["timestamp"], event["causation_id"]) = (json!(time), cause.clone());
            let mut answer = world.publish(&room, event);
            assert_eq!(answer["accepted"], true, "{answer}");
            answer["message_id"].take()
        };
        let hold = |rule, is_on_link, blocks: Vec<_>, id| Hold {
            rule,
            is_on_link,
            left: blocks.clone(),
            blocks,
            ids: vec![id],
            age,
        };
        let before = model.holds.len();
        match pick(10) {
            0..=2 => {
                let blocks = Vec::from_iter(CLIPS.into_iter().filter(|_| pick(2) == 0));
                let id = publish(warning(rule, "hold", &scope, &blocks));
                model.raise(hold(Some(rule), is_on_link, blocks, id));
            }
            3 => model.raise(hold(None, true, Vec::new(), publish(gate("BLOCKED")))),
            4 => drop(publish(warning(rule, "flag", &scope, &CLIPS))),
            5 => {
                publish(warning(rule, "inform", &scope, &CLIPS));
                model.end(Ending::Inform(rule, is_on_link), age, &cause);
            }
            6 => {
                publish(gate(["CLEARED", "PENDING"][pick(2)]));
                model.end(Ending::Gate, age, &cause);
            }
            _ => {
                let (kind, target) = [("ASSET", CLIPS[0]), ("ASSET", CLIPS[1]), ("LINK", LINK)][pick(3)];
                let id = format!(
                    "{}{target}",
                    if kind == "ASSET" && pick(2) == 0 {
                        "asset:"
                    } else {
                        ""
                    }
                );
                publish(json!({
                    "message_type": "system.audit", "audit_id": LINK, "action": "CLEARED",
                    "target": {"kind": kind, "id": id}, "actor": {"actor_id": "Lena", "actor_type": "user"},
                    "recorded_at": time,
                }));
                model.end(Ending::Clearance(target), age, &cause);
            }
        }
        ended += usize::from(model.holds.len() < before);
        let path = format!("tenants/{}/story-status?story_id=desk", room.id);
        let status = world.manage("GET", &path, json!({}));
        let open = status["open"].as_array().unwrap().iter();
        let kept = Vec::from_iter(open.filter(|it| it["stands"] == true).map(|it| &it["message_id"]));
        let expected = Vec::from_iter(model.holds.iter().rev().filter_map(|hold| hold.ids.last()));
        assert_eq!(kept, expected, "seed {seed}, step {step}");
    }
    ended
}

#[test]
fn a_hold_ends_only_by_a_message_that_is_about_it_and_is_not_older() {
    let seeds = by_length(12, 100, 1000);
    let ended: usize = (0..seeds).map(check).sum();
    assert!(ended as u64 > seeds, "only {ended} steps have ended a hold");
}
