//! The listeners with a certificate, and the commands that trust it.

use std::process::Command;
use std::sync::Arc;

use storybus_client::http::{Authorities, Http, Options};
use storybus_client::ports::SystemClock;
use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Bus, Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{command, told, with_bus, write};

fn fixture(name: &str) -> String {
    format!("{}/../server/tests/http/tls/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn with_https(name: &str) -> (Home, Bus) {
    let (chain, key) = (fixture(&format!("{name}.pem")), fixture(&format!("{name}.key")));
    with_bus(&["--demo", "--tls-cert", &chain, "--tls-key", &key])
}

fn bare(home: &Home, words: &[&str]) -> Command {
    let mut command = isolated_command(BINARY);
    command.args(words).current_dir(home.folder.path()).env_clear();
    command
}

fn expect(command: &mut Command, code: i32, words: &str) {
    let (got, out, err) = told(&command.output().unwrap());
    assert!(
        got == code && format!("{out}{err}").contains(words),
        "{command:?} ended with {got}: {out}{err}"
    );
}

#[test]
fn a_local_ping_follows_the_variables_of_serve() {
    let (home, bus) = with_https("first");
    let url = bus.text("/base_url");
    let port = url
        .trim_start_matches("https://localhost")
        .trim_end_matches("/v1/");
    let mut ping = bare(&home, &["ping", "--local"]);
    ping.env("STORYBUS_ADDR", port);
    expect(
        ping.env("STORYBUS_TLS_CERT", fixture("second.pem")),
        1,
        "is not up",
    );
    expect(ping.env("STORYBUS_TLS_CERT", fixture("first.pem")), 0, "healthy");
    bus.kill();
    expect(&mut ping, 1, "is not up");
}

#[test]
fn commands_trust_the_named_authority_and_say_how_to_name_it() {
    let (home, bus) = with_https("first");
    assert!(bus.text("/base_url").starts_with("https://localhost:"));
    wait_for("greeting", || {
        home.read("out").contains("--ca-file").then_some(())
    });
    write(&home, "1.json", &snapshot("s", 1));
    write(&home, "2.json", &snapshot("s", 2));
    for (words, code) in [
        (&["ping"][..], 1),
        (&["publish", "1.json"], 4),
        (
            &["send", "2.json", "--max-attempts", "1", "--base-delay-ms", "0"],
            4,
        ),
        (&["pull"], 4),
        (&["consumers", "list"], 4),
    ] {
        let run = || {
            let mut run = command(&home, words[0]);
            run.args(&words[1..]);
            run
        };
        if words[0] != "send" {
            expect(
                run().env("STORYBUS_CA_FILE", fixture("second.pem")),
                code,
                "--ca-file",
            );
        }
        expect(run().args(["--ca-file", &fixture("first.pem")]), 0, "");
    }
    let profile = "[profiles.p]\ncredentials_file = 'kept.json'\nca_file = 'ca.pem'";
    std::fs::write(home.path("c.toml"), profile).unwrap();
    let by_profile = || bare(&home, &["status", "--config", "c.toml", "--profile", "p"]);
    expect(&mut by_profile(), 2, "the profile's ca_file: cannot use ca.pem");
    std::fs::copy(fixture("first.pem"), home.path("ca.pem")).unwrap();
    expect(by_profile().env("STORYBUS_CA_FILE", "none"), 0, "demo consumer");
    expect(by_profile().args(["--ca-file", "kept.json"]), 2, "no certificate");
    let by_address = bus.text("/base_url").replace("localhost", "127.0.0.1");
    expect(
        by_profile().args(["--url", &by_address, "--patience", "0"]),
        4,
        "not valid for 127.0.0.1",
    );
    let plain = by_address.replace("https", "http");
    expect(&mut bare(&home, &["ping", "--url", &plain]), 1, "use https://");
    expect(by_profile().args(["--url", &plain]), 2, "use https://");
}

#[tokio::test]
async fn the_oauth_metadata_names_https() {
    let (_home, bus) = with_https("first");
    let base = bus.text("/base_url");
    let url = format!("{base}.well-known/oauth-authorization-server")
        .parse()
        .unwrap();
    let authorities = Authorities::from_file(fixture("first.pem")).unwrap();
    let http = Http::for_bus(&url, &authorities, Options::default(), Arc::new(SystemClock)).unwrap();
    let request = http.request(http::Method::GET, url).build().unwrap();
    let body = String::from_utf8(http.exchange(request, 10_000).await.unwrap().body).unwrap();
    assert!(body.contains(&format!("{base}oauth/token")), "{body}");
}

#[test]
fn the_default_certificate_of_openssl_is_its_own_authority() {
    let (home, _bus) = with_https("unnamed");
    expect(
        command(&home, "ping").args(["--ca-file", &fixture("unnamed.pem")]),
        0,
        "healthy",
    );
    expect(
        command(&home, "ping").args(["--ca-file", &fixture("first.pem")]),
        1,
        "--ca-file",
    );
    expect(&mut command(&home, "ping"), 1, "--ca-file");
}

#[test]
fn an_unusable_pair_prevents_the_start() {
    let home = Home::new();
    for (chain, key, why) in [
        ("first.pem", "second.key", "not the key of the first certificate"),
        ("first.key", "first.pem", "no certificate"),
        ("first.pem", "first.pem", "no complete private key"),
        ("none.pem", "first.key", "cannot read"),
        ("", "first.key", "not a regular file"),
    ] {
        let variables = [
            ("STORYBUS_TLS_CERT", fixture(chain)),
            ("STORYBUS_TLS_KEY", fixture(key)),
        ];
        expect(
            bare(&home, &["serve", "--addr", "127.0.0.1:0"]).envs(variables),
            2,
            why,
        );
    }
    expect(&mut bare(&home, &["serve", "--tls-cert", "a"]), 2, "--tls-key");
    expect(
        &mut bare(&home, &["relay", "--tls-cert", "a", "--tls-key", "b"]),
        2,
        "--receipts-listen",
    );
    assert!(!home.path("storybus-data").exists());
}

#[test]
fn a_broken_renewal_is_logged_once_and_the_next_one_is_served() {
    let files = Home::new();
    let (chain, key) = (files.path("chain"), files.path("key"));
    let copy = |name, to| std::fs::copy(fixture(name), to).unwrap();
    copy("first.pem", &chain);
    copy("first.key", &key);
    let (home, _bus) = with_bus(&[
        "--tls-cert",
        chain.to_str().unwrap(),
        "--tls-key",
        key.to_str().unwrap(),
    ]);
    let logged = |words| home.read("err").matches(words).count();
    copy("second.pem", &chain);
    wait_for("error", || (logged("the earlier one stays") > 0).then_some(()));
    expect(
        command(&home, "ping").args(["--ca-file", &fixture("first.pem")]),
        0,
        "healthy",
    );
    copy("second.key", &key);
    wait_for("renewal", || (logged("loaded the new TLS") > 0).then_some(()));
    expect(
        command(&home, "ping").args(["--ca-file", &fixture("second.pem")]),
        0,
        "healthy",
    );
    assert_eq!(logged("the earlier one stays"), 1);
}

/// Adds an AS2 partner and an outbox, and returns the commands for both endpoints up to their address.
fn partner_endpoints(home: &Home) -> [Vec<&'static str>; 2] {
    let add =
        "partners add acme --url http://127.0.0.1:9/ --from HUB --to ACME --partner-certificate HUB.crt";
    expect(&mut bare(home, &add.split(' ').collect::<Vec<_>>()), 0, "");
    expect(&mut bare(home, &["outbox", "migrate"]), 0, "");
    [
        "receive --into inbox --listen",
        "relay --partners partners.toml --no-bus --no-listen --receipts-listen",
    ]
    .map(|words| words.split(' ').collect())
}

#[test]
fn partner_endpoints_serve_https_and_every_listener_warns_of_plain_http() {
    let home = Home::new();
    let [receive, relay] = partner_endpoints(&home);
    for words in [&receive, &relay] {
        let logs = Home::new();
        let mut command = bare(&home, words);
        command.args([
            "127.0.0.1:0",
            "--tls-cert",
            &fixture("first.pem"),
            "--tls-key",
            &fixture("first.key"),
        ]);
        logs.logged(&mut command);
        let _running = Bus {
            child: command.spawn().unwrap().into(),
            credentials: serde_json::Value::Null,
        };
        let port = wait_for("address", || {
            let log = logs.read("err");
            Some(log.split_once("127.0.0.1:")?.1.split_once('"')?.0.to_owned())
        });
        // It is no bus, but its answer shows that the handshake has succeeded. A busy machine may need a second try.
        let (url, ca_file) = (format!("https://localhost:{port}"), fixture("first.pem"));
        let ping = || {
            told(
                &bare(&home, &["ping", "--url", &url, "--ca-file", &ca_file])
                    .output()
                    .unwrap(),
            )
        };
        let mut answers = std::iter::repeat_with(ping).take(12);
        let (code, _, err) = answers
            .find(|(_, _, err)| !err.contains("no answer within"))
            .unwrap();
        assert!(code == 1 && err.contains("200"), "{err}");
    }
    for (words, proxy) in [
        (&receive[..], &["--proxy"][..]),
        (&relay, &["--proxy"]),
        (&["serve", "--addr"], &["--proxy", "127.0.0.1"]),
    ] {
        for flags in [&[][..], proxy] {
            // No machine has this address, so the command ends before it listens.
            let (code, _, err) = told(
                &bare(&home, words)
                    .arg("192.0.2.1:0")
                    .args(flags)
                    .output()
                    .unwrap(),
            );
            assert_eq!(
                (code, err.contains("plain HTTP")),
                (2, flags.is_empty()),
                "{words:?}: {err}"
            );
        }
    }
}

#[test]
fn every_reader_finds_both_certificates_of_a_joined_file() {
    let (home, _bus) = with_https("first");
    let read = |name| std::fs::read_to_string(fixture(name)).unwrap();
    let (other, own) = (read("second.pem"), read("first.pem"));
    let latin1 = b"subject=M\xfcnchen\n".as_slice();
    for joined in [
        [other.trim_end().as_bytes(), own.as_bytes()].concat(),
        format!("{other}\u{feff}{own}").into_bytes(),
        [latin1, other.trim_end().as_bytes(), latin1, own.as_bytes()].concat(),
    ] {
        std::fs::write(home.path("joined.pem"), joined).unwrap();
        let mut update = command(&home, "consumers");
        update.args([
            "update",
            "demo consumer",
            "--ca-file",
            "joined.pem",
            "--push-trust-file",
            "joined.pem",
        ]);
        // Nothing is published, so nothing is sent there.
        expect(update.args(["--push", "https://cms.example/"]), 0, "…, ");
    }
}

#[tokio::test]
async fn a_metric_shows_a_broken_renewal_until_the_files_are_corrected() {
    let home = Home::new();
    let install = |from: &str, to| std::fs::copy(fixture(from), home.path(to)).unwrap();
    install("first.pem", "chain");
    install("first.key", "key");
    let [chain, key] = ["chain", "key"].map(|name| home.path(name).display().to_string());
    let bus = home.serve_with(&["--tls-cert", &chain, "--tls-key", &key]);
    let url = bus.text("/base_url").replace("v1/", "metrics").parse().unwrap();
    let authorities = Authorities::from_file(fixture("first.pem")).unwrap();
    let http = Http::for_bus(&url, &authorities, Options::default(), Arc::new(SystemClock)).unwrap();
    let shows = async |value: u8| {
        let request = http.request(http::Method::GET, url.clone()).build().unwrap();
        let metrics = String::from_utf8(http.exchange(request, 1 << 20).await.unwrap().body).unwrap();
        metrics.contains(&format!("\nstorybus_certificate_renewal_failed {value}\n"))
    };
    assert!(shows(0).await);
    for (certificate, value) in [("second.pem", 1), ("first.pem", 0)] {
        install(certificate, "chain");
        let mut tries = 0..600;
        while !shows(value).await {
            assert!(tries.next().is_some(), "the metric is not {value}");
            crate::bus::pause(100);
        }
    }
}
