//! The present state of stories, as a vendor and an admin use it.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use super::{done, fails, json, text};
use crate::bus::{BINARY, Bus, Home, pause, wait_for};
use crate::client::{Client, snapshot};
use crate::verbs::{told, with_bus};

const STORIES: u32 = 150;

/// Runs a command with a client's own credentials, and no others.
fn as_client(home: &Home, bus: &Bus, client: &Value, words: &[&str]) -> (i32, String, String) {
    let output = isolated_command(BINARY)
        .args(words)
        .env_clear()
        .env("STORYBUS_URL", bus.text("/base_url"))
        .env("STORYBUS_CLIENT_ID", text(client, "/client_id"))
        .env("STORYBUS_CLIENT_SECRET", text(client, "/client_secret"))
        .current_dir(home.folder.path())
        .output();
    told(&output.unwrap())
}

fn publish_round(producer: &mut Client, number: u32) {
    for story in 0..STORIES {
        assert_eq!(
            producer.publish(&snapshot(&format!("s{story}"), number)).status,
            202
        );
    }
}

/// Empties a queue, and returns the sequence number that came last for each story.
fn last_seen(bus: &Bus, tenant: &str, client: &Value) -> BTreeMap<String, Value> {
    let (mut consumer, id) = (bus.connect(), text(client, "/client_id"));
    consumer.log_in(id, text(client, "/client_secret"));
    let (base, mut seen) = (format!("/v1/tenants/{tenant}/consumers/{id}"), BTreeMap::new());
    loop {
        let messages = consumer.get(&format!("{base}/messages?max=10")).body["messages"].take();
        let messages = messages.as_array().unwrap();
        if messages.is_empty() {
            return seen;
        }
        for payload in messages.iter().map(|message| &message["envelope"]["payload"]) {
            seen.insert(
                text(payload, "/story_id").to_owned(),
                payload["sequence_number"].clone(),
            );
        }
        let handles = Vec::from_iter(messages.iter().map(|message| &message["receipt_handle"]));
        consumer.post(&format!("{base}/ack"), &json!({"receipt_handles": handles}));
    }
}

#[test]
fn a_vendor_joins_a_busy_bus_and_is_current_after_one_command() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    publish_round(&mut producer, 1);
    publish_round(&mut producer, 2);
    let vendor = json(&home, &["consumers", "create", "vendor"]);
    let run = |words: &[&str]| as_client(&home, &bus, &vendor, words);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            for story in (0..STORIES).step_by(2) {
                assert_eq!(producer.publish(&snapshot(&format!("s{story}"), 3)).status, 202);
                pause(5);
            }
        });
        let (code, out, err) = run(&["replay", "--latest", "--wait"]);
        assert_eq!(code, 0, "{out}{err}");
    });
    let present = (0..STORIES).map(|story| (format!("s{story}"), json!(3 - story % 2)));
    assert_eq!(last_seen(&bus, bus.text("/tenant"), &vendor), present.collect());

    assert!(run(&["stories", "snapshot", "s1"]).1.contains("Headline 2"));
    for words in [
        &["queue"][..],
        &["dead-letters", "list"],
        &["redrive", "--all", "--dry-run"],
    ] {
        let (code, out, err) = run(words);
        assert_eq!(code, 0, "{words:?}: {out}{err}");
    }
    assert!(run(&["queue", "demo consumer"]).2.contains("only its own queue"));
    done(&home, &["consumers", "update", "vendor", "--no-self-service"]);
    assert!(
        run(&["replay", "--latest"])
            .2
            .contains("consumer.self_service_disabled")
    );
}

#[test]
fn a_replay_of_the_latest_continues_after_kills() {
    let (home, mut bus) = with_bus(&["--demo"]);
    let first = bus.credentials.clone();
    publish_round(&mut bus.log_in(&first, "producer"), 1);
    let (tenant, vendor) = (
        text(&first, "/tenant"),
        json(&home, &["consumers", "create", "vendor", "--from-latest"]),
    );
    for n in 0..4 {
        pause(n * 7);
        bus.kill();
        bus = home.serve();
    }
    let mut operator = bus.log_in(&first, "operator");
    let job = wait_for("the job's end", || {
        let job = operator.get(&format!("/v1/admin/tenants/{tenant}/jobs")).body["jobs"][0].take();
        (job["state"] == "done").then_some(job)
    });
    assert_eq!(job["moved"], STORIES);
    assert_eq!(last_seen(&bus, tenant, &vendor).len(), STORIES as usize);
}

fn files_with(folder: &Path, word: &str) -> Vec<String> {
    let search = |path: &Path| match std::fs::read(path) {
        Ok(bytes) if bytes.windows(word.len()).any(|part| part == word.as_bytes()) => {
            vec![path.display().to_string()]
        }
        Err(_) if path.is_dir() => files_with(path, word),
        _ => Vec::new(),
    };
    std::fs::read_dir(folder)
        .unwrap()
        .flat_map(|entry| search(&entry.unwrap().path()))
        .collect()
}

#[test]
fn an_erased_story_is_in_no_file_and_no_log_and_stays_away() {
    let (home, bus) = with_bus(&["--demo"]);
    // The bus closes a connection that is idle during the slow commands.
    let producer = || bus.log_in(&bus.credentials, "producer");
    let mut secret = snapshot("trial", 1);
    secret["payload"]["headline"] = json!("Witness Jane Roe");
    secret["payload"]["slug"] = json!("Jane Roe");
    secret["payload"]["story_meaning"] = json!({"who": "Jane Roe"});
    secret["payload"]["extensions"] = json!({"com.example.Jane Roe": "Jane Roe"});
    secret["originating_system"]["system_name"] = json!("Jane Roe");
    secret["topic"] = json!("som.Jane Roe");
    for message in [&secret, &snapshot("other", 1)] {
        assert_eq!(producer().publish(message).status, 202);
    }
    let queue = format!(
        "tenants/{}/consumers/{}",
        bus.text("/tenant"),
        bus.text("/consumer/client_id")
    );
    let [mut consumer, mut operator] = ["consumer", "operator"].map(|who| bus.log_in(&bus.credentials, who));
    let received = consumer.get(&format!("/v1/{queue}/messages?max=1")).body;
    let rejection =
        json!({"receipt_handles": [received["messages"][0]["receipt_handle"]], "reason": "Jane Roe"});
    consumer.post(&format!("/v1/{queue}/reject"), &rejection);
    let redrive = operator
        .post(
            &format!("/v1/admin/{queue}/redrives"),
            &json!({"reason": "Jane Roe"}),
        )
        .body;
    assert_eq!(
        json(&home, &["jobs", "wait", text(&redrive, "/job_id")])["moved"],
        1
    );
    assert_eq!(producer().publish(&snapshot("trial", 2)).status, 409);
    done(&home, &["replay", "demo consumer", "--latest", "--wait"]);
    assert!(done(&home, &["stories", "list", "--json"]).contains("Jane Roe"));
    assert!(!files_with(home.folder.path(), "Jane Roe").is_empty());

    fails(
        &home,
        &["stories", "erase", "trial"],
        2,
        &["Jane Roe\" has 1 message", "ackups", "--yes"],
    );
    assert_eq!(
        json(&home, &["stories", "erase", "trial", "--yes", "--wait"])["state"],
        "done"
    );
    assert_eq!(files_with(home.folder.path(), "Jane Roe"), [""; 0]);
    assert_eq!(producer().publish(&secret).body["duplicate"], true);
    assert_eq!(producer().publish(&snapshot("trial", 2)).rule(), "story.erased");
    assert_eq!(files_with(home.folder.path(), "Jane Roe"), [""; 0]);
    let seen = last_seen(&bus, bus.text("/tenant"), &bus.credentials["consumer"]);
    assert_eq!(json!(seen), json!({"other": 1, "trial": 2}));
    assert!(done(&home, &["stories", "erasures"]).contains("trial"));
    let erasures = json(&home, &["stories", "erasures"]);
    let job = erasures["erasures"][0]["job_id"].as_str().unwrap();
    let (shown, kill) = (
        done(&home, &["jobs", "show", job]),
        text(&erasures, "/erasures/0/kill_message_id"),
    );
    assert!(shown.contains("demo consumer") && shown.contains(kill));
    assert!(done(&home, &["message", "show", kill]).contains("acknowledged"));
    for words in [
        &["jobs", "list"][..],
        &["jobs", "list", "--json"],
        &["jobs", "show", job],
        &["jobs", "wait", job],
    ] {
        let out = done(&home, words);
        assert!(out.contains("erasure") && out.contains("trial"), "{out}");
    }
    assert!(
        super::run(&home, &["jobs", "cancel", job])
            .2
            .contains("the job is over")
    );

    done(&home, &["stories", "reset", "trial", "--yes"]);
    assert_eq!(producer().publish(&snapshot("trial", 1)).status, 202);
    done(&home, &["stories", "hand-over", "trial", "demo producer"]);
}

#[test]
fn the_demo_plays_every_type_and_its_faults_and_can_be_repeated_and_removed() {
    let (home, _bus) = with_bus(&["--demo"]);
    for _ in 0..3 {
        let out = done(&home, &["demo", "--pause-ms", "0"]);
        for event in ["duplicate", "refused", "dead letter", "done"] {
            assert_eq!(
                out.lines()
                    .filter(|line| line.starts_with(event) && line.contains("/console/"))
                    .count(),
                1,
                "{out}"
            );
        }
        assert!(out.contains("have received every message"), "{out}");
    }
    let activity = done(&home, &["activity", "--json", "--workspace", "Coast News (demo)"]);
    assert!(
        storybus_core::examples::types().all(|(name, _)| activity.contains(name)),
        "{activity}"
    );
    assert_eq!(json(&home, &["stories", "list"])["stories"], json!([]));
    done(
        &home,
        &[
            "redrive",
            "graphics",
            "--wait",
            "--all",
            "--workspace",
            "Coast News (demo)",
        ],
    );
    let out = done(&home, &["demo", "--receive"]);
    assert!(out.contains("have received 3 messages"), "{out}");
    for removed in [true, false] {
        assert_eq!(json(&home, &["demo", "--remove"])["removed"], removed);
    }
}

#[test]
fn the_commands_for_a_new_client_work_in_an_empty_shell() {
    let (home, _bus) = with_bus(&["--demo"]);
    let name = "Bob's \"$(touch x)\" `desk` \\ ; é!";
    let system = format!("--system-id=-{name}");
    for (file, words, expected) in [
        (
            "a",
            vec!["producers", "create", name, &system, "--type", "link.*"],
            "link.",
        ),
        (
            "b",
            vec![
                "producers",
                "create",
                "own",
                "--system-id",
                "own",
                "--type",
                "desk.note",
            ],
            "The login works",
        ),
        ("c", vec!["consumers", "create", name], "dead letters"),
        (
            "d",
            vec!["consumers", "create", "hook", "--push", "https://hook.invalid/"],
            "dead letters",
        ),
    ] {
        let file = home.path(file);
        let out = done(
            &home,
            &[&words[..], &["--setup-file", file.to_str().unwrap()]].concat(),
        );
        let commands = std::fs::read_to_string(&file).unwrap();
        let secret = commands.lines().nth(2).unwrap().split('\'').nth(1).unwrap();
        assert!(!out.contains(secret));
        assert!(commands.contains("export STORYBUS_WORKSPACE='w"), "{words:?}");
        let (folder, programs) = (
            tempfile::tempdir().unwrap(),
            std::path::Path::new(crate::bus::BINARY).parent().unwrap(),
        );
        let mut shell = isolated_command("/bin/sh");
        shell.env_clear().env("PATH", programs).current_dir(&folder);
        let (code, out, err) = crate::verbs::told(&shell.args(["-ec", &commands]).output().unwrap());
        assert!(code == 0 && out.contains(expected), "{words:?}: {out}{err}");
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
    }
}

#[tokio::test]
async fn an_inbox_that_is_given_only_the_envelope_follows_a_reset() {
    use sqlx::Connection as _;
    use storybus_sender::inbox::InboxOutcome::{Handled, Outdated};

    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let login = ["/base_url", "/consumer/client_id", "/consumer/client_secret"].map(|it| bus.text(it));
    let config = storybus_client::BusConfig::new(login[0], login[1], storybus_client::Secret::new(login[2]));
    let consumer = storybus_client::Consumer::new(config).unwrap();
    let (inbox, mut outcomes) = (storybus_sender::Inbox::new("site"), Vec::new());
    let mut db = sqlx::SqliteConnection::connect("sqlite::memory:").await.unwrap();
    inbox.create_table(&mut db).await.unwrap();
    for number in [200, 201] {
        assert_eq!(producer.publish(&snapshot("trial", number)).status, 202);
    }
    done(&home, &["stories", "reset", "trial", "--yes"]);
    assert_eq!(producer.publish(&snapshot("trial", 2)).status, 202);

    let received = consumer.receive().await.unwrap();
    for n in [0, 2, 1] {
        let handled = inbox.handle(
            &mut db,
            received[n].envelope(),
            async |_| Ok::<_, sqlx::Error>(()),
        );
        outcomes.push(handled.await.unwrap());
    }
    assert_eq!(outcomes, [Handled, Handled, Outdated]);
}

#[test]
fn the_operator_and_the_vendor_both_see_a_refusal() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let accepted = snapshot("trial", 1);
    assert_eq!(producer.publish(&accepted).status, 202);
    assert_eq!(json(&home, &["status"])["producers"], json!([]));
    let mut wrong = snapshot("trial", 2);
    wrong["payload"]["desk"] = json!("sport");
    let rule = "story-context.additionalProperties";
    assert_eq!(producer.publish(&wrong).status, 400);

    let status = done(&home, &["status", "--hints"]);
    assert!(
        status.contains("demo producer") && status.contains("1 message refused since"),
        "{status}"
    );
    assert_eq!(
        text(&json(&home, &["status"]), "/producers/0/refusals/rule"),
        rule
    );
    let shown = done(&home, &["stories", "show", "trial"]);
    for words in [
        text(&accepted, "/payload/headline"),
        "its newest snapshot",
        "no snapshot",
        rule,
    ] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
    let shown = json(&home, &["stories", "show", "trial"]);
    assert_eq!(text(&shown, "/status/refused_snapshot/rule"), rule);

    for (words, code, expected) in [
        (&["activity"][..], 0, rule),
        (
            &["message", "show", text(&accepted, "/message_id")],
            0,
            "published",
        ),
        (&["message", "show", text(&wrong, "/message_id")], 3, rule),
        (&["activity", "--producer", "another"], 2, "only its own"),
    ] {
        let (got, out, err) = as_client(&home, &bus, &bus.credentials["producer"], words);
        assert!(
            got == code && format!("{out}{err}").contains(expected),
            "{words:?}: {got} {out}{err}"
        );
    }
}

#[test]
fn dead_letters_are_deleted_by_id_by_reason_or_all() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let messages = ["a", "b", "c", "d"].map(|story| snapshot(story, 1));
    for (message, reason) in messages.iter().zip(["no map", "no map", "no font", "no font"]) {
        producer.publish(message);
        done(&home, &["pull", "--reject", reason]);
    }
    let delete = ["dead-letters", "delete", "demo consumer"];
    fails(&home, &[&delete[..], &["--all"]].concat(), 2, &["4 dead letters"]);
    for (choice, deleted) in [
        (&["--message", text(&messages[0], "/message_id")][..], 1),
        (&["--reason", "no map"], 1),
        (&["--all"], 2),
    ] {
        let answer = json(&home, &[&delete[..], choice, &["--yes"]].concat());
        assert_eq!(answer["deleted"], deleted, "{choice:?}");
    }
}
