//! `serve --definitions`, `apply` and `export`.

mod hidden_settings;
mod property;
mod restart;
mod simulation;

use serde_json::{Value, json};

use super::{done, fails, json, run, text};
use crate::bus::{Bus, Home};
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

const FILE: &str = r#"
[[workspaces]]
name = 'Harbour "News" é'
strict_message_types = true
[[workspaces.producers]]
name = "planning"
system_ids = ["demo-ncs"]
message_types = ["story.*"]
rate = { per_second = 50, burst = 100 }
[[workspaces.producers]]
name = "graphics"
system_ids = ["gfx"]
message_types = ["*"]
disabled = true
[[workspaces.consumers]]
name = "rundown"
topic_prefixes = ["som.story."]
max_receives = 3
[[operators]]
name = "pipeline"
role = "admin"
"#;

const FIXED: &str = r#"
[[workspaces]]
name = "test"
id = "w-test"
producers = [{ name = "p", id = "p-test", secret = "hush-hush", system_ids = ["demo-ncs"], message_types = ["*"] }]
consumers = [{ name = "c", id = "c-test" }]
"#;

/// Saves `bus.toml`, and returns its path.
fn save(home: &Home, content: impl AsRef<[u8]>) -> String {
    std::fs::write(home.path("bus.toml"), content).unwrap();
    home.path("bus.toml").display().to_string()
}

/// Starts a bus, perhaps again, and points the credentials that `home` keeps to it.
fn serve(home: &Home, flags: &[&str]) -> Bus {
    let bus = home.serve_with(flags);
    let kept = std::fs::read(home.path("kept.json")).map(|kept| serde_json::from_slice(&kept).unwrap());
    let mut kept: Value = kept.unwrap_or_else(|_| bus.credentials.clone());
    kept["base_url"] = bus.text("/base_url").into();
    std::fs::write(home.path("kept.json"), kept.to_string()).unwrap();
    bus
}

fn apply(home: &Home, content: impl AsRef<[u8]>) -> Value {
    json(home, &["apply", &save(home, content)])
}

#[test]
fn a_dry_run_and_a_second_run_write_nothing() {
    let (home, bus) = with_bus(&[]);
    let audit = json(&home, &["audit"]);
    assert!(done(&home, &["apply", &save(&home, FILE), "--dry-run"]).contains("5 to create"));
    assert_eq!(json(&home, &["audit"]), audit);

    let first = apply(&home, FILE);
    let mut producer = bus.connect();
    producer.log_in(
        text(&first, "/changes/1/id"),
        text(&first, "/changes/1/client_secret"),
    );
    assert_eq!(producer.publish(&snapshot("s", 1)).status, 202);

    let audit = json(&home, &["audit"]);
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [FILE.as_bytes(), windows.as_bytes(), &utf16] {
        assert_eq!(apply(&home, content)["changed"], 0);
    }
    assert_eq!(json(&home, &["audit"]), audit);
}

#[test]
fn an_export_makes_the_same_bus() {
    let (home, _bus) = with_bus(&[]);
    apply(&home, FILE);
    for export in [&["export"][..], &["export", "--json"]] {
        let exported = done(&home, export);
        assert!(
            exported.contains("per_second") && !exported.contains("secret"),
            "{exported}"
        );
        let (other, _bus) = with_bus(&["--definitions", &save(&home, &exported)]);
        assert_eq!(done(&other, export), exported);
    }
    done(&home, &["consumers", "create", "rundown"]);
    assert_eq!(apply(&home, done(&home, &["export"]))["changed"], 0);
    fails(
        &home,
        &["apply", &save(&home, FILE)],
        2,
        &["several have this name"],
    );
    let renamed = apply(
        &home,
        done(&home, &["export", "--ids"]).replace("planning", "desk"),
    );
    assert_eq!(renamed["changed"], 1);
    assert_eq!(
        json(&home, &["producers", "show", "desk"])["system_ids"],
        json!(["demo-ncs"])
    );
}

#[test]
fn an_update_resets_settings_and_swaps_systems_but_keeps_pauses_and_other_clients() {
    let (home, _bus) = with_bus(&[]);
    let out = done(
        &home,
        &["apply", &save(&home, FILE), "--credentials-dir", "clients"],
    );
    assert!(!out.contains("secret:"), "{out}");
    assert_eq!(std::fs::read_dir(home.path("clients")).unwrap().count(), 4);
    done(&home, &["consumers", "update", "rundown", "--pause"]);
    done(&home, &["consumers", "create", "by hand"]);
    let swapped = FILE
        .replace("gfx", "@")
        .replace("demo-ncs", "gfx")
        .replace('@', "demo-ncs");
    let changed = swapped.replace("max_receives", "#").replace("rate =", "#");
    let out = done(&home, &["apply", &save(&home, &changed)]);
    assert!(
        out.contains("max_receives: 3 -> 5") && out.contains("kept: consumer \"by hand\""),
        "{out}"
    );
    let planning = json(&home, &["producers", "show", "planning"]);
    assert_eq!(
        (&planning["system_ids"], &planning["rate"]),
        (&json!(["gfx"]), &Value::Null)
    );
    assert_eq!(json(&home, &["consumers", "show", "rundown"])["paused"], true);
    assert_eq!(apply(&home, changed)["changed"], 0);
}

#[test]
fn a_faulty_file_changes_nothing_and_shows_no_secret() {
    let (home, _bus) = with_bus(&["--demo"]);
    let audit = json(&home, &["audit"]);
    for (content, expected) in [
        (FILE.to_owned(), "belongs to producer \"demo producer\""),
        (
            FILE.replace("max_receives", "max_recieves"),
            "line 18: unknown field `max_recieves`",
        ),
        (FILE.replace("= 3", "= 0"), "max_receives: must be 1 to 1000"),
        (FILE.replace("graphics", "planning"), "in the file twice"),
        (FILE.replace("gfx", "demo-ncs"), "a system has one producer"),
        (FILE.replace("[[operators]]", "[operators]"), "double brackets"),
        ("// The desk\n{}".to_owned(), "JSON does not allow"),
        ("# The desk\n\n{}".to_owned(), "JSON does not allow"),
        (FIXED.to_owned(), "--allow-fixed-secrets"),
        (FIXED.replace("c-test", "p-other"), "must start with c"),
        (FIXED.replace("hush-hush", "hush hush"), "a secret must be"),
        (FIXED.replace("\"hush-hush\"", "hush-hush"), "line 5"),
        ("#".repeat(5 << 20), "more than 4194304 bytes"),
    ] {
        let (code, out, err) = run(&home, &["apply", &save(&home, content)]);
        assert!(code == 2 && err.contains(expected), "{expected}: {code} {err}");
        assert!(!(out + &err).contains("hush"), "{err}");
    }
    assert_eq!(json(&home, &["audit"]), audit);
    let other = Home::new();
    let (code, _, _) = told(
        &other
            .serve_command(&["--definitions", &save(&other, "{")])
            .output()
            .unwrap(),
    );
    assert!(code == 2 && !other.path("data").exists());
}

#[test]
fn a_restart_keeps_messages_and_generated_secrets_and_follows_a_fixed_one() {
    let home = Home::new();
    let bus = home.serve_with(&["--definitions", &save(&home, FIXED)]);
    let mut producer = bus.connect();
    producer.log_in("p-test", "hush-hush");
    assert_eq!(producer.publish(&snapshot("s", 1)).status, 202);
    assert!(bus.stop().success());

    let bus = home.serve_with(&[
        "--definitions",
        &save(&home, FIXED.replace("hush-hush", "hush-again")),
    ]);
    assert_eq!(bus.connect().try_log_in("p-test", "hush-hush").status, 401);
    bus.connect().log_in("p-test", "hush-again");
    let kept: Value = serde_json::from_str(&home.read("data/clients/c-test.json")).unwrap();
    assert_eq!(kept["base_url"], bus.text("/base_url"));
    assert_eq!(bus.log_in(&kept, "consumer").drain("w-test", "c-test").len(), 1);
    assert!(bus.stop().success());
    let log = home.read("err");
    assert_eq!(log.matches("updated from the definitions").count(), 1, "{log}");
    assert!(!log.contains("hush"), "{log}");
}

#[test]
fn an_admin_of_one_workspace_applies_no_fixed_values() {
    let (_home, bus) = with_bus(&["--demo", "--allow-fixed-secrets"]);
    let members = json!({"name": "desk", "role": "admin", "tenants": [bus.text("/tenant")]});
    let created = bus
        .log_in(&bus.credentials, "operator")
        .post("/v1/admin/operators", &members);
    let mut desk = bus.log_in(&json!({"desk": created.body}), "desk");
    assert_eq!(desk.post("/v1/testing/definitions", &json!({})).status, 403);
}

#[test]
fn only_operators_apply_fixed_values_and_only_clients_get_a_deleted_id_again() {
    let (home, bus) = with_bus(&["--allow-fixed-secrets"]);
    assert_eq!(
        json(&home, &["apply", &save(&home, FIXED), "--dry-run"])["changed"],
        3
    );
    for (round, created) in [(1, 3), (2, 2)] {
        assert_eq!(apply(&home, FIXED)["changed"], created);
        assert_eq!(apply(&home, FIXED)["changed"], 0);
        let mut producer = bus.connect();
        assert_eq!(producer.post("/v1/testing/definitions", &json!({})).status, 401);
        producer.log_in("p-test", "hush-hush");
        assert_eq!(producer.post("/v1/testing/definitions", &json!({})).status, 403);
        assert_eq!(producer.publish(&snapshot("s", round)).status, 202);
        assert_eq!(json(&home, &["queue", "c-test"])["visible"], 1);
        fails(
            &home,
            &["apply", &save(&home, FIXED.replace("c-test", "c-new"))],
            2,
            &["an id cannot change"],
        );
        done(&home, &["producers", "delete", "p-test", "--yes"]);
        done(&home, &["consumers", "delete", "c-test", "--yes"]);
    }
    done(&home, &["workspaces", "delete", "w-test", "--yes"]);
    fails(
        &home,
        &["apply", &save(&home, FIXED)],
        2,
        &["a deleted workspace had this id"],
    );
}

#[test]
fn no_file_widens_a_role_by_leaving_it_out() {
    let (home, _bus) = with_bus(&["--demo"]);
    let file = "[[operators]]\nname = 'eve'\n";
    apply(&home, format!("{file}role = 'viewer'"));
    done(&home, &["operators", "update", "eve", "--only-workspace", "demo"]);
    assert_eq!(apply(&home, file)["changed"], 0);
    let (copy, _bus) = with_bus(&["--definitions", &save(&home, done(&home, &["export"]))]);
    let eve = json(&copy, &["operators", "show", "eve"]);
    assert_eq!(
        (text(&eve, "/role"), eve["tenants"].as_array().unwrap().len()),
        ("viewer", 1)
    );
    assert!(done(&copy, &["console"]).contains("/console/sign-in?ticket="));
}

#[test]
fn what_the_bus_would_refuse_is_found_before_the_first_write() {
    let (home, _bus) = with_bus(&["--allow-fixed-secrets"]);
    apply(&home, "[[workspaces]]\nname = 'Z\u{fc}rich Desk'");
    let audit = json(&home, &["audit"]);
    let producer = |name| {
        format!(
            "[[workspaces.producers]]\nname = '{name}'\nsystem_ids = []\nmessage_types = []\nrole_arn = 'arn:aws:iam::111122223333:role/{name}/desk'\n"
        )
    };
    let twin = |name| (format!("[[workspaces]]\nname = '{name}'"), "invisible characters");
    for (last, why) in [
        (
            "[[workspaces.consumers]]\nname = 'c'\npush_url = 'https://10.0.0.1/'".to_owned(),
            "--push-allow",
        ),
        (producer("a") + &producer("b"), "has this AWS role too"),
        (
            "[[operators]]\nname = 'first operator'\nrole = 'viewer'".to_owned(),
            "no admin of all workspaces",
        ),
        (
            "[[operators]]\nname = 'first operator'\ndisabled = true".to_owned(),
            "no admin of all workspaces",
        ),
        (
            "[[operators]]\nname = 'o'\ntenants = ['wires']".to_owned(),
            "neither the name nor the id",
        ),
        twin("Z\u{fc}rich Desk "),
        twin("Z\u{fc}rich\u{a0}Desk"),
        twin("Zu\u{308}rich  Desk"),
        twin("Z\u{fc}rich\u{200b} Desk"),
    ] {
        for first in [
            "",
            "consumers = [{ name = 'fixed', secret = 'hush-hush' }]\n[[workspaces]]\nname = 'two'\n",
        ] {
            let file = save(&home, format!("[[workspaces]]\nname = 'new'\n{first}{last}"));
            fails(&home, &["apply", &file, "--dry-run"], 2, &[why]);
            fails(&home, &["apply", &file], 2, &[why]);
        }
    }
    for many in [
        "{name='c'},".repeat(25_000),
        "{},".repeat(1_000_000),
        "[],".repeat(200_000),
    ] {
        let file = save(&home, format!("[[workspaces]]\nname = 'w'\nconsumers = [{many}]"));
        fails(&home, &["apply", &file], 2, &["more than 25,000"]);
    }
    assert_eq!(json(&home, &["audit"]), audit);
    for similar in ["z\u{fc}rich desk", "Z\u{fc}rich D\u{435}sk"] {
        let file = save(&home, format!("[[workspaces]]\nname = '{similar}'"));
        fails(
            &home,
            &["apply", &file, "--dry-run"],
            0,
            &["warning", "looks like"],
        );
    }
}

#[test]
fn an_operator_hands_over_to_another_admin_in_one_file() {
    let (home, _bus) = with_bus(&[]);
    let file = "[[operators]]\nname = 'first operator'\ndisabled = true\n[[operators]]\nname = 'guest'\nrole = 'viewer'\n[[operators]]\nname = 'next'\nrole = 'admin'";
    let changes = apply(&home, file);
    assert_eq!(
        [0, 1, 2].map(|n| text(&changes, &format!("/changes/{n}/name"))),
        ["next", "guest", "first operator"]
    );
}

#[test]
fn a_deleted_workspace_never_widens_a_role() {
    let (home, _bus) = with_bus(&[]);
    let file = "workspaces = [{ name = 'a' }, { name = 'b' }]\noperators = [{ name = 'only', role = 'admin', tenants = ['a'] }, { name = 'both', role = 'admin', tenants = ['b', 'a'] }]";
    apply(&home, file);
    done(&home, &["workspaces", "delete", "a", "--yes"]);
    let (_, export, notes) = run(&home, &["export"]);
    assert!(
        notes.contains("\"only\" is left out") && export.contains("tenants = [\"b\"]"),
        "{notes}{export}"
    );
    assert_eq!(apply(&home, export)["changed"], 0);
}

#[test]
fn a_new_bus_with_a_demo_starts_from_the_export_of_another() {
    let (old, new) = (Home::new(), Home::new());
    let _old = serve(&old, &["--demo"]);
    let export = done(&old, &["export", "--ids"]);
    let _new = serve(&new, &["--demo", "--definitions", &save(&new, &export)]);
    assert_eq!(done(&new, &["export", "--ids"]), export);
}

#[test]
fn consequences_that_a_file_does_not_show_get_a_warning() {
    let (home, _bus) = with_bus(&[]);
    let file = |push: &str| {
        save(
            &home,
            format!("[[workspaces]]\nname = 'w'\n[[workspaces.consumers]]\nname = 'c'\n{push}"),
        )
    };
    done(
        &home,
        &["apply", &file("push_url = 'https://cms.example/in?KEY'")],
    );
    fails(&home, &["export"], 0, &["keep the file secret"]);
    let (_, changes, notes) = run(&home, &["apply", &file(""), "--dry-run"]);
    assert!(
        notes.contains("deletes its signing secret") && !changes.contains("KEY"),
        "{notes}{changes}"
    );
}

#[test]
fn push_headers_are_compared_without_being_shown() {
    let (home, _bus) = with_bus(&[]);
    let file = |host: &str, header: &str| {
        let consumer = format!("name = 'c'\npush_url = 'https://{host}/'\npush_headers = ['{header}']");
        save(
            &home,
            format!("[[workspaces]]\nname = 'w'\n[[workspaces.consumers]]\n{consumer}"),
        )
    };
    let action = |host, header| {
        let report = json(&home, &["apply", &file(host, header)]);
        assert!(!report.to_string().contains("SECRET"));
        report["changes"][1]["action"].clone()
    };
    fails(
        &home,
        &["apply", &file("a.example", "X-Key")],
        2,
        &["has no value of X-Key"],
    );
    assert_eq!(action("a.example", "X-Key: SECRET1"), "create");
    assert_eq!(action("a.example", "X-Key: SECRET1"), "unchanged");
    assert_eq!(action("a.example", "X-Key"), "unchanged");
    assert_eq!(action("a.example", "X-Key: SECRET2"), "update");
    assert_eq!(action("b.example", "X-Key: SECRET2"), "update");
    assert_eq!(action("b.example", "X-Key: SECRET2"), "unchanged");
    fails(
        &home,
        &["apply", &file("a.example", "X-Key")],
        2,
        &["has no value of X-Key"],
    );
    let (_, exported, notes) = run(&home, &["export"]);
    assert!(exported.contains("X-Key") && !exported.contains("SECRET") && notes.contains("names only"));
}
