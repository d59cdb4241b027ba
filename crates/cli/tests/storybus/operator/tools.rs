//! What shells, scripts, health checks, Prometheus and AWS SDKs rely on. `.ci/ecosystem` uses the real tools.

use std::io::Write as _;

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use super::{done, fails, json, run, text};
use crate::bus::{BINARY, Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{told, with_bus, write};

fn bare(home: &Home, words: &[&str]) -> (i32, String, String) {
    told(
        &isolated_command(BINARY)
            .args(words)
            .env_clear()
            .current_dir(home.folder.path())
            .output()
            .unwrap(),
    )
}

#[test]
fn help_fits_100_columns_and_describes_the_connection_options_once() {
    let mut root = storybus_cli::args::command();
    root.build();
    let mut pages = vec![root];
    while let Some(mut page) = pages.pop() {
        let help = page.render_long_help().to_string();
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
        assert!(!help.contains("--client-id <ID>"), "{help}");
        pages.extend(
            page.get_subcommands()
                .filter(|verb| verb.get_name() != "help")
                .cloned(),
        );
    }
    let (code, out, err) = bare(&Home::new(), &["help", "connection"]);
    assert!(
        code == 0 && out.contains("--client-id <ID>") && out.contains("STORYBUS_PROFILE"),
        "{out}{err}"
    );
}

#[test]
fn a_wrong_command_gets_a_tip_that_works() {
    let home = Home::new();
    for (words, tip) in [
        (&["login"][..], "storybus help connection"),
        (&["dlq", "status"], "storybus dead-letters list CONSUMER"),
        (&["resend"], "storybus replay CONSUMER --message ID"),
        (&["search", "ferry"], "storybus message list"),
        (&["version"], "storybus --version"),
        (&["receive"], "use storybus pull"),
        (&["consumers", "add", "x"], "storybus consumers create?"),
        (&["consumers", "creat", "x"], "storybus consumers create?"),
        (&["producers", "ls"], "storybus producers list?"),
        (&["queue", "purg", "x"], "storybus queue purge?"),
        (&["consumers", "craete", "x"], "exists: 'create'"),
        (
            &["consumers", "create", "x", "-w", ""],
            "Usage: storybus consumers create ",
        ),
        (
            &["dead-letters", "demo consumer"],
            "storybus dead-letters list 'demo consumer'?",
        ),
    ] {
        let (code, _, err) = bare(&home, words);
        assert!(code == 2 && err.contains(tip), "{err}");
    }
    for noun in ["dead-letters", "consumers", "secrets"] {
        let (code, _, err) = run(&home, &[noun]);
        assert!(
            code == 2 && err.contains("list") && !err.contains("did you mean"),
            "{err}"
        );
    }
}

#[test]
fn every_patience_takes_seconds_and_spans() {
    for verb in ["publish -", "pull", "send -", "relay", "status", "ping"] {
        for span in ["1", "60", "10m", "1h30m"] {
            let line = format!("storybus {verb} --patience {span}");
            assert!(
                storybus_cli::args::command()
                    .try_get_matches_from(line.split(' '))
                    .is_ok(),
                "{line}"
            );
        }
    }
}

#[test]
fn a_dry_run_publishes_nothing_and_json_has_a_line_for_each_file() {
    let (home, bus) = with_bus(&["--demo"]);
    write(&home, "good.json", &snapshot("s", 1));
    write(&home, "bad.json", &json!({}));
    assert!(done(&home, &["publish", "--dry-run", "good.json"]).starts_with("valid "));
    assert_eq!(run(&home, &["publish", "--dry-run", "bad.json"]).0, 3);
    assert_eq!(bus.metric("storybus_publications_total"), 0.0);
    let (code, out, _) = run(
        &home,
        &["publish", "--json", "good.json", "good.json", "bad.json"],
    );
    let lines: Vec<Value> = out
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert!(
        code == 3 && lines[0]["duplicate"] == false && lines[1]["duplicate"] == true,
        "{out}"
    );
    assert_eq!(
        (text(&lines[2], "/file"), &lines[2]["status"]),
        ("bad.json", &json!(400))
    );
    let (_, out, _) = run(&home, &["publish", "--json", "missing.json"]);
    assert_eq!(
        serde_json::from_str::<Value>(&out).unwrap()["error"]["exit_code"],
        2
    );
}

#[test]
fn ping_needs_no_credentials_and_ends_with_1_without_a_bus() {
    let (home, bus) = with_bus(&[]);
    let url = format!("http://{}", bus.address());
    assert_eq!(
        bare(&home, &["ping", "--url", &url]).1,
        format!("{url}/v1/ is healthy\n")
    );
    assert_eq!(json(&home, &["ping"])["status"], "healthy");
    fails(
        &home,
        &["ping", "--url", &format!("{url}/other")],
        1,
        &["is the URL right?"],
    );
    std::fs::remove_file(home.path("kept.json")).unwrap();
    fails(&home, &["ping"], 1, &["has the bus started?"]);
}

#[test]
fn the_public_url_is_what_clients_are_told() {
    let home = Home::new();
    let mut command = isolated_command(BINARY);
    let flags = "serve --addr localhost:0 --public-url https://bus.example --credentials-file given.json";
    home.logged(command.args(flags.split(' ')).current_dir(home.folder.path()));
    let bus = home.started(command);
    assert_eq!(bus.text("/base_url"), "https://bus.example/v1/");
    let address = wait_for("address", || {
        Some(
            home.read("err")
                .split_once("\"address\":\"")?
                .1
                .split_once('"')?
                .0
                .to_owned(),
        )
    });
    let mut client = crate::client::Client::connect(&address);
    let metadata = client.get("/.well-known/oauth-authorization-server/v1").body;
    assert_eq!(metadata["token_endpoint"], "https://bus.example/v1/oauth/token");
    client.log_in(
        bus.text("/operator/client_id"),
        bus.text("/operator/client_secret"),
    );
    assert_eq!(client.get("/v1/admin/tenants").status, 200);
}

#[test]
fn names_reach_completions_and_metrics_as_text() {
    let (home, bus) = with_bus(&["--demo", "--metrics-allow", "127.0.0.1"]);
    let odd = json(
        &home,
        &["consumers", "create", r#"$(a) "b\"#, "--visibility", "2m"],
    );
    assert_eq!(odd["visibility_seconds"], 120);
    let id = text(&odd, "/client_id");
    for (noun, rest, names) in [
        ("queue", "", format!("{id}\ndemo consumer\n")),
        ("dead-letters", "show 'demo c", "demo consumer\n".to_owned()),
        (
            "secrets",
            "list demo\\ ",
            "demo consumer\ndemo producer\n".to_owned(),
        ),
        ("consumers", "list -w ", "demo\n".to_owned()),
        ("consumers", "create ", String::new()),
    ] {
        let line = format!("storybus {noun} --credentials-file kept.json {rest}");
        // A completion gives up after two seconds, which a busy machine may need for the login.
        let mut tries = std::iter::repeat_with(|| bare(&home, &["__names", &line])).take(20);
        let (_, out, err) = tries
            .find(|(_, out, _)| names.is_empty() || !out.is_empty())
            .unwrap();
        assert_eq!((out, err), (names, String::new()), "{line}");
    }
    done(&home, &["consumers", "update", id, "--pause"]);
    let of = |name: &str, more: &str| {
        bus.metric(&format!(
            r#"storybus_{name}{{tenant="{}",consumer="{id}"{more}}}"#,
            bus.text("/tenant")
        ))
    };
    assert_eq!(of("consumer_info", r#",name="$(a) \"b\\",workspace="demo""#), 1.0);
    assert_eq!(
        ["consumer_paused", "consumer_disabled", "queue_oldest_seconds"].map(|name| of(name, "")),
        [1.0, 0.0, 0.0]
    );
    assert!(bus.metric("storybus_database_bytes") > 4096.0);
}

#[test]
fn sqs_is_off_without_its_flags_and_an_abandoned_receive_hides_nothing() {
    const RECEIVE: &str = "x-amz-target: AmazonSQS.ReceiveMessage\r\n";
    let request = json!({"QueueUrl": "demo consumer", "WaitTimeSeconds": 20});
    let (home, bus) = with_bus(&["--demo"]);
    assert!(matches!(
        bus.connect().try_post("/", &request, RECEIVE).unwrap().status,
        404 | 405
    ));
    let (code, _, err) = bare(
        &home,
        &["serve", "--sqs", "--addr", ":0", "--definitions", "missing"],
    );
    assert!(
        code == 2 && err.contains("0.0.0.0:0") && err.contains("--sqs-beyond-loopback"),
        "{err}"
    );

    let (_home, bus) = with_bus(&["--demo", "--sqs"]);
    let (mut gone, body) = (bus.connect(), request.to_string());
    write!(
        gone.stream,
        "POST / HTTP/1.1\r\nhost: x\r\n{RECEIVE}content-length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    bus.wait_for_receives(1);
    drop(gone);
    bus.wait_for_receives(0);
    let message = snapshot("s", 1);
    assert_eq!(
        bus.log_in(&bus.credentials, "producer").publish(&message).status,
        202
    );
    let answer = bus.connect().try_post("/", &request, RECEIVE).unwrap();
    assert_eq!(text(&answer.body, "/Messages/0/Body"), message.to_string());
}
