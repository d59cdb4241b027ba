//! Finding one message, freeing its story and sending it again.

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use super::{done, fails, json, run, text};
use crate::bus::{BINARY, Bus, Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

/// Runs a command with the consumer's own credentials, and returns what it prints.
fn as_consumer(home: &Home, bus: &Bus, words: &[&str]) -> String {
    let mut command = isolated_command(BINARY);
    command.args(words).env_clear().env("HOME", home.folder.path());
    command.env("STORYBUS_URL", bus.text("/base_url"));
    command.env("STORYBUS_CLIENT_ID", bus.text("/consumer/client_id"));
    command.env("STORYBUS_CLIENT_SECRET", bus.text("/consumer/client_secret"));
    let (code, out, err) = told(&command.output().unwrap());
    assert_eq!(code, 0, "{words:?}: {out}{err}");
    out + &err
}

#[test]
fn from_a_word_to_the_message_that_holds_back_its_story() {
    let (home, bus) = with_bus(&["--demo"]);
    let (tenant, consumer) = (bus.text("/tenant"), bus.text("/consumer/client_id"));
    done(&home, &["consumers", "create", "links", "--type", "link.*"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let mut reader = bus.log_in(&bus.credentials, "consumer");
    let sent = [1, 2].map(|n| snapshot("s", n));
    for message in &sent {
        assert_eq!(producer.publish(message).status, 202);
    }
    let [first, second] = sent.each_ref().map(|it| text(it, "/message_id"));
    reader.get(&format!(
        "/v1/tenants/{tenant}/consumers/{consumer}/messages?max=1&visibility=600"
    ));

    let lines = done(&home, &["message", "list", "--last", "1h"]);
    let listed = lines
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["envelope"].take());
    assert_eq!(Vec::from_iter(listed), sent);
    assert_eq!(
        done(&home, &["message", "list", "--last", "1h", "--type", "link.*"]),
        ""
    );
    fails(&home, &["message", "list"], 2, &["--from", "--last", "--message"]);

    let shown = done(&home, &["message", "show", second]);
    assert!(shown.contains(&format!("waits behind {first}")), "{shown}");
    assert!(
        shown.contains("the message types of its filter leave out this type"),
        "{shown}"
    );
    let shown = done(&home, &["message", "show", first]);
    assert!(!shown.contains("dead-letter"), "it has not failed: {shown}");
    fails(
        &home,
        &["message", "dead-letter", consumer, second],
        3,
        &["has not received this message"],
    );
    let freed = as_consumer(&home, &bus, &["message", "dead-letter", first]);
    assert!(freed.contains("its story goes on"), "{freed}");
    assert_eq!(reader.drain(tenant, consumer).len(), 1);
    let own = as_consumer(&home, &bus, &["queue"]);
    assert!(own.contains("storybus dead-letters list"), "{own}");

    fails(
        &home,
        &["redrive", consumer, "--message", second, "--wait"],
        8,
        &["storybus replay"],
    );
    let (code, out, err) = run(&home, &["replay", consumer, "--message", second, "--wait"]);
    assert!(code == 0 && err.contains("inbox"), "{out}{err}");
    assert_eq!(reader.drain(tenant, consumer).len(), 1);
}

/// Runs each redrive and each replay that a text suggests, and then those that they suggest.
fn follow_advice(home: &Home, text: &str) -> usize {
    let mut followed = 0;
    for line in text.lines() {
        let Some((_, rest)) = line.split_once("storybus ") else {
            continue;
        };
        // `run` adds the credentials itself.
        let mut words = Vec::from_iter(rest.split(" --credentials-file").next().unwrap().split(' '));
        if !matches!(words[0], "redrive" | "replay") {
            continue;
        }
        if !words.contains(&"--wait") {
            words.push("--wait");
        }
        let (code, out, err) = run(home, &words);
        assert!(matches!(code, 0 | 8), "{words:?}: {out}{err}");
        followed += 1 + follow_advice(home, &(out + &err));
    }
    followed
}

#[test]
fn no_suggested_command_brings_a_killed_story_back() {
    let (home, bus) = with_bus(&["--demo"]);
    let (tenant, consumer) = (bus.text("/tenant"), bus.text("/consumer/client_id"));
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let mut reader = bus.log_in(&bus.credentials, "consumer");
    let mut sent = [1, 2, 3].map(|n| snapshot("s", n));
    sent[2]["payload"]["story_type"] = json!("KILLED");
    sent[2]["payload"].as_object_mut().unwrap().remove("lifecycle");
    let [acknowledged, failing, kill] = sent.each_ref().map(|it| text(it, "/message_id"));
    assert_eq!(producer.publish(&sent[0]).status, 202);
    reader.drain(tenant, consumer);
    assert_eq!(producer.publish(&sent[1]).status, 202);
    reader.get(&format!("/v1/tenants/{tenant}/consumers/{consumer}/messages"));

    // The operator reads the advice before the kill, and follows it afterwards.
    let advice = [
        &["message", "dead-letter", consumer, failing][..],
        &["dead-letters", "list", consumer],
        &["dead-letters", "show", consumer, failing],
        &["redrive", consumer, "--message", acknowledged, "--wait"],
    ]
    .map(|words| run(&home, words));
    assert_eq!(producer.publish(&sent[2]).status, 202);
    let mut got = reader.drain(tenant, consumer);
    for (_, out, err) in advice {
        let said = out + &err;
        assert!(follow_advice(&home, &said) > 0, "{said}");
        got.extend(reader.drain(tenant, consumer));
        assert_eq!(got.last().map(String::as_str), Some(kill), "{said}");
    }
}

#[test]
fn show_suggests_a_dead_letter_only_where_other_messages_succeed() {
    let (home, bus) = with_bus(&["--demo"]);
    let tenant = bus.text("/tenant");
    let mut logins = bus.credentials.clone();
    for name in ["down", "picky"] {
        logins[name] = json(&home, &["consumers", "create", name]);
    }
    let [bad, good] = ["a", "b"].map(|story| snapshot(story, 1));
    for message in [&bad, &good] {
        assert_eq!(bus.log_in(&logins, "producer").publish(message).status, 202);
    }
    let id = text(&bad, "/message_id");
    let fail = |name: &str, times| {
        let mut reader = bus.log_in(&logins, name);
        let queue = format!(
            "/v1/tenants/{tenant}/consumers/{}",
            text(&logins[name], "/client_id")
        );
        for left in (0..times).rev() {
            let received = reader.get(&format!("{queue}/messages?max=1")).body;
            let handles = [&received["messages"][0]["receipt_handle"]];
            let delay = if left == 0 { 600 } else { 0 };
            reader.post(
                &format!("{queue}/nack"),
                &json!({"receipt_handles": handles, "delay_seconds": delay}),
            );
        }
        reader
    };
    fail("down", 4);
    let shown = done(&home, &["message", "show", id]);
    assert!(
        shown.contains("down has not settled it. The bus cannot tell yet"),
        "{shown}"
    );
    assert!(!shown.contains("message dead-letter"), "{shown}");

    let picky = text(&logins["picky"], "/client_id");
    // The good message succeeds between the first two of three redeliveries.
    let (mut reader, queue) = (
        bus.log_in(&logins, "picky"),
        format!("/v1/tenants/{tenant}/consumers/{picky}"),
    );
    let both = reader.get(&format!("{queue}/messages?max=2")).body["messages"].take();
    let handle = |index: usize| json!({"receipt_handles": [both[index]["receipt_handle"]]});
    reader.post(&format!("{queue}/nack"), &handle(0));
    let again = reader.get(&format!("{queue}/messages")).body["messages"][0]["receipt_handle"].take();
    // The bus orders events by milliseconds.
    let next_millisecond = || crate::bus::pause(5);
    next_millisecond();
    reader.post(&format!("{queue}/ack"), &handle(1));
    next_millisecond();
    reader.post(&format!("{queue}/nack"), &json!({"receipt_handles": [again]}));
    fail("picky", 2);
    let shown = done(&home, &["message", "show", id]);
    assert!(
        shown.contains(&format!("storybus message dead-letter {picky} {id}")),
        "{shown}"
    );
    assert!(
        shown.contains("it keeps failing at picky; if only this message fails"),
        "{shown}"
    );
}

#[test]
fn a_deletion_advises_replays_only_if_it_has_deleted_a_takedown() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let mut stories = 0..;
    let mut dead_letter = |story_type: &str, reason: &str| {
        let mut message = snapshot(&format!("story-{:?}", stories.next()), 1);
        message["payload"]["story_type"] = json!(story_type);
        message["payload"].as_object_mut().unwrap().remove("lifecycle");
        assert_eq!(producer.publish(&message).status, 202);
        done(&home, &["pull", "--reject", reason]);
        text(&message, "/message_id").to_owned()
    };
    let advises = |selection: &[&str]| {
        let (code, out, err) = run(
            &home,
            &[&["dead-letters", "delete", "demo consumer", "--yes"], selection].concat(),
        );
        assert!(code == 0 && !out.contains("deleted 0"), "{out}{err}");
        assert!(!err.contains("TIME"), "the letters say when they came: {err}");
        assert_eq!(
            err.contains("a story: story-"),
            err.contains("storybus replay"),
            "{err}"
        );
        err.contains("storybus replay")
    };
    let [poison, _] = [(); 2].map(|()| dead_letter("PLANNED", "no map"));
    let kill = dead_letter("KILLED", "late");
    dead_letter("SPIKED", "odd");
    assert!(!advises(&["--message", &poison]));
    assert!(!advises(&["--reason", "no map"]));
    assert!(advises(&["--message", &kill]));
    assert!(advises(&["--all"]));
    dead_letter("PLANNED", "no map");
    assert!(!advises(&["--all"]));
}

#[test]
fn a_kill_behind_many_large_letters_is_not_deleted_in_silence() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    for number in 0..100 {
        let mut message = snapshot(&format!("story-{number}"), 1);
        message["payload"]["extensions"] = json!({"com.example.script": "x".repeat(200_000)});
        if number == 99 {
            message["payload"]["story_type"] = json!("KILLED");
            message["payload"].as_object_mut().unwrap().remove("lifecycle");
        }
        assert_eq!(producer.publish_with_retries(&message).status, 202);
    }
    done(&home, &["pull", "--max", "100", "--reject", "too long"]);
    let delete = ["dead-letters", "delete", "demo consumer", "--all", "--yes"];
    let (code, out, err) = run(&home, &delete);
    assert!(code == 0 && out.contains("deleted 100 "), "{out}{err}");
    // Whether or not the bus had the time to read that far.
    assert!(err.contains("storybus replay"), "{err}");
}

#[test]
fn status_names_a_story_whose_kill_was_refused() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    assert_eq!(producer.publish(&snapshot("trial", 1)).status, 202);
    let mut kill = snapshot("trial", 2);
    kill["payload"]["story_type"] = json!("KILLED");
    kill["payload"]["desk"] = json!("sport");
    assert_eq!(producer.publish(&kill).status, 400);
    assert_eq!(producer.publish(&snapshot("ferry", 1)).status, 202);
    let story = wait_for("the mark", || json(&home, &["status"])["stories"].get(0).cloned());
    assert_eq!(
        (text(&story, "/story_id"), text(&story, "/hints/0/code")),
        ("trial", "kill_refused")
    );
    let list = done(&home, &["stories", "list", "--mark", "kill_refused"]);
    assert!(list.contains("trial") && !list.contains("ferry"), "{list}");
    let advice = run(&home, &["stories", "show", "trial"]).2;
    assert!(
        advice.contains("storybus stories dismiss-refusals trial"),
        "{advice}"
    );
    done(&home, &["stories", "dismiss-refusals", "trial", "--yes"]);
    assert_eq!(json(&home, &["status"])["stories"].get(0), None);
}

#[test]
fn apply_says_that_a_new_endpoint_has_a_new_signing_secret() {
    let (home, _bus) = with_bus(&["--demo", "--push-allow", "127.0.0.1/32"]);
    done(
        &home,
        &["consumers", "create", "web", "--push", "http://127.0.0.1:9/hook"],
    );
    std::fs::write(home.path("bus.yaml"), done(&home, &["export"])).unwrap();
    let notes = || run(&home, &["apply", "bus.yaml"]).2;
    assert!(!notes().contains("signing secret"));
    done(&home, &["consumers", "delete", "web", "--yes"]);
    let said = notes();
    assert!(
        said.contains("a new signing secret") && said.contains("--push"),
        "{said}"
    );
}

#[test]
fn the_lists_lead_from_a_headline_to_its_rejected_kill() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let mut kill = snapshot("story-7", 1);
    kill["payload"]["story_type"] = json!("KILLED");
    kill["payload"]["headline"] = json!("Mayor \u{1b}[2J on trial");
    kill["payload"].as_object_mut().unwrap().remove("lifecycle");
    let mut long = snapshot("story-9", 1);
    long["payload"]["story_id"] = json!("9".repeat(100_000));
    for message in [kill, snapshot("story-8", 1), long] {
        assert_eq!(producer.publish(&message).status, 202);
    }
    done(&home, &["pull", "--reject", "no"]);
    let found = done(&home, &["stories", "list", "--search", "TRIAL mayor"]);
    assert!(found.contains("story-7") && found.contains("on trial"), "{found}");
    assert!(!found.contains("story-8") && !found.contains('\u{1b}'), "{found}");
    let letters = done(&home, &["dead-letters", "list", "demo consumer"]);
    assert!(letters.len() < 10_000, "one long id has widened every row");
    let is_kill = |story| {
        letters
            .lines()
            .find(|line| line.contains(story))
            .unwrap()
            .contains("(kill)")
    };
    assert_eq!(["story-7", "story-8"].map(is_kill), [true, false], "{letters}");
}

#[test]
fn publish_gives_no_advice_that_loses_an_interrupted_kill() {
    let (home, bus) = with_bus(&["--demo", "--allow-faults", "--in-flight-seconds", "4"]);
    let version = |number, story_type| {
        let mut message = snapshot("story-7", number);
        message["payload"]["story_type"] = json!(story_type);
        message["payload"].as_object_mut().unwrap().remove("lifecycle");
        message
    };
    let publish = |message: &Value| {
        let file = home.path("message.json");
        std::fs::write(&file, message.to_string()).unwrap();
        let (_, out, err) = run(&home, &["publish", file.to_str().unwrap()]);
        out + &err
    };
    assert!(publish(&version(1, "PLANNED")).starts_with("accepted"));
    assert!(publish(&version(1, "PLANNED")).contains("-> if the story lacks your change"));

    let kill = version(2, "KILLED");
    let mut operator = bus.log_in(&bus.credentials, "operator");
    operator.post("/v1/testing/faults", &json!({"fault": "interrupt_publish"}));
    let mut producer = bus.log_in(&bus.credentials, "producer");
    // After a slow sync, the bus has no time left to publish, and asks for a retry.
    wait_for("interruption", || {
        let answer = producer.try_post("/v1/jwt/messages", &kill, "");
        let refusal = answer.inspect(|answer| assert_eq!(answer.status, 503, "{answer:?}"));
        refusal.is_none().then_some(())
    });
    let said = wait_for("the end of the attempt", || {
        Some(publish(&version(2, "PLANNED"))).filter(|said| said.contains("takes the story down"))
    });
    assert!(!said.contains("->"), "{said}");

    assert!(publish(&version(3, "ARCHIVED")).starts_with("accepted"));
    assert!(publish(&kill).contains("-> consumers may lack this takedown"));
    assert!(publish(&version(4, "KILLED")).starts_with("accepted"));
    // The bus may have sent a blank takedown after the archiving.
    let pulled = done(&home, &["pull", "--json"]);
    let count = |text: &str| pulled.matches(text).count();
    assert_eq!(count("KILLED") - count("WITHDRAWN"), 1);
}
