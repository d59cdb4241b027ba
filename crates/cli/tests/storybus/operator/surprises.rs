//! Commands that run next to other work on the bus, and the warnings about their limits.

use std::fs::File;

use rustix::process::Signal;
use serde_json::{Value, json};
use storybus_testkit::process::Process;

use super::scripted::{Script, Turn};
use super::{done, fails, run};
use crate::bus::wait_for;
use crate::client::snapshot;
use crate::sender::bare;
use crate::verbs::{command, told, with_bus};

#[test]
fn a_scratch_workspace_is_never_the_only_one_next_to_a_real_one() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut credentials = bus.credentials.clone();
    credentials
        .as_object_mut()
        .unwrap()
        .retain(|name, _| matches!(name.as_str(), "base_url" | "operator"));
    std::fs::write(home.path("kept.json"), credentials.to_string()).unwrap();
    for scratch in ["storybus verify 0a1b2c3d", "storybus deploy-check 0a1b2c3d"] {
        done(&home, &["workspaces", "create", scratch]);
        assert!(done(&home, &["consumers", "list"]).contains("demo consumer"));
        assert!(!done(&home, &["consumers", "list", "-w", scratch]).contains("demo consumer"));
        done(&home, &["consumers", "create", "probe", "-w", scratch]);
        let export = done(&home, &["export"]);
        assert!(export.contains("demo consumer") && !export.contains(scratch) && !export.contains("probe"));
        assert!(done(&home, &["export", "-w", scratch]).contains("probe"));
    }
    done(&home, &["workspaces", "create", "storybus verify results"]);
    fails(&home, &["consumers", "list"], 2, &["which workspace?"]);
    assert!(done(&home, &["export"]).contains("storybus verify results"));
}

#[test]
fn a_pasted_or_quoted_setting_is_named_in_plain_words() {
    let (home, _bus) = with_bus(&["--demo"]);
    for (setting, words) in [
        (
            "KEY\u{a0}= 5",
            "line 3: column COLUMN has a no-break space (U+00A0)",
        ),
        ("KEY=“5”", "has a typographic quote"),
        (
            "KEY = \"5\"",
            "line 3: this setting is a whole number: write it without quotes",
        ),
        // In quotes and comments, these characters are no fault.
        ("KEY = \"\\\"\u{a0}\" # “5”", "write it without quotes"),
    ] {
        for (start, key, command) in [
            (
                "[[workspaces]]\nname = 'a'",
                "snapshot_days",
                ["apply", "it.toml", "--credentials-file=kept.json"],
            ),
            (
                "[partners.a]\nurl = 'http://127.0.0.1:1/'",
                "concurrency",
                ["partners", "check", "it.toml"],
            ),
        ] {
            let text = format!("{start}\n{}\n", setting.replace("KEY", key));
            std::fs::write(home.path("it.toml"), text).unwrap();
            let (code, out, err) = told(&bare(&home, &command).output().unwrap());
            let words = words.replace("COLUMN", &(key.len() + 1).to_string());
            assert!(code != 0 && (out + &err).contains(&words), "{words}: {err}");
        }
    }
}

#[test]
fn apply_warns_only_if_the_bus_cannot_note_its_work() {
    let (home, _bus) = with_bus(&["--demo"]);
    std::fs::write(home.path("bus.toml"), "[[workspaces]]\nname = \"News\"\n").unwrap();
    let asks = |flags: &[&str]| {
        run(&home, &[&["apply", "bus.toml"], flags].concat())
            .2
            .contains("restart")
    };
    assert!(!asks(&[]));
    std::fs::write(home.path("data/definitions-applied.json"), "damaged").unwrap();
    assert_eq!([asks(&["--dry-run"]), asks(&[])], [false, true]);
}

#[test]
fn following_prints_a_burst_or_warns_that_it_is_too_large() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut follow = command(&home, "activity");
    follow.arg("--follow");
    follow.stdout(File::create(home.path("out")).unwrap());
    follow.stderr(File::create(home.path("err")).unwrap());
    let follower = Process::spawn(&mut follow).unwrap();
    wait_for("the head of the table", || {
        home.read("out").contains("TIME").then_some(())
    });
    let mut producer = bus.log_in(&bus.credentials, "producer");
    // The first burst meets a follower that knows no entry yet.
    for (burst, count) in [("small", 150), ("large", 1100)] {
        follower.signal(Signal::STOP).unwrap();
        let messages = Vec::from_iter((0..count).map(|number| snapshot(&format!("{burst}-{number}"), 1)));
        for message in &messages {
            assert_eq!(producer.publish(message).status, 202);
        }
        follower.signal(Signal::CONT).unwrap();
        let is_printed = |message: &Value| home.read("out").contains(message["message_id"].as_str().unwrap());
        wait_for("the newest entry", || {
            is_printed(&messages[count - 1]).then_some(())
        });
        let is_large = burst == "large";
        assert_eq!(home.read("err").contains("may be missing"), is_large);
        assert_eq!(is_printed(&messages[0]), !is_large);
    }
}

#[test]
fn following_finds_a_late_entry_of_a_burst_and_then_reads_one_page_again() {
    const NEWEST: &str = "GET /v1/admin/tenants/w1/activity?limit=100";
    const OLDER: &str = "GET /v1/admin/tenants/w1/activity?limit=100&before=b";
    let page = |entries: &[(u32, &str)], next: Option<&str>| {
        let entries = entries.iter().map(|(second, id)| {
            let time = format!("2026-09-11T10:00:{second:02}.000Z");
            json!({"time": time, "status": 202, "producer_id": "p1", "message_id": id})
        });
        Turn::from(json!({"activity": Vec::from_iter(entries), "next": next}))
    };
    let names = Vec::from_iter((0..100).map(|number| format!("burst-{number}")));
    let burst = Vec::from_iter(names.iter().map(|name| (10, name.as_str())));
    let after_burst = [&[(30, "afterwards")], &burst[..99]].concat();
    let script = Script::new(&[
        (
            NEWEST,
            &[
                page(&[(0, "old")], None),
                page(&burst, Some("b")),
                page(&burst, Some("b")),
                page(&after_burst, Some("b")),
            ],
        ),
        (
            OLDER,
            &[page(&[(0, "old")], None), page(&[(9, "late"), (0, "old")], None)],
        ),
        (
            "GET /v1/admin/tenants/w1/activity?limit=10",
            &[page(&[(0, "old")], None)],
        ),
    ]);
    let mut follow = command(&script.home, "activity");
    follow.args(["--follow", "--json"]);
    follow.stdout(File::create(script.home.path("out")).unwrap());
    let _follower = Process::spawn(&mut follow).unwrap();
    wait_for("the entry after the burst", || {
        script.home.read("out").contains("afterwards").then_some(())
    });
    assert_eq!(script.home.read("out").matches("late").count(), 1);
    assert_eq!(script.asked().iter().filter(|it| it.line == OLDER).count(), 2);
}
