//! A restart with the same file, after admins have changed the bus.

use serde_json::Value;
use storybus_testkit::SeededRandom;

use super::{done, json, save, serve, text};
use crate::bus::{Bus, Home};
use crate::client::{Client, snapshot};
use crate::sender::bare;
use crate::verbs::told;

const SEEDS: u64 = 6;
const RESTARTS: u32 = 2;
const NOT_APPLIED: &str = "nothing of the definitions was applied";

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
fn after_any_changes_the_bus_starts_with_its_export_and_has_lost_nothing() {
    let (mut conflicts, mut kept_times) = (0, 0);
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
            // A test cannot wait for a snapshot to expire, so it looks at the time for which it is kept.
            let days = admin.get(&workspace).body["snapshot_days"].clone();
            bus.kill();

            bus = serve(&home, &flags);
            let mut admin = operator(&home, &bus);
            assert_eq!(admin.get(&workspace).body["snapshot_days"], days, "seed {seed}");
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
        conflicts += home.read("err").matches(NOT_APPLIED).count();
        kept_times += home.read("err").matches("omits snapshot_days").count();
    }
    assert!(conflicts > 0 && kept_times > 0, "{conflicts} {kept_times}");
}

#[test]
fn only_a_changed_file_stops_the_start_and_the_advice_corrects_it() {
    let home = Home::new();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    done(&home, &["producers", "update", "planning", "--name", "desk"]);
    done(&home, &["consumers", "update", "rundown", "--max-receives", "9"]);
    bus.kill();

    // A start that was refused does not count as having applied its file.
    save(&home, FILE.replace("\"rundown\"", "\"rundown\", disabled = true"));
    assert_eq!([refused_start(&home, &file), refused_start(&home, &file)], [2, 2]);
    assert!(!home.read("err").contains(NOT_APPLIED));

    // The digest is a part of a backup, and comments and line ends are no change.
    for words in [["backup", "data", "copy"], ["restore", "copy", "restored"]] {
        assert_eq!(told(&bare(&home, &words).output().unwrap()).0, 0);
    }
    std::fs::remove_dir_all(home.path("data")).unwrap();
    std::fs::rename(home.path("restored"), home.path("data")).unwrap();
    save(&home, format!("# The bus\n{FILE}").replace('\n', "\r\n"));
    let bus = serve(&home, &["--definitions", &file]);
    assert_eq!(json(&home, &["consumers", "show", "rundown"])["max_receives"], 9);

    save(&home, done(&home, &["export", "--ids"]));
    assert_eq!(json(&home, &["apply", &file, "--dry-run"])["changed"], 0);
    assert!(bus.stop().success());
    assert!(serve(&home, &["--definitions", &file]).stop().success());
    let log = home.read("err");
    assert!(
        log.matches(NOT_APPLIED).count() == 1 && log.contains("storybus export --ids"),
        "{log}"
    );
}

#[test]
fn a_start_keeps_omitted_snapshot_days_and_names_the_settings_that_it_changes() {
    let home = Home::new();
    let days = || json(&home, &["workspaces", "show", "news"])["snapshot_days"].clone();
    let file = save(&home, FILE);
    let bus = serve(&home, &["--definitions", &file]);
    done(&home, &["workspaces", "update", "news", "--snapshot-days", "365"]);
    let endpoint = ["--push", "http://127.0.0.1:1/?key=hush"];
    assert!(bus.stop().success());
    assert!(!home.read("err").contains("snapshot_days"));

    let flags = ["--no-push", "--push-allow", "127.0.0.1", "--definitions", &file];
    let bus = serve(&home, &flags);
    assert_eq!(days(), 365);
    done(
        &home,
        &[
            &["consumers", "update", "rundown", "--max-receives", "9"][..],
            &endpoint,
        ]
        .concat(),
    );
    assert!(bus.stop().success());
    let log = home.read("err");
    assert!(
        log.contains("Add `snapshot_days = 365`") && !log.contains("updated from"),
        "{log}"
    );

    save(&home, FILE.replace("\"news\"", "\"news\"\nsnapshot_days = 7"));
    let bus = serve(&home, &flags);
    assert_eq!(days(), 7);
    assert!(done(&home, &["apply", &save(&home, FILE)]).contains("snapshot_days: 7 ->"));
    assert_eq!(days(), Value::Null);
    assert!(bus.stop().success());
    let log = home.read("err");
    for named in [
        r#""settings":"snapshot_days""#,
        r#""settings":"max_receives, push_url""#,
    ] {
        assert!(log.contains(named) && !log.contains("hush"), "{log}");
    }
}

#[test]
fn a_file_that_cannot_be_written_stops_no_start() {
    let home = Home::new();
    let file = save(&home, FILE);
    let digest = home.path("data/definitions-digest");
    assert!(serve(&home, &[]).stop().success());
    std::fs::create_dir(&digest).unwrap();
    assert!(serve(&home, &["--definitions", &file]).stop().success());
    assert!(
        home.read("err")
            .contains("cannot record that the definitions were applied")
    );

    std::fs::remove_dir(&digest).unwrap();
    let bus = serve(&home, &["--definitions", &file]);
    done(&home, &["consumers", "delete", "rundown", "--yes"]);
    bus.kill();
    std::fs::remove_dir_all(home.path("data/clients")).unwrap();
    std::fs::write(home.path("data/clients"), "").unwrap();
    assert!(serve(&home, &["--definitions", &file]).stop().success());
    assert!(home.read("err").contains("applied only in part"));
}
