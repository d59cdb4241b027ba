//! A restart with the same file, after admins have changed the bus.

use serde_json::Value;
use storybus_testkit::SeededRandom;

use super::{done, json, save, serve, text};
use crate::bus::{Bus, Home, wait_for};
use crate::client::{Client, snapshot};
use crate::sender::bare;
use crate::verbs::told;

const SEEDS: u64 = 6;

/// A bus answers before it has written its log.
fn logged(home: &Home, text: &str) {
    wait_for(text, || home.read("err").contains(text).then_some(()));
}
const RESTARTS: u32 = 2;
const LEFT_ALONE: &str = "a change that was made on the bus stays";

const FILE: &str = r#"
[[workspaces]]
name = "news"
producers = [{ name = "planning", system_ids = ["demo-ncs"], message_types = ["*"] }]
consumers = [{ name = "rundown" }]
"#;

fn operator(home: &Home, bus: &Bus) -> Client {
    bus.log_in(
        &serde_json::from_str(&home.read("kept.json")).unwrap(),
        "operator",
    )
}

/// The exit code of a start that must end by itself.
fn refused_start(home: &Home, file: &str) -> i32 {
    let mut bus = Bus {
        child: storybus_testkit::process::Process::spawn(&mut home.serve_command(&["--definitions", file]))
            .unwrap(),
        credentials: Value::Null,
    };
    bus.end().code().unwrap()
}

/// One change, to one of these workspaces and clients. The bus may refuse it.
fn change_something(
    admin: &mut Client,
    random: &SeededRandom,
    [workspace, producer, consumer, hook]: &[String; 4],
) {
    let pick = |end: usize| usize::try_from(random.next_u64() % 1024).unwrap() % end;
    let name = ["planning", "rundown", "rundown ", "news", "desk"][pick(5)];
    let changes = [
        (workspace, json!({"name": name})),
        (workspace, json!({"snapshot_days": 365})),
        (
            workspace,
            json!({"snapshot_days": 90, "strict_message_types": true}),
        ),
        (producer, json!({"name": name})),
        (producer, json!({"rate": {"per_second": 500, "burst": 500}})),
        (consumer, json!({"name": name})),
        (
            consumer,
            json!({"message_types": ["story.*"], "max_receives": 20}),
        ),
        (consumer, json!({"paused": true})),
        (
            hook,
            json!({"push_url": "http://127.0.0.2:1/", "push_headers": ["X-Key: other"]}),
        ),
        (hook, json!({"push_url": null})),
    ];
    let answer = match changes.get(pick(changes.len() + 1)) {
        Some((path, members)) => admin.patch(path, members),
        None => admin.post(&format!("{workspace}/consumers"), &json!({"name": name})),
    };
    assert!(answer.status < 300, "{answer:?}");
}

#[test]
fn a_restart_undoes_no_change_of_an_admin() {
    let mut left_alone = 0;
    for seed in 0..SEEDS {
        let (home, random) = (Home::new(), SeededRandom::new(seed));
        // Nothing is sent to the endpoints.
        let flags = ["--no-push", "--push-allow", "127.0.0.0/8"];
        let first = serve(&home, &flags);
        let hook = "{ name = 'hook', push_url = 'http://127.0.0.1:1/', push_headers = ['X-Key: own'] }";
        let with_hook = FILE.replace("\"rundown\" }", &format!("\"rundown\" }}, {hook}"));
        let created = json(&home, &["apply", &save(&home, with_hook)]);
        let id = |index: usize| text(&created, &format!("/changes/{index}/id"));
        let workspace = format!("/v1/admin/tenants/{}", id(0));
        let paths = [
            workspace.clone(),
            format!("{workspace}/producers/{}", id(1)),
            format!("{workspace}/consumers/{}", id(2)),
            format!("{workspace}/consumers/{}", id(3)),
        ];
        let export = [&["export"][..], &["export", "--ids"]][usize::from(seed % 3 == 2)];
        let file = save(&home, done(&home, export));
        let flags = [&flags[..], &["--definitions", &file]].concat();
        first.kill();

        let mut bus = serve(&home, &flags);
        for round in 1..=RESTARTS {
            let mut producer = bus.connect();
            producer.log_in(id(1), text(&created, "/changes/1/client_secret"));
            assert_eq!(producer.publish(&snapshot(&format!("s{round}"), 1)).status, 202);
            let mut admin = operator(&home, &bus);
            for _ in 0..3 {
                change_something(&mut admin, &random, &paths);
            }
            let before = done(&home, &["export", "--ids"]);
            bus.kill();

            bus = serve(&home, &flags);
            let mut admin = operator(&home, &bus);
            assert_eq!(done(&home, &["export", "--ids"]), before, "seed {seed}");
            for consumer in &paths[2..] {
                assert_eq!(
                    admin.get(&format!("{consumer}/queue")).body["visible"],
                    round,
                    "seed {seed}"
                );
            }
            for story in 1..=round {
                let last = admin.get(&format!("{workspace}/stories/s{story}/snapshot"));
                assert_eq!(last.status, 200, "seed {seed}: {last:?}");
            }
        }
        assert!(bus.stop().success());
        left_alone += home.read("err").matches(LEFT_ALONE).count();
    }
    assert!(left_alone > 0);
}

fn names(home: &Home, kind: &str) -> Vec<String> {
    let list = json(home, &[kind, "list", "-w", "news"]);
    let all = list[kind].as_array().unwrap().iter();
    let mut names = Vec::from_iter(all.map(|it| text(it, "/name").to_owned()));
    names.sort();
    names
}

#[test]
fn an_edit_changes_only_its_own_setting() {
    let home = Home::new();
    let original = FILE.replace("\"rundown\" }", "\"rundown\" }, { name = 'partner' }");
    let file = save(&home, &original);
    let flags = ["--no-push", "--push-allow", "127.0.0.1", "--definitions", &file];
    let bus = serve(&home, &flags);
    let endpoint = "http://127.0.0.1:1/?key=hush";
    let changes = ["--name", "running order", "--type", "story.*", "--push", endpoint];
    done(
        &home,
        &[&["consumers", "update", "rundown"][..], &changes].concat(),
    );
    done(&home, &["consumers", "delete", "partner", "--yes"]);
    bus.kill();

    // The record is a part of a backup, and comments and line ends are no change.
    for words in [["backup", "data", "copy"], ["restore", "copy", "restored"]] {
        assert_eq!(told(&bare(&home, &words).output().unwrap()).0, 0);
    }
    std::fs::remove_dir_all(home.path("data")).unwrap();
    std::fs::rename(home.path("restored"), home.path("data")).unwrap();
    let edited = (original.replace("\"rundown\"", "\"rundown\", max_receives = 9"))
        .replace("'partner' }", "'partner', max_receives = 9 }, { name = 'web' }");
    save(&home, format!("# The bus\n{edited}").replace('\n', "\r\n"));
    let bus = serve(&home, &flags);
    assert_eq!(names(&home, "consumers"), ["running order", "web"]);
    let shown = json(&home, &["consumers", "show", "running order"]);
    let settings = ["max_receives", "message_types", "push_url"].map(|name| &shown[name]);
    assert_eq!(json!(settings), json!([9, ["story.*"], endpoint]));
    assert!(bus.stop().success());
    let log = home.read("err");
    for named in [
        r#""settings":"max_receives""#,
        "the bus keeps its own message_types, name, push_url",
        "it was deleted on the bus",
    ] {
        assert!(log.contains(named) && !log.contains("hush"), "{log}");
    }

    // A line that is removed is an edit too, and `apply` still applies everything.
    save(&home, &original);
    let _bus = serve(&home, &flags);
    assert_eq!(
        json(&home, &["consumers", "show", "running order"])["max_receives"],
        5
    );
    done(&home, &["apply", &file]);
    assert!(names(&home, "consumers").contains(&"partner".to_owned()));
}

#[test]
fn an_edited_header_goes_only_to_the_host_of_the_file() {
    let hook = |name| {
        format!("{{ name = '{name}', push_url = 'http://127.0.0.1:1/', push_headers = ['X-One: a'] }}")
    };
    let hooks = ["moved", "removed", "untouched"].map(hook).join(", ");
    let (home, original) = (Home::new(), FILE.replace("{ name = \"rundown\" }", &hooks));
    let file = save(&home, &original);
    let flags = ["--no-push", "--push-allow", "127.0.0.0/8", "--definitions", &file];
    let bus = serve(&home, &flags);
    std::fs::write(home.path("headers"), "X-Own: b").unwrap();
    let moved = ["--push", "http://127.0.0.2:1/", "--push-headers-file", "headers"];
    done(&home, &[&["consumers", "update", "moved"][..], &moved].concat());
    done(&home, &["consumers", "update", "removed", "--push", ""]);
    bus.kill();

    save(&home, original.replace("X-One", "X-Two"));
    let _bus = serve(&home, &flags);
    let headers = |name| json(&home, &["consumers", "show", name])["push_headers"].take();
    let shown = ["moved", "removed", "untouched"].map(headers);
    assert_eq!(json!(shown), json!([["X-Own"], [], ["X-Two"]]));
}

#[test]
fn an_edit_that_was_applied_in_part_can_be_taken_back() {
    let home = Home::new();
    let original = FILE.replace("\"rundown\" }", "'rundown', message_types = ['story.context'] }");
    let file = save(&home, &original);
    serve(&home, &["--definitions", &file]).kill();
    // The credentials of the new client cannot be written.
    std::fs::remove_dir_all(home.path("data/clients")).unwrap();
    std::fs::write(home.path("data/clients"), "").unwrap();
    save(
        &home,
        original.replace("['story.context'] }", "['*'] }, { name = 'web' }"),
    );
    assert_ne!(refused_start(&home, &file), 0);
    assert!(home.read("err").contains("updated from the definitions"));

    save(&home, &original);
    let _bus = serve(&home, &["--definitions", &file]);
    let shown = json(&home, &["consumers", "show", "rundown"]);
    assert_eq!(shown["message_types"], json!(["story.context"]));
    assert!(is_disabled(&home, "consumers", "web"));
}

#[test]
fn a_deleted_workspace_stays_deleted_when_its_clients_are_edited() {
    let home = Home::new();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    for (kind, name) in [
        ("consumers", "rundown"),
        ("producers", "planning"),
        ("workspaces", "news"),
    ] {
        done(&home, &[kind, "delete", name, "--yes"]);
    }
    bus.kill();
    save(
        &home,
        FILE.replace(
            "\"rundown\" }",
            "\"rundown\", max_receives = 9 }, { name = 'web' }",
        ),
    );
    let _bus = serve(&home, &["--definitions", &file]);
    assert_eq!(json(&home, &["workspaces", "list"])["tenants"], json!([]));
    logged(&home, "its workspace was deleted on the bus");
}

#[test]
fn a_fixed_secret_is_set_only_when_the_file_changes_it() {
    let home = Home::new();
    let with = |secret: &str| {
        FILE.replace(
            "\"rundown\"",
            &format!("'rundown', id = 'c-run', secret = '{secret}'"),
        )
    };
    let file = save(&home, with("first-secret"));
    let secrets = || json(&home, &["secrets", "list", "rundown"])["secrets"].clone();
    serve(&home, &["--definitions", &file]).kill();
    assert!(
        !home
            .read("data/definitions-applied.json")
            .contains("first-secret")
    );
    std::fs::remove_dir_all(home.path("data/clients")).unwrap();
    let bus = serve(&home, &["--definitions", &file]);
    assert!(home.read("data/clients/c-run.json").contains("first-secret"));
    done(
        &home,
        &[
            "secrets",
            "delete",
            "rundown",
            text(&secrets(), "/0/secret_id"),
            "--yes",
        ],
    );
    bus.kill();

    let bus = serve(&home, &["--definitions", &file]);
    assert_eq!(secrets(), json!([]));
    bus.kill();
    save(&home, with("second-secret"));
    serve(&home, &["--definitions", &file])
        .connect()
        .log_in("c-run", "second-secret");
}

#[test]
fn an_edit_that_conflicts_stops_each_start() {
    let home = Home::new();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    done(
        &home,
        &[
            "producers",
            "create",
            "wire",
            "--system-id",
            "wire-1",
            "--type",
            "*",
        ],
    );
    bus.kill();
    save(&home, FILE.replace("\"demo-ncs\"", "\"demo-ncs\", \"wire-1\""));
    assert_eq!([refused_start(&home, &file), refused_start(&home, &file)], [2, 2]);
    save(&home, format!("{FILE}[[operators]]\nname = 'night desk'\n"));
    assert_eq!(refused_start(&home, &file), 2);
    assert!(home.read("err").contains("role: a new operator needs one"));
}

#[test]
fn a_start_and_apply_keep_snapshot_days_when_their_line_is_removed() {
    let home = Home::new();
    let days = || json(&home, &["workspaces", "show", "news"])["snapshot_days"].clone();
    let file = save(&home, FILE.replace("\"news\"", "\"news\"\nsnapshot_days = 365"));
    serve(&home, &["--definitions", &file]).kill();
    save(&home, FILE);
    let _bus = serve(&home, &["--definitions", &file]);
    assert_eq!(days(), 365);
    logged(&home, "Add `snapshot_days = 365`");
    done(&home, &["apply", &file]);
    assert_eq!(days(), 365);
}

#[test]
fn a_record_that_cannot_be_used_stops_no_start_and_undoes_nothing() {
    let home = Home::new();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    done(&home, &["consumers", "delete", "rundown", "--yes"]);
    bus.kill();
    let record = home.path("data/definitions-applied.json");
    std::fs::remove_file(&record).unwrap();
    std::fs::create_dir(&record).unwrap();
    let _bus = serve(&home, &["--definitions", &file]);
    assert_eq!(names(&home, "consumers"), [] as [&str; 0]);
    logged(&home, "cannot be read");
    logged(&home, "cannot record");
}

fn is_disabled(home: &Home, kind: &str, name: &str) -> bool {
    json(home, &[kind, "show", name])["disabled"] == true
}

#[test]
fn a_client_that_leaves_the_file_is_disabled_once_and_enabled_when_it_returns() {
    let home = Home::new();
    let operators = "[[operators]]\nname = 'first operator'\n[[operators]]\nname = 'eve'\nrole = 'admin'\n";
    let whole = format!("{FILE}{operators}");
    let file = save(&home, &whole);
    let flags = ["--definitions", &file];
    serve(&home, &flags).kill();
    let clients = [
        ("producers", "planning"),
        ("consumers", "rundown"),
        ("operators", "eve"),
    ];
    let disabled = || clients.map(|(kind, name)| is_disabled(&home, kind, name));

    // The first operator still answers.
    save(&home, "[[operators]]\nname = 'other'\nrole = 'viewer'");
    let bus = serve(&home, &flags);
    assert_eq!(disabled(), [true; 3]);
    logged(&home, "has left the definitions");
    done(&home, &["consumers", "update", "rundown", "--enable"]);
    bus.kill();
    let _bus = serve(&home, &flags);
    assert_eq!(disabled(), [true, false, true]);

    // The admin's own disabling stays.
    done(&home, &["consumers", "update", "rundown", "--disable"]);
    done(&home, &["apply", &save(&home, &whole)]);
    assert_eq!(disabled(), [false, true, false]);
}

#[test]
fn a_renamed_entry_gets_each_message_once() {
    let home = Home::new();
    let file = save(&home, FILE);
    let flags = ["--definitions", &file];
    let bus = serve(&home, &flags);
    done(&home, &["consumers", "update", "rundown", "--name", "order"]);
    bus.kill();

    // The file follows the bus.
    save(&home, FILE.replace("rundown", "order"));
    let bus = serve(&home, &flags);
    assert!(!is_disabled(&home, "consumers", "order"));
    // Another file renames it, and the start's file has no id.
    let other = done(&home, &["export", "--ids"]).replace("\"order\"", "\"other\"");
    std::fs::write(home.path("other.toml"), other).unwrap();
    done(&home, &["apply", "other.toml"]);
    bus.kill();
    let bus = serve(&home, &flags);
    assert_eq!(names(&home, "consumers"), ["other"]);
    assert!(!is_disabled(&home, "consumers", "other"));
    bus.kill();

    save(&home, FILE.replace("rundown", "desk"));
    let _bus = serve(&home, &flags);
    assert_eq!(
        ["other", "desk"].map(|it| is_disabled(&home, "consumers", it)),
        [true, false]
    );
}

#[test]
fn the_last_admin_may_leave_the_file() {
    let home = Home::new();
    let chief = "[[operators]]\nname = 'chief'\nid = 'o-chief'\nsecret = 'chief-secret'\nrole = 'admin'\n";
    let file = save(
        &home,
        format!("{chief}[[operators]]\nname = 'first operator'\ndisabled = true\n"),
    );
    serve(&home, &["--definitions", &file]).kill();
    save(&home, "[[operators]]\nname = 'other'\nrole = 'viewer'");
    let bus = serve(&home, &["--definitions", &file]);
    bus.connect().log_in("o-chief", "chief-secret");
    logged(&home, "stays enabled");
}

#[test]
fn what_another_file_has_applied_outlasts_a_start_with_the_unchanged_one() {
    let home = Home::new();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    let other = FILE
        .replace("[\"demo-ncs\"]", "['moved']")
        .replace("\"rundown\"", "'rundown', topic_prefixes = ['som.story.sport']");
    std::fs::write(home.path("other.toml"), other).unwrap();
    done(&home, &["apply", "other.toml"]);
    // The start's file conflicts with this producer.
    done(
        &home,
        &["producers", "create", "heir", "--system-id=demo-ncs", "--type=*"],
    );
    bus.kill();
    let _bus = serve(&home, &["--definitions", &file]);
    let rundown = json(&home, &["consumers", "show", "rundown"]);
    assert_eq!(rundown["topic_prefixes"], json!(["som.story.sport"]));
}

#[test]
fn what_was_applied_before_the_file_arrived_or_with_fixed_secrets_is_no_edit() {
    for partner in [
        "name = 'partner'",
        "name = 'partner', id = 'c-partner', secret = 'hush-hush'",
    ] {
        let home = Home::new();
        let file = save(&home, FILE);
        let flags = ["--allow-fixed-secrets", "--definitions", &file];
        let bus = serve(&home, &flags);
        let next = FILE.replace("\"rundown\" }", &format!("'rundown' }}, {{ {partner} }}"));
        std::fs::write(home.path("next.toml"), &next).unwrap();
        done(&home, &["apply", "next.toml"]);
        save(&home, next);
        done(&home, &["consumers", "delete", "partner", "--yes"]);
        bus.kill();
        let _bus = serve(&home, &flags);
        assert_eq!(names(&home, "consumers"), ["rundown"]);
    }
}
