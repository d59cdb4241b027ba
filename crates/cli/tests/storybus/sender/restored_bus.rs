//! A bus that is restored: the epochs of its stories, and `outbox resend --delivered-since`.

use serde_json::{Value, json};

use super::{as_producer, bare, files, send};
use crate::bus::{Bus, Home};
use crate::client::{Client, snapshot};
use crate::verbs::{told, with_bus};

/// Later than any restore of a test.
pub(super) const AFTERWARDS: &str = "2100-01-01T00:00:00Z";

pub(super) fn run(home: &Home, words: &[&str]) -> String {
    let (code, out, err) = told(&bare(home, words).output().unwrap());
    assert_eq!(code, 0, "{words:?}: {out}{err}");
    out
}

/// Returns the new bus, and what `restore` has said.
pub(super) fn restore(home: &Home, bus: Bus, backup: &str) -> (Bus, String) {
    bus.kill();
    std::fs::remove_dir_all(home.path("data")).unwrap();
    let said = run(home, &["restore", backup, "data", "--resume"]);
    (home.serve(), said)
}

pub(super) fn log_in(home: &Home, bus: &Bus, who: &str) -> Client {
    bus.log_in(&serde_json::from_str(&home.read("kept.json")).unwrap(), who)
}

pub(super) fn made_at(mut envelope: Value, timestamp: &str) -> Value {
    envelope["timestamp"] = json!(timestamp);
    envelope
}

/// Empties the consumer's queue. Returns the number and the epoch of each snapshot.
pub(super) fn received(home: &Home, bus: &Bus) -> Vec<(u64, u64)> {
    let mut consumer = log_in(home, bus, "consumer");
    let (tenant, id) = (bus.text("/tenant"), bus.text("/consumer/client_id"));
    let base = format!("/v1/tenants/{tenant}/consumers/{id}");
    let mut versions = Vec::new();
    while let Some(message) = consumer.get(&format!("{base}/messages?max=1")).body["messages"].get(0) {
        let number = message["envelope"]["payload"]["sequence_number"]
            .as_u64()
            .unwrap();
        versions.push((number, message["story_epoch"].as_u64().unwrap_or(0)));
        let handles = json!({"receipt_handles": [message["receipt_handle"]]});
        assert_eq!(consumer.post(&format!("{base}/ack"), &handles).status, 200);
    }
    versions
}

fn publish(home: &Home, bus: &Bus, envelope: &Value) -> u64 {
    assert_eq!(log_in(home, bus, "producer").publish(envelope).status, 202);
    let [(_, epoch)] = received(home, bus)[..] else {
        panic!("the consumer did not get exactly this message");
    };
    epoch
}

fn resend(home: &Home, bus: &Bus, flags: &[&str]) -> (i32, String, String) {
    let mut command = bare(home, &["outbox", "resend", "--credentials-file", "kept.json"]);
    command.args(["--url", bus.text("/base_url")]);
    told(&command.args(flags).output().unwrap())
}

#[test]
fn only_what_is_made_after_a_restore_begins_an_epoch() {
    let (home, bus) = with_bus(&["--demo"]);
    assert_eq!(publish(&home, &bus, &made_at(snapshot("s", 1), AFTERWARDS)), 0);
    run(&home, &["backup", "data", "backup"]);
    let lost = snapshot("s", 2);
    assert_eq!(publish(&home, &bus, &lost), 0);

    let (bus, _) = restore(&home, bus, "backup");
    assert_eq!(publish(&home, &bus, &lost), 0, "it is sent again");
    let epoch = publish(&home, &bus, &made_at(snapshot("s", 3), AFTERWARDS));
    assert!(epoch > 0);
    assert_eq!(
        publish(&home, &bus, &snapshot("s", 4)),
        epoch,
        "no story goes back"
    );
}

#[test]
fn a_snapshot_between_two_restores_keeps_its_epoch() {
    let (home, bus) = with_bus(&["--demo"]);
    run(&home, &["backup", "data", "first"]);
    let (bus, _) = restore(&home, bus, "first");
    run(&home, &["backup", "data", "second"]);
    let example: Value = serde_json::from_str(&run(&home, &["example", "story.context"])).unwrap();
    let between = made_at(snapshot("s", 1), example["timestamp"].as_str().unwrap());
    let epoch = publish(&home, &bus, &between);
    assert!(epoch > 0);

    let (bus, _) = restore(&home, bus, "second");
    assert_eq!(publish(&home, &bus, &between), epoch);
    assert!(publish(&home, &bus, &made_at(snapshot("s", 2), AFTERWARDS)) > epoch);
}

#[test]
fn the_kill_of_an_erasure_ranks_above_what_the_restore_has_lost() {
    let (home, bus) = with_bus(&["--demo"]);
    publish(&home, &bus, &snapshot("s", 1));
    run(&home, &["backup", "data", "backup"]);
    publish(&home, &bus, &snapshot("s", 6));

    let (bus, _) = restore(&home, bus, "backup");
    let login = ["--credentials-file", "kept.json", "--url", bus.text("/base_url")];
    run(
        &home,
        &[["stories", "erase", "s", "--yes", "--wait"].as_slice(), &login].concat(),
    );
    let kills = received(&home, &bus);
    assert!(matches!(kills[..], [(2, epoch), ..] if epoch > 0), "{kills:?}");
}

#[test]
fn a_repair_without_losses_begins_no_epoch() {
    let (home, bus) = with_bus(&["--demo"]);
    publish(&home, &bus, &snapshot("s", 1));
    assert!(bus.stop().success());
    std::fs::rename(home.path("data"), home.path("sound")).unwrap();
    run(&home, &["repair", "sound", "data"]);
    assert_eq!(
        publish(&home, &home.serve(), &made_at(snapshot("s", 2), AFTERWARDS)),
        0
    );
}

#[test]
fn the_outbox_gives_a_restored_bus_what_it_has_lost() {
    let (home, bus) = with_bus(&["--demo"]);
    let envelopes = [("a", 1), ("a", 2), ("a", 3), ("b", 1)].map(|(story, n)| snapshot(story, n));
    files(&home, &envelopes);
    assert_eq!(send(&home, &["0.json"]).0, 0);
    received(&home, &bus);
    run(&home, &["backup", "data", "backup"]);
    assert_eq!(send(&home, &["1.json", "2.json", "3.json"]).0, 0);

    let (bus, said) = restore(&home, bus, "backup");
    let (_, _, err) = told(&as_producer(&home, &["send", "1.json"]).output().unwrap());
    assert!(err.contains("--delivered-since"), "{err}");
    publish(&home, &bus, &snapshot("b", 2));
    let (_, command) = said.split_once("storybus outbox resend ").unwrap();
    let flags: Vec<&str> = command.split_whitespace().take(2).collect();
    let (code, out, err) = resend(&home, &bus, &flags);
    assert_eq!(
        (code, out.as_str()),
        (0, "2 new, 1 known, 1 overtaken\n"),
        "{err}"
    );
    assert_eq!(received(&home, &bus), [(2, 0), (3, 0)]);

    assert_eq!(resend(&home, &bus, &flags).1, "0 new, 3 known, 1 overtaken\n");
    assert_eq!(received(&home, &bus), []);
}

#[test]
fn nothing_is_sent_again_that_could_arrive_twice() {
    let (home, bus) = with_bus(&["--demo"]);
    files(&home, &[snapshot("s", 1)]);
    assert_eq!(send(&home, &["0.json"]).0, 0);
    for (flags, why) in [
        (["--delivered-since", "8d ago", "--target", "bus"], "7 days"),
        (
            ["--delivered-since", "1h ago", "--target", "acme"],
            "only for a bus",
        ),
        (["--delivered-since", AFTERWARDS, "--target", "bus"], "lies ahead"),
    ] {
        let (code, _, err) = resend(&home, &bus, &flags);
        assert!(code == 2 && err.contains(why), "{flags:?}: {err}");
    }
    let (code, out, _) = resend(&home, &bus, &["--delivered-since", "6d ago"]);
    assert_eq!((code, out.as_str()), (0, "0 new, 1 known, 0 overtaken\n"));
}
