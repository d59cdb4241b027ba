//! In each state of a consumer, a webhook and a story, the API, the command line and the console give the same
//! cause and the same next step.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use storybus_client::protocol::finding::{Finding, NextStep};

use super::newsroom::Newsroom;
use super::{done, json, run};

/// Lets the consumer work every 20 seconds, while a new story arrives each time.
fn rounds(room: &Newsroom, work: impl Fn()) {
    for story in 100..109 {
        room.snapshots([story], "PLANNED");
        work();
        room.wait(20);
    }
}

/// The consumer settles ten of 100 messages every 20 seconds.
fn backlog(room: &Newsroom, verb: fn(&str) -> Option<&'static str>) {
    room.snapshots(1..=100, "PLANNED");
    for round in 0..8 {
        if round % 3 == 0 {
            room.sample();
        }
        room.work(10, verb);
        room.wait(20);
    }
}

fn pushes(room: &Newsroom, answer: fn(&str) -> (u16, Option<u64>)) {
    room.change(&json!({"push_url": "https://cms.example/hook"}));
    room.snapshots([1], "PLANNED");
    rounds(room, || room.push(answer));
}

type Prepare = fn(&Newsroom);

/// Each state with the code of its cause, and the command and the button of its step. A step may have neither.
const STATES: [(&str, &str, &str, Prepare); 16] = [
    ("disabled", "--enable", "enable?", |room| {
        room.change(&json!({"disabled": true}))
    }),
    ("paused", "--unpause", "resume?", |room| {
        room.change(&json!({"paused": true}))
    }),
    ("not_reading", "", "", |room| rounds(room, || ())),
    ("bus_held", "restores show", "", |room| {
        rounds(room, || ());
        room.hold_after_restore();
    }),
    ("behind", "", "", |room| {
        room.snapshots(1..=20, "PLANNED");
        rounds(room, || room.work(1, |_| Some("ack")));
    }),
    ("catching_up", "", "", |room| backlog(room, |_| Some("ack"))),
    // A few bad messages do not make a catch-up a fault.
    ("catching_up", "", "", |room| {
        backlog(room, |story| {
            Some(if story.ends_with("7") { "reject" } else { "ack" })
        })
    }),
    ("nothing_succeeds", "dead-letters list", "dead-letters?", |room| {
        backlog(room, |_| Some("reject"))
    }),
    ("dead_letters", "dead-letters list", "dead-letters?", |room| {
        room.snapshots([1], "PLANNED");
        room.work(1, |_| Some("reject"));
    }),
    (
        "message_fails among_successes",
        "message show",
        "message?",
        |room| {
            room.snapshots([1], "PLANNED");
            rounds(room, || {
                room.work(10, |story| Some(if story == "s1" { "nack" } else { "ack" }))
            });
        },
    ),
    ("nothing_succeeds nothing_succeeds", "", "", |room| {
        rounds(room, || room.work(10, |_| Some("nack")))
    }),
    ("endpoint_gone", "--unpause", "resume?", |room| {
        pushes(room, |_| (410, None))
    }),
    ("endpoint_down", "push attempts", "push-attempts?", |room| {
        pushes(room, |_| (500, None))
    }),
    (
        "endpoint_fails among_successes",
        "push attempts",
        "push-attempts?",
        |room| {
            pushes(room, |story| (if story == "s1" { 500 } else { 204 }, None));
        },
    ),
    (
        "endpoint_asked_to_wait",
        "push attempts",
        "push-attempts?",
        |room| pushes(room, |_| (429, Some(600))),
    ),
    // The endpoint takes other stories, and one waits for its own Retry-After.
    (
        "endpoint_asked_to_wait",
        "push attempts",
        "push-attempts?",
        |room| {
            pushes(room, |story| {
                if story == "s1" {
                    (500, Some(600))
                } else {
                    (204, None)
                }
            });
        },
    ),
];

fn section<'a>(html: &'a str, id: &str) -> &'a str {
    let (_, rest) = html.split_once(&format!("id=\"{id}\"")).expect(id);
    rest.split("</section>").next().unwrap()
}

#[test]
fn every_view_gives_the_cause_and_the_step_of_the_bus() {
    for (state, command, button, begin) in STATES {
        let room = Newsroom::new();
        begin(&room);
        let own = room.manage(
            "GET",
            &format!("consumers/{}/health", room.consumer_id()),
            &json!({}),
        );
        let answered = &own["findings"][0];
        assert!(room.findings().as_array().unwrap().contains(answered), "{state}");
        let cause = [
            &answered["cause"]["code"],
            &answered["cause"]["failing"]["pattern"],
        ];
        assert_eq!(
            Vec::from_iter(cause.into_iter().filter_map(Value::as_str)).join(" "),
            state,
            "{own}"
        );
        let finding: Finding = serde_json::from_value(answered.clone()).unwrap();
        let advice = finding
            .next
            .first()
            .and_then(|step| step.advice())
            .unwrap_or_default();

        let (status, queue) = (
            done(&room.home, &["status"]),
            done(&room.home, &["queue", "rundown"]),
        );
        for printed in [&status, &queue] {
            assert!(
                printed.contains(&finding.summary) && printed.contains(command),
                "{state}: {printed}"
            );
        }
        assert!(!command.is_empty() || queue.contains(advice), "{state}: {queue}");
        let hints = json(&room.home, &["status"])["consumers"][0]["hints"].take();
        let codes = Vec::from_iter(hints.as_array().unwrap().iter().map(|hint| hint["code"].clone()));
        assert_eq!(json!(codes), own["problems"], "{state}");

        let page = room.page(&format!("consumer?id={}", room.consumer_id()));
        let overview = room.page("overview");
        let (_, row) = overview.split_once("<ul class=\"consumers\">").unwrap();
        for html in [section(&page, "findings"), row.split("</li>").next().unwrap()] {
            let html = html.replace("&#39;", "'");
            assert!(
                html.contains(finding.cause.label()) && html.contains(advice),
                "{state}: {html}"
            );
            assert!(
                html.contains(&format!("href=\"{button}")) || button.is_empty(),
                "{state}: {html}"
            );
        }
        let is_blamed = finding
            .next
            .iter()
            .any(|step| matches!(step, NextStep::GiveUp { .. }));
        assert_eq!(
            queue.contains("message dead-letter"),
            is_blamed,
            "{state}: {queue}"
        );
        assert_eq!(
            section(&page, "findings").contains("dead-letter?"),
            is_blamed,
            "{state}"
        );
        assert_eq!(
            overview.contains("Open the message"),
            button == "message?",
            "{state}"
        );
        let needs_attention = own["findings"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| !matches!(it["severity"].as_str(), Some("notice" | "intended")));
        assert_eq!(
            overview.contains("1 consumer needs attention"),
            needs_attention,
            "{state}"
        );
    }
}

/// The last acknowledgment that the bus has recorded is older than the bad message.
#[test]
fn successes_within_one_minute_show_that_a_message_is_at_fault() {
    let room = Newsroom::new();
    room.snapshots([2], "PLANNED");
    room.work(1, |_| Some("ack"));
    room.wait(1);
    room.snapshots([1], "PLANNED");
    for story in 3..7 {
        room.snapshots([story], "PLANNED");
        room.work(10, |story| Some(if story == "s1" { "nack" } else { "ack" }));
        room.wait(16);
    }
    room.wait(60);
    room.work(1, |_| Some("nack"));
    assert_eq!(
        room.findings()[0]["cause"]["failing"]["pattern"],
        "among_successes"
    );
}

fn hold(room: &Newsroom, blocks: &[&str]) -> Value {
    let payload = json!({
        "warning_id": "0199a1c4-7a2e-7b31-9c55-00000000000b", "skill_id": "court", "skill_version": "1.0.0",
        "story_id": "s1", "scope": "story", "severity": "hold", "rule_id": "court", "non_overridable": true,
        "affected_fields": [], "detail": "Injunction", "blocks": blocks, "skill_warning_ref": "court",
    });
    room.publish(1, "skill.warning.raised", payload, None)["message_id"].take()
}

fn clear(room: &Newsroom, asset: &str, recorded_at: &str, cause: Option<&Value>) {
    let payload = json!({
        "audit_id": "0199a1c4-7a2e-7b31-9c55-00000000000c", "action": "CLEARED", "target": {"kind": "ASSET", "id": asset},
        "actor": {"actor_id": "Lena", "actor_type": "user"}, "recorded_at": recorded_at,
    });
    assert_eq!(room.publish(1, "system.audit", payload, cause)["accepted"], true);
}

const LONG_AGO: &str = "2020-01-01T00:00:00Z";

/// Each state of a story with what its hold still blocks, and whether a decision has counted for it.
const HOLDS: [(&[&str], bool, Prepare); 6] = [
    (&["clip"], false, |room| drop(hold(room, &["commit:clip"]))),
    (&[], true, |room| {
        hold(room, &["commit:clip"]);
        clear(room, "clip", &room.now(), None);
    }),
    (&["clip"], false, |room| {
        let first = hold(room, &["commit:clip"]);
        clear(room, "clip", &room.now(), Some(&first));
        hold(room, &["commit:clip"]);
    }),
    (&["clip"], false, |room| {
        hold(room, &["commit:clip"]);
        clear(room, "asset:clip", LONG_AGO, None);
    }),
    (&[], true, |room| {
        clear(room, "clip", LONG_AGO, Some(&hold(room, &["commit:clip"])))
    }),
    (&["photo"], true, |room| {
        hold(room, &["commit:clip", "commit:photo"]);
        clear(room, "clip", &room.now(), None);
    }),
];

#[test]
fn every_view_says_whether_a_hold_stands_and_what_it_blocks() {
    for (index, (blocks, has_counted, begin)) in HOLDS.into_iter().enumerate() {
        let room = Newsroom::new();
        room.snapshots([1], "PLANNED");
        begin(&room);
        let stands = !blocks.is_empty();
        let item = room.manage("GET", "story-status?story_id=s1", &json!({}))["open"][0].take();
        assert_eq!(
            (&item["stands"], &item["cleared"]),
            (&json!(stands), &json!(!stands)),
            "{index}"
        );
        assert_eq!(
            item["blocks"].as_array().cloned().unwrap_or_default(),
            blocks,
            "{index}"
        );
        assert_eq!(item["decision"].is_object(), has_counted, "{index}");

        let shown = done(&room.home, &["stories", "show", "s1"]);
        let line = shown.lines().find(|line| line.contains("Injunction")).unwrap();
        assert_eq!(line.contains("(cleared)"), !stands, "{index}: {line}");
        assert!(blocks.iter().all(|id| line.contains(id)), "{index}: {line}");
        let is_overruled = stands && !has_counted && shown.contains("Lena");
        assert_eq!(
            shown.contains("CLEARED (still held)"),
            is_overruled,
            "{index}: {shown}"
        );
        let listed = json(&room.home, &["stories", "list", "--mark", "hold"]);
        assert_eq!(listed["stories"] != json!([]), stands, "{index}");

        let page = room.page("story?id=s1");
        let entry = page
            .split("<li>")
            .find(|entry| entry.contains("Injunction"))
            .unwrap();
        let entry = entry.split("</li>").next().unwrap();
        assert_eq!(entry.contains("badge bad\">Hold"), stands, "{index}: {entry}");
        assert_eq!(entry.contains("badge good"), !stands, "{index}: {entry}");
        assert_eq!(entry.contains("Lena"), has_counted, "{index}: {entry}");
        assert!(
            blocks.iter().all(|id| entry.contains(&format!("olds {id}"))),
            "{index}: {entry}"
        );
        assert_eq!(
            room.page("stories").contains("badge bad\">Hold"),
            stands,
            "{index}"
        );
    }
}

#[test]
fn every_view_names_a_refused_kill() {
    let room = Newsroom::new();
    room.snapshots([1], "PLANNED");
    room.publish(
        1,
        "story.context",
        json!({"story_id": "s1", "story_type": "KILLED"}),
        None,
    );
    let finding: Finding = serde_json::from_value(room.findings()[0].take()).unwrap();
    assert_eq!(
        (finding.cause.label(), &finding.next[..]),
        ("Kill refused", &[NextStep::ShowStory][..])
    );
    let status = done(&room.home, &["status"]);
    assert!(
        status.contains(&format!("{}: storybus stories show s1", finding.summary)),
        "{status}"
    );
    assert!(
        room.page("overview")
            .contains("1 story is still live after a refused kill")
    );
    assert!(room.page("stories").contains("badge bad\">Kill refused"));
    assert!(
        room.page("story?id=s1")
            .contains("The kill of this story was refused")
    );
}

#[test]
fn each_loss_names_its_kills_and_no_other_message() {
    for (story_type, is_kill) in [("KILLED", true), ("PLANNED", false)] {
        let room = Newsroom::new();
        room.snapshots([1], story_type);
        let id = room.consumer_id();
        let message = "0199a1c4-7a2e-7b31-8c55-000000000001";
        let names_kill =
            |text: &str| assert_eq!(text.contains("kills or spikes a story: s1"), is_kill, "{text}");
        // Without a terminal, the command ends at its question.
        names_kill(&run(&room.home, &["queue", "purge", "rundown"]).2);
        names_kill(&room.page(&format!("purge?id={id}")));
        room.work(1, |_| None);
        let form = room.page(&format!("dead-letter?id={id}&m={message}"));
        assert!(form.contains("“Trial” (s1)"), "{form}");
        let given_up = run(&room.home, &["message", "dead-letter", "rundown", message]).2;
        for text in [form, given_up] {
            assert_eq!(text.contains("This message kills its story"), is_kill, "{text}");
        }
        names_kill(&run(&room.home, &["dead-letters", "delete", "rundown", "--all"]).2);
        names_kill(&room.page(&format!("dead-letters-delete?id={id}&m={message}")));
    }
}

#[test]
fn status_asks_as_seldom_for_many_consumers_as_for_one() {
    let room = Newsroom::new();
    let requests_for = |consumers: usize| {
        room.requests.store(0, Ordering::Relaxed);
        assert_eq!(
            json(&room.home, &["status"])["consumers"]
                .as_array()
                .unwrap()
                .len(),
            consumers
        );
        room.requests.load(Ordering::Relaxed)
    };
    let for_one = requests_for(1);
    for number in 1..=200 {
        room.manage("POST", "consumers", &json!({"name": format!("desk {number}")}));
    }
    assert_eq!(requests_for(201), for_one + 1);
}
