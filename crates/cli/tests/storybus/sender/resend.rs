//! A relay gives a restored bus what it has lost, and nothing to any other.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use super::relay::enqueue;
use super::restored_bus::{AFTERWARDS, made_at, received, restore, run};
use super::{PATIENT, Running, as_producer, bare, consumed, files, id, states, wait_long};
use crate::bus::{Bus, Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

const MINUTE: i64 = 60_000;
const DAY: i64 = 86_400_000;

/// An event in the order of a story.
fn event(story: &str) -> Value {
    let mut event = snapshot(story, 1);
    event["message_type"] = json!("acme.note");
    event["payload"] = json!({});
    event
}

fn events(count: usize) -> Vec<Value> {
    (0..count).map(|_| event("s")).collect()
}

fn ids(envelopes: &[Value]) -> Vec<String> {
    envelopes.iter().map(id).collect()
}

/// Runs a command of the producer that must succeed, and returns its log.
fn produce(home: &Home, bus: &Bus, words: &[&str]) -> String {
    let mut command = as_producer(home, words);
    let (code, out, err) = told(
        &command
            .args(["--url", bus.text("/base_url")])
            .args(PATIENT)
            .output()
            .unwrap(),
    );
    assert_eq!(code, 0, "{words:?}: {out}{err}");
    err
}

fn send(home: &Home, bus: &Bus, envelopes: &[Value], flags: &[&str]) -> String {
    let names = files(home, envelopes);
    let names = Vec::from_iter(names.iter().map(String::as_str));
    produce(home, bus, &[&["send"], &names[..], flags].concat())
}

fn relay(home: &Home, bus: &Bus, flags: &[&str]) -> String {
    produce(
        home,
        bus,
        &[&["relay", "--no-listen", "--until-empty"], flags].concat(),
    )
}

fn operate(home: &Home, bus: &Bus, words: &[&str]) -> Value {
    let login = [
        "--json",
        "--credentials-file",
        "kept.json",
        "--url",
        bus.text("/base_url"),
    ];
    serde_json::from_str(&run(home, &[words, &login].concat())).unwrap()
}

/// How far the producer is. `Null`: it has finished.
fn resend_state(home: &Home, bus: &Bus) -> Value {
    let restores = operate(home, bus, &["restores", "show"]);
    assert!(restores["restores"][0].is_object(), "{restores}");
    restores["restores"][0]["producers"][0]["state"].clone()
}

pub(super) fn change_outbox(home: &Home, sql: &str) {
    let script = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])";
    let file = home.path("storybus-outbox.db");
    assert!(file.exists());
    assert!(
        isolated_command("python3")
            .args(["-c", script])
            .arg(file)
            .arg(sql)
            .status()
            .unwrap()
            .success()
    );
}

/// A demo bus with a backup, and with these messages after it.
fn bus_that_will_lose(lost: &[Value]) -> (Home, Bus) {
    let (home, bus) = with_bus(&["--demo"]);
    run(&home, &["backup", "data", "backup"]);
    send(&home, &bus, lost, &[]);
    (home, bus)
}

#[test]
fn lost_messages_go_before_new_ones_whichever_command_sends() {
    let mut all = events(3);
    let (home, bus) = bus_that_will_lose(&all);
    let (bus, _) = restore(&home, bus, "backup");
    assert_eq!(resend_state(&home, &bus), "no_report");
    all.push(event("s"));
    send(&home, &bus, &all[3..], &[]);
    assert_eq!(consumed(&home, &bus), ids(&all));
    assert_eq!(resend_state(&home, &bus), Value::Null);

    let (bus, _) = restore(&home, bus, "backup");
    assert!(relay(&home, &bus, &[]).contains("the resend has finished"));
    assert_eq!(consumed(&home, &bus), ids(&all), "an idle relay asks");
    assert!(!relay(&home, &bus, &[]).contains("resend"));
    assert_eq!(states(&home), ["delivered"; 4]);

    let status = operate(&home, &bus, &["status"]);
    assert_eq!(status["hints"][0]["code"], "restore_open");
    operate(&home, &bus, &["restores", "close", "--yes"]);
    assert_eq!(operate(&home, &bus, &["status"])["hints"], json!([]));
    let audit = operate(&home, &bus, &["audit"]).to_string();
    assert!(
        audit.contains("bus.restore") && audit.contains("restore.close"),
        "{audit}"
    );
}

#[test]
fn a_restart_of_the_bus_resends_nothing() {
    let (home, bus) = bus_that_will_lose(&events(2));
    bus.kill();
    let bus = home.serve();
    assert!(!relay(&home, &bus, &[]).contains("resend"));
    assert_eq!(
        operate(&home, &bus, &["restores", "show"]),
        json!({"restores": []})
    );
}

#[test]
fn another_workspace_gets_nothing_of_the_first() {
    let (home, bus) = bus_that_will_lose(&events(2));
    let (other_home, other) = with_bus(&["--demo"]);
    run(&other_home, &["backup", "data", "backup"]);
    let (other, _) = restore(&other_home, other, "backup");
    drop(bus);
    std::fs::copy(other_home.path("kept.json"), home.path("kept.json")).unwrap();
    let own = events(1);
    send(&home, &other, &own, &[]);
    assert_eq!(consumed(&other_home, &other), ids(&own));

    let (other, _) = restore(&other_home, other, "backup");
    relay(&home, &other, &[]);
    assert_eq!(consumed(&other_home, &other), ids(&own));
}

#[test]
fn what_an_outbox_leaves_out_after_a_stopgap_bus_is_reported() {
    let (home, bus) = bus_that_will_lose(&events(1));
    let own_login = home.read("kept.json");
    let (stopgap_home, stopgap) = with_bus(&["--demo"]);
    std::fs::copy(stopgap_home.path("kept.json"), home.path("kept.json")).unwrap();
    send(&home, &stopgap, &events(1), &[]);
    std::fs::write(home.path("kept.json"), own_login).unwrap();

    let (bus, _) = restore(&home, bus, "backup");
    let said = send(&home, &bus, &events(1), &[]);
    assert!(said.contains("may lack 2 earlier messages"), "{said}");
    assert_eq!(resend_state(&home, &bus), "incomplete");
}

#[test]
fn a_change_of_workspace_before_the_backup_leaves_nothing_out() {
    let (first_home, first) = bus_that_will_lose(&events(1));
    let (home, bus) = with_bus(&["--demo"]);
    std::fs::copy(home.path("kept.json"), first_home.path("kept.json")).unwrap();
    drop(first);
    change_outbox(
        &first_home,
        &format!("UPDATE sender_log SET finished_at = finished_at - {DAY}"),
    );
    run(&home, &["backup", "data", "backup"]);
    let lost = events(1);
    send(&first_home, &bus, &lost, &[]);

    let (bus, _) = restore(&home, bus, "backup");
    relay(&first_home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&lost));
    assert_eq!(resend_state(&home, &bus), Value::Null);
}

#[test]
fn a_lost_message_that_was_confirmed_by_hand_is_reported() {
    let (home, bus) = bus_that_will_lose(&events(1));
    change_outbox(&home, "UPDATE sender_log SET last_rule = 'operator.confirmed'");
    let (bus, _) = restore(&home, bus, "backup");
    assert!(relay(&home, &bus, &[]).contains("were not resent"));
    assert_eq!(resend_state(&home, &bus), "incomplete");
}

#[test]
fn two_outboxes_with_one_login_both_resend() {
    let (first, second) = ([event("a")], [event("b")]);
    let (home, bus) = bus_that_will_lose(&first);
    send(&home, &bus, &second, &["--outbox", "second.db"]);
    let (bus, _) = restore(&home, bus, "backup");
    relay(&home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&first));
    relay(&home, &bus, &["--outbox", "second.db"]);
    assert_eq!(consumed(&home, &bus), ids(&second));
}

#[test]
fn what_the_bus_may_have_forgotten_is_not_resent() {
    let lost = events(3);
    let (home, bus) = bus_that_will_lose(&lost);
    let (bus, _) = restore(&home, bus, "backup");
    let first_attempt = |id, minutes| {
        format!(
            "UPDATE sender_log SET unsure_since = unsure_since - {} WHERE id = {id};",
            minutes * MINUTE
        )
    };
    let week: i64 = 7 * 24 * 60;
    change_outbox(&home, &(first_attempt(1, week) + &first_attempt(2, week - 10)));
    // A resend begins 5 minutes before the backup, because clocks differ.
    change_outbox(
        &home,
        &format!("UPDATE sender_log SET finished_at = finished_at - 4 * {MINUTE}"),
    );
    run(&home, &["outbox", "purge", "--older-than", "7d"]);
    relay(&home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&lost[1..]));
    assert_eq!(resend_state(&home, &bus), "incomplete");
}

#[test]
fn a_second_restore_gets_what_was_resent_after_its_backup() {
    let lost = events(2);
    let (home, bus) = bus_that_will_lose(&lost);
    let (bus, _) = restore(&home, bus, "backup");
    run(&home, &["backup", "data", "unfinished"]);
    relay(&home, &bus, &[]);
    // As if the first restore had lost a whole day.
    let earlier = format!(
        "finished_at = finished_at - {DAY}; UPDATE sender_buses SET resend_since = resend_since - {DAY}"
    );
    change_outbox(&home, &format!("UPDATE sender_log SET {earlier}"));
    let (bus, _) = restore(&home, bus, "unfinished");
    relay(&home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&lost));
}

#[test]
fn a_lost_reset_and_a_lost_restore_keep_their_epochs() {
    let (home, bus) = with_bus(&["--demo"]);
    send(&home, &bus, &[snapshot("reset", 900), snapshot("later", 1)], &[]);
    received(&home, &bus);
    run(&home, &["backup", "data", "backup"]);
    let (bus, _) = restore(&home, bus, "backup");
    operate(&home, &bus, &["stories", "reset", "reset", "--yes"]);
    send(&home, &bus, &[snapshot("reset", 1)], &[]);
    send(&home, &bus, &[made_at(snapshot("later", 2), AFTERWARDS)], &[]);
    let versions = received(&home, &bus);
    assert!(versions.len() == 2 && versions.iter().all(|(_, epoch)| *epoch > 0));
    run(&home, &["outbox", "purge", "--older-than", "7d"]);

    let (bus, _) = restore(&home, bus, "backup");
    relay(&home, &bus, &[]);
    assert_eq!(received(&home, &bus), versions);
    let (bus, _) = restore(&home, bus, "backup");
    let mut by_hand = bare(&home, &["outbox", "resend", "--delivered-since", "1h ago"]);
    by_hand.args(["--credentials-file", "kept.json", "--url", bus.text("/base_url")]);
    assert_eq!(
        told(&by_hand.output().unwrap()).1,
        "2 new, 2 known, 0 overtaken\n"
    );
    assert_eq!(received(&home, &bus), versions);

    change_outbox(
        &home,
        &format!("UPDATE sender_log SET finished_at = finished_at - {}", 8 * DAY),
    );
    run(&home, &["outbox", "purge", "--older-than", "7d"]);
    let fails_unless_empty = "CREATE TABLE epochs (count CHECK (count = 0));
        INSERT INTO epochs SELECT count(*) FROM sender_story_epochs";
    change_outbox(&home, fails_unless_empty);
}

#[test]
fn a_refused_resend_stays_delivered_and_the_operator_sees_it() {
    let (home, bus) = bus_that_will_lose(&[snapshot("s", 1), event("s")]);
    let (bus, _) = restore(&home, bus, "backup");
    let producer = bus.text("/producer/client_id");
    operate(
        &home,
        &bus,
        &["producers", "update", producer, "--type", "story.*"],
    );
    assert!(relay(&home, &bus, &[]).contains("producer.message_type_not_allowed"));
    assert_eq!(states(&home), ["delivered"; 2]);
    assert_eq!(resend_state(&home, &bus), "incomplete");
    send(&home, &bus, &[snapshot("s", 2)], &[]);
}

#[test]
fn send_names_a_lost_message_that_the_bus_refuses() {
    let lost = [event("s")];
    let (home, bus) = bus_that_will_lose(&lost);
    let (bus, _) = restore(&home, bus, "backup");
    let producer = bus.text("/producer/client_id");
    operate(
        &home,
        &bus,
        &["producers", "update", producer, "--type", "story.*"],
    );
    let said = send(&home, &bus, &[snapshot("s", 1)], &[]);
    assert!(
        said.contains(&id(&lost[0])) && said.contains("--delivered-since"),
        "{said}"
    );
}

/// The base URL of a proxy that passes everything but the check for restores.
fn proxy_without_the_check(bus: &Bus) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/v1/", listener.local_addr().expect("an address"));
    let address = bus.address().to_owned();
    let pass = move |mut client: TcpStream| -> std::io::Result<()> {
        let mut bus = TcpStream::connect(&address)?;
        let mut answers = bus.try_clone()?;
        let mut back = client.try_clone()?;
        std::thread::spawn(move || std::io::copy(&mut answers, &mut back));
        let mut buffer = [0; 8192];
        while let size @ 1.. = client.read(&mut buffer)? {
            if buffer[..size].starts_with(b"POST /v1/jwt/restore-check") {
                client
                    .write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")?;
                return std::io::copy(&mut client, &mut std::io::sink()).map(drop);
            }
            bus.write_all(&buffer[..size])?;
        }
        Ok(())
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let pass = pass.clone();
            std::thread::spawn(move || pass(client));
        }
    });
    url
}

#[test]
fn behind_a_proxy_that_blocks_the_check_send_says_so_and_can_go_on() {
    let all = events(3);
    let (home, bus) = bus_that_will_lose(&all[..1]);
    let send_one = |bus: &Bus, index: usize, flags: &[&str]| {
        let name = files(&home, &all[index..=index]).remove(0);
        let url = proxy_without_the_check(bus);
        as_producer(&home, &[&["send", &name, "--url", &url], flags].concat())
    };
    let (code, _, said) = told(&send_one(&bus, 1, &PATIENT).output().unwrap());
    assert_eq!(code, 0, "without a restore, the route is not needed: {said}");

    let (bus, _) = restore(&home, bus, "backup");
    let mut waiting = Running::start(&home, send_one(&bus, 2, &PATIENT));
    wait_for("the reason", || {
        home.read("log")
            .contains("let the proxy in front of the bus pass")
            .then_some(())
    });
    waiting.stop();
    for max_attempts in ["1", "10"] {
        let flags = ["--patience", "2s", "--max-attempts", max_attempts];
        let (code, _, said) = told(&send_one(&bus, 2, &flags).output().unwrap());
        assert_eq!(
            (code, &*states(&home)[2]),
            (4, "pending"),
            "it ends, and parks nothing: {said}"
        );
    }
    assert!(consumed(&home, &bus).is_empty());
    let mut at_once = send_one(&bus, 2, &PATIENT);
    let (code, _, said) = told(&at_once.arg("--no-resend").output().unwrap());
    assert_eq!(code, 0, "{said}");
    assert_eq!(consumed(&home, &bus), ids(&all[2..]));
}

#[test]
fn an_outbox_of_an_earlier_release_and_a_relay_that_is_told_not_to_resend() {
    let lost = events(2);
    let (home, bus) = bus_that_will_lose(&lost[..1]);
    change_outbox(&home, "DROP TABLE sender_buses; DROP TABLE sender_story_epochs");
    let (bus, _) = restore(&home, bus, "backup");
    enqueue(&home, &lost[1..]);
    relay(&home, &bus, &["--restore-check-seconds", "0"]);
    assert_eq!(consumed(&home, &bus), ids(&lost[1..]));
    assert_eq!(resend_state(&home, &bus), "no_report");
    relay(&home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&lost[..1]));
}

#[test]
fn a_claim_of_a_relay_that_stood_still_is_sent_again_and_in_order() {
    let all = events(2);
    let (home, bus) = bus_that_will_lose(&all[..1]);
    let (bus, _) = restore(&home, bus, "backup");
    enqueue(&home, &all[1..]);
    // That relay would write down later that the lost bus has accepted it.
    let lease = format!(
        "lease_owner = 'paused', lease_until = due_at + {0}, due_at = due_at + {0}",
        DAY / 48
    );
    change_outbox(
        &home,
        &format!("UPDATE sender_log SET turn = 'first', {lease} WHERE id = 2"),
    );
    relay(&home, &bus, &[]);
    assert_eq!(consumed(&home, &bus), ids(&all));
}

#[test]
fn two_relays_and_a_kill_in_the_middle_keep_the_order() {
    let all = events(351);
    let (home, bus) = bus_that_will_lose(&all[..350]);
    let (bus, _) = restore(&home, bus, "backup");
    enqueue(&home, &all[350..]);
    let start = || {
        let mut command = as_producer(&home, &["relay", "--no-listen", "--url", bus.text("/base_url")]);
        command.args(PATIENT);
        Running::start(&home, command)
    };
    let mut first = start();
    let mut got = wait_for("a resent message", || {
        Some(consumed(&home, &bus)).filter(|got| !got.is_empty())
    });
    first.kill();
    let _others = [start(), start()];
    wait_long("the new message", || {
        states(&home).iter().all(|state| state == "delivered")
    });
    got.extend(consumed(&home, &bus));
    assert_eq!(got, ids(&all));
}

#[test]
fn an_outbox_on_postgresql_resends_with_its_epochs() {
    let (home, bus) = with_bus(&["--demo"]);
    let url = super::postgres::database();
    let outbox = ["--outbox", url.as_str()];
    run(&home, &[&["outbox", "migrate"], &outbox[..]].concat());
    send(&home, &bus, &[snapshot("s", 900)], &outbox);
    received(&home, &bus);
    run(&home, &["backup", "data", "backup"]);
    operate(&home, &bus, &["stories", "reset", "s", "--yes"]);
    send(&home, &bus, &[snapshot("s", 1), snapshot("s", 2)], &outbox);
    let versions = received(&home, &bus);
    assert!(matches!(versions[..], [(1, epoch), (2, _)] if epoch > 0));
    run(
        &home,
        &[&["outbox", "purge", "--older-than", "7d"], &outbox[..]].concat(),
    );

    let (bus, _) = restore(&home, bus, "backup");
    relay(&home, &bus, &outbox);
    assert_eq!(received(&home, &bus), versions);
    assert_eq!(resend_state(&home, &bus), Value::Null);
}
