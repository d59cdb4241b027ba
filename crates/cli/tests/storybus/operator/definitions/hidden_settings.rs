//! The settings with a secret, in files and as flags: notices, and OAuth 2 for push.

use super::{apply, done, json, save, serve};
use crate::bus::{Home, wait_for};
use crate::operator::{fails, run};

pub(super) const SIGNING_SECRET: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";
/// The bus posts nothing to these addresses.
const FLAGS: [&str; 3] = ["--no-push", "--push-allow", "127.0.0.1"];

fn file(secret: &str) -> String {
    format!(
        r#"[[workspaces]]
        name = "news"
        notice_url = "http://127.0.0.1:1/{secret}"
        notice_format = "teams"
        notice_secret = "{SIGNING_SECRET}"
        [[workspaces.consumers]]
        name = "web"
        push_url = "http://127.0.0.1:1/"
        push_oauth2 = {{ token_url = "http://127.0.0.1:1/token", client_id = "bus", client_secret = "{secret}" }}
        "#
    )
}

#[test]
fn apply_finds_a_new_secret_and_prints_none() {
    let home = Home::new();
    let _bus = serve(&home, &FLAGS);
    apply(&home, file("HUSH1"));
    let path = save(&home, file("HUSH2"));
    let plan = done(&home, &["apply", &path, "--dry-run"]);
    assert_eq!(plan.matches("(a new value)").count(), 2, "{plan}");
    let applied = json(&home, &["apply", &path]);
    assert_eq!(
        (&applied["changed"], &apply(&home, file("HUSH2"))["changed"]),
        (&2.into(), &0.into())
    );

    let (_, export, warnings) = run(&home, &["export"]);
    assert!(
        warnings.contains("push_oauth2 lacks") && warnings.contains("notice_url has only"),
        "{warnings}"
    );
    let printed = format!("{plan}{applied}{export}{}", json(&home, &["audit"]));
    assert!(
        !printed.contains("HUSH") && !printed.contains(SIGNING_SECRET),
        "{printed}"
    );
    let elsewhere = save(&home, export.replace("\"news\"", "\"sport\""));
    let faults = [
        "notice_url: has only the host",
        "notice_secret: is a placeholder",
        "push_oauth2/client_secret: is needed",
    ];
    fails(&home, &["apply", &elsewhere], 2, &faults);
}

#[test]
fn a_start_keeps_what_an_admin_has_set_or_removed() {
    let home = Home::new();
    let start = |text: String| {
        serve(
            &home,
            &[&FLAGS[..], &["--definitions", &save(&home, text)]].concat(),
        )
    };
    let bus = start(file("HUSH1"));
    done(&home, &["workspaces", "update", "news", "--notice-url-file", ""]);
    let credentials = r#"{"token_url": "http://127.0.0.1:2/", "client_id": "own", "client_secret": "HUSH3"}"#;
    std::fs::write(home.path("oauth2.json"), credentials).unwrap();
    let credentials = home.path("oauth2.json").display().to_string();
    let shown = done(
        &home,
        &["consumers", "update", "web", "--push-oauth2-file", &credentials],
    );
    assert!(shown.contains("http://127.0.0.1:2/ as own"), "{shown}");
    let before = done(&home, &["export"]);
    bus.stop();
    // Without an address, this edit has nothing to apply to.
    let _bus = start(file("HUSH1").replace("whsec_M", "whsec_N"));
    assert_eq!(done(&home, &["export"]), before);
    assert!(!before.contains("notice_") && !home.read("err").contains("HUSH"));
}

#[test]
fn a_secret_in_place_of_its_file_is_not_repeated() {
    let home = Home::new();
    let _bus = serve(&home, &["--demo"]);
    let broken = save(&home, r#"{"token_url": "https://a.example/", "HUSH": "HUSH"}"#);
    for (flag, value) in [
        ("--notice-url-file", "https://chat.example/HUSH"),
        ("--notice-secret-file", "whsec_HUSH"),
        ("--push-oauth2-file", r#"{"client_secret": "HUSH"}"#),
        ("--push-oauth2-file", &broken),
    ] {
        let (code, out, err) = run(&home, &["consumers", "update", "demo consumer", flag, value]);
        assert!(
            code == 2 && err.contains(flag) && !(out + &err).contains("HUSH"),
            "{err}"
        );
    }
}

#[test]
fn status_names_each_address_that_fails() {
    let home = Home::new();
    // It holds its port, and refuses every connection.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = save(&home, format!("http://{}/HUSH\n", closed.local_addr().unwrap()));
    let flags = ["--demo", "--push-allow", "127.0.0.1"];
    let mut bus = serve(&home, &flags);
    for (noun, name) in [
        ("workspaces", "demo"),
        ("producers", "demo producer"),
        ("consumers", "demo consumer"),
    ] {
        let shown = done(&home, &[noun, "update", name, "--notice-url-file", &address]);
        assert!(shown.contains("(json)") && !shown.contains("HUSH"), "{shown}");
    }
    // Each start takes a round.
    let status = wait_for("two failed rounds", || {
        let status = done(&home, &["status"]);
        if status
            .matches("its notices do not arrive: the connection was refused")
            .count()
            == 3
        {
            return Some(status);
        }
        bus.signal(rustix::process::Signal::TERM);
        bus.end();
        bus = serve(&home, &flags);
        None
    });
    assert_eq!(json(&home, &["status"])["hints"][0]["code"], "notices_fail");
    assert!(!(status + &home.read("err")).contains("HUSH"));
}
