//! Mistakes with backups that would otherwise pass for success.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_protocol::restore::STEPS_AFTER_RESTORE;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_testkit::process::isolated_command;

use crate::bus::{Bus, Home};
use crate::client::snapshot;
use crate::sender::bare;
use crate::verbs::{command, told, with_bus, write};

fn run(home: &Home, words: &[&str]) -> (i32, String) {
    let (code, out, err) = told(&bare(home, words).output().unwrap());
    (code, out + &err)
}

fn status(home: &Home, bus: &Bus, flags: &[&str]) -> String {
    let login = [
        "status",
        "--credentials-file",
        "kept.json",
        "--url",
        bus.text("/base_url"),
    ];
    let (code, said) = run(home, &[&login, flags].concat());
    assert_eq!(code, 0, "{said}");
    said
}

fn status_json(home: &Home, bus: &Bus) -> Value {
    serde_json::from_str(&status(home, bus, &["--json"])).unwrap()
}

fn copy_into_place(home: &Home, source: &str) {
    std::fs::remove_dir_all(home.path("data")).unwrap();
    let mut copy = isolated_command("cp");
    assert!(
        copy.arg("-a")
            .args([home.path(source), home.path("data")])
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn a_backup_that_is_copied_into_place_counts_as_one_restore() {
    let (home, bus) = with_bus(&["--demo"]);
    assert_eq!(run(&home, &["backup", "data", "backup"]).0, 0);
    assert!(bus.stop().success());
    std::fs::rename(home.path("data"), home.path("moved")).unwrap();
    std::fs::create_dir(home.path("data")).unwrap();
    copy_into_place(&home, "moved");
    let bus = home.serve();
    assert_eq!(
        status_json(&home, &bus)["restores"],
        json!([]),
        "a move loses nothing"
    );

    bus.kill();
    copy_into_place(&home, "backup");
    let bus = home.serve();
    let restores = status_json(&home, &bus)["restores"].take();
    assert!(restores[0]["backed_up_at"].is_string(), "{restores}");
    bus.kill();
    assert_eq!(status_json(&home, &home.serve())["restores"], restores);
}

#[test]
fn the_command_the_status_and_the_guide_give_the_same_steps() {
    let (home, bus) = with_bus(&["--demo"]);
    run(&home, &["backup", "data", "backup"]);
    bus.kill();
    std::fs::remove_dir_all(home.path("data")).unwrap();
    let (_, restored) = run(&home, &["restore", "backup", "data"]);
    let guide = include_str!("../../../../docs/backups.md").replace("**", "");
    for text in [restored, status(&home, &home.serve(), &[]), guide] {
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        for (number, step) in (1..).zip(STEPS_AFTER_RESTORE) {
            assert!(
                text.contains(&format!("{number}. {step}")),
                "{step} is not in {text}"
            );
        }
    }
}

fn publish_a_story(home: &Home) {
    write(home, "story.json", &snapshot("ferry", 1));
    let published = told(&command(home, "publish").arg("story.json").output().unwrap());
    assert_eq!(published.0, 0, "{published:?}");
}

/// Starts an empty bus in place of this one. Definitions can give it workspaces at once.
fn on_a_new_disk(home: &Home, bus: Bus) -> Bus {
    bus.kill();
    std::fs::remove_dir_all(home.path("data")).unwrap();
    let bus = home.serve_with(&["--demo"]);
    std::fs::copy(home.path("given.json"), home.path("kept.json")).unwrap();
    bus
}

#[test]
fn a_bus_that_began_on_an_empty_disk_does_not_continue_the_series_of_backups() {
    let (home, bus) = with_bus(&["--demo"]);
    let back_up = |words: &[&str]| run(&home, &[&["backup", "data"], words].concat());
    let is_refused = |words: &[&str]| {
        let (code, said) = back_up(words);
        code == 2 && said.contains("bus-2026-12-01") && !home.path(words[0]).exists()
    };
    publish_a_story(&home);
    assert_eq!(back_up(&["bus-2026-12-01", "--same-bus"]).0, 0);
    let bus = on_a_new_disk(&home, bus);
    assert!(is_refused(&["bus-2026-12-02"]));
    assert_eq!(back_up(&["other-2026-12-02", "--same-bus"]).0, 0);
    publish_a_story(&home);
    assert!(is_refused(&["bus-2026-12-02", "--same-bus"]));

    bus.kill();
    std::fs::remove_dir_all(home.path("data")).unwrap();
    assert_eq!(run(&home, &["restore", "bus-2026-12-01", "data"]).0, 0);
    let (code, said) = back_up(&["bus-2026-12-03", "--same-bus"]);
    assert_eq!(code, 0, "the restored bus is the old one: {said}");
}

#[test]
fn a_script_that_creates_its_bus_anew_still_gets_its_backups() {
    let (home, bus) = with_bus(&["--demo"]);
    let warns = |words: &[&str]| {
        let (code, said) = run(&home, &[&["backup", "data"], words].concat());
        assert_eq!(code, 0, "{said}");
        said.contains("warning")
    };
    assert!(!warns(&["29-11-2026"]));
    let bus = on_a_new_disk(&home, bus);
    assert!(warns(&["30-11-2026"]), "neither bus has a message");
    publish_a_story(&home);
    assert!(!warns(&["01-12-2026", "--same-bus"]));
    let _bus = on_a_new_disk(&home, bus);
    publish_a_story(&home);
    assert!(warns(&["02-12-2026"]), "both have messages");
    assert!(
        !warns(&["03-12-2026", "--same-bus"]),
        "the newest backup need not have the greatest name"
    );
}

#[test]
fn an_earlier_backup_that_cannot_be_read_is_named_and_stops_no_backup() {
    let (home, _bus) = with_bus(&["--demo"]);
    let back_up = |words: &[&str]| {
        let (code, said) = run(&home, &[&["backup", "data"], words].concat());
        assert_eq!(code, 0, "{said}");
        said
    };
    let said = back_up(&["2026-12-01", "--same-bus"]);
    assert!(!said.contains("warning"), "{said}");
    std::fs::write(home.path("2026-12-01/bus.db"), "not a database").unwrap();
    let said = back_up(&["2026-12-02", "--same-bus"]);
    assert!(said.contains("2026-12-01 out of its comparison"), "{said}");
    assert!(!back_up(&["2026-12-03"]).contains("warning"));
}

#[test]
fn a_backup_is_overdue_only_by_the_rhythm_of_earlier_ones() {
    let (home, bus) = with_bus(&["--demo"]);
    let never = status_json(&home, &bus);
    assert_eq!(
        (&never["last_backup_at"], &never["hints"]),
        (&Value::Null, &json!([]))
    );
    assert!(bus.metric("storybus_backup_overdue") < 0.5);
    run(&home, &["backup", "data", "backup"]);
    assert!(status(&home, &bus, &[]).contains("last backup"));
    let now = Millis(ceil_millis(status_json(&home, &bus)["last_backup_at"].as_str().unwrap()).unwrap());

    for (hours_ago, is_overdue) in [
        (vec![54, 30], false),
        (vec![62, 38], true),
        (vec![166, 94, 70], false), // none at the weekend
        (vec![336, 168], false),
        (vec![428, 260], true),
    ] {
        let line = |hours: &u64| now.minus(Duration::from_hours(*hours)).to_rfc3339() + "\n";
        std::fs::write(
            home.path("data/backup-times"),
            String::from_iter(hours_ago.iter().map(line)),
        )
        .unwrap();
        let hints = status_json(&home, &bus)["hints"].take();
        assert_eq!(hints[0]["code"] == "backup_overdue", is_overdue, "{hours_ago:?}");
        assert_eq!(bus.metric("storybus_backup_overdue") > 0.5, is_overdue);
    }
    assert!(bus.metric("storybus_last_backup_age_seconds") >= 260.0 * 3600.0);
}

#[test]
fn the_former_directory_of_the_package_is_refused_only_if_the_service_has_left_it() {
    let (home, bus) = with_bus(&["--demo"]);
    run(&home, &["backup", "data", "backup"]);
    assert!(bus.stop().success());
    let (former, present) = ("var/lib/private/storybus", home.path("var/lib/storybus"));
    std::fs::create_dir_all(&present).unwrap();
    for words in [
        ["restore", "backup", former],
        ["repair", "data", former],
        ["serve", "--data", former],
    ] {
        let (code, said) = run(&home, &words);
        assert!(
            code == 2 && said.contains("var/lib/storybus"),
            "{words:?}: {said}"
        );
    }
    assert!(!home.path(former).exists());

    std::fs::remove_dir(&present).unwrap();
    std::os::unix::fs::symlink("private/storybus", &present).unwrap();
    std::fs::create_dir_all(home.path(former)).unwrap();
    assert_eq!(run(&home, &["restore", "backup", former]).0, 0);
}
