//! Variables as people set them: with a line end, or with content in place of a path.

use std::collections::BTreeSet;

use serde_json::json;
use tokio::net::TcpSocket;

use crate::bus::Home;
use crate::sender::bare;
use crate::verbs::{told, with_bus};

fn run(home: &Home, words: &str, variables: &[(&str, &str)]) -> (i32, String) {
    let mut command = bare(home, &words.split(' ').collect::<Vec<_>>());
    command.env_clear().envs(variables.iter().copied());
    let (code, out, err) = told(&command.output().unwrap());
    (code, out + &err)
}

/// The variables of all flags, each with the words of one command that has it, and the name of its value.
fn declared(command: &clap::Command, words: &str) -> Vec<(String, String, String)> {
    let own = command.get_arguments().filter_map(|argument| {
        let value = argument.get_value_names().map(|names| names[0].to_string());
        Some((
            argument.get_env()?.to_str()?.to_owned(),
            words.trim().to_owned(),
            value.unwrap_or_default(),
        ))
    });
    let verbs = command.get_subcommands();
    own.chain(verbs.flat_map(|verb| declared(verb, &format!("{words} {}", verb.get_name()))))
        .collect()
}

/// A port of our own at which nothing listens.
fn closed_port() -> (TcpSocket, u16) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    (socket, port)
}

fn entries(home: &Home) -> usize {
    std::fs::read_dir(home.folder.path()).unwrap().count()
}

#[test]
fn a_line_end_changes_the_meaning_of_no_variable() {
    let (home, bus) = with_bus(&["--demo"]);
    let tls = concat!(env!("CARGO_MANIFEST_DIR"), "/../server/tests/http/tls");
    for name in ["first.pem", "second.key", "expired.pem", "expired.key"] {
        std::fs::copy(format!("{tls}/{name}"), home.path(name)).unwrap();
    }
    std::fs::write(
        home.path("profiles"),
        "profiles.desk.credentials_file = 'kept.json'",
    )
    .unwrap();
    std::fs::write(home.path("secret"), bus.text("/operator/client_secret")).unwrap();
    let (url, id) = (bus.text("/base_url"), bus.text("/operator/client_id"));
    let (_socket, port) = closed_port();
    let (port, here) = (port.to_string(), home.folder.path().to_str().unwrap());
    // The address is taken, so a start ends once it has read its settings.
    let (serve, taken) = (
        format!("serve --addr {}", bus.address()),
        "another program listens",
    );
    let list = "consumers list --credentials-file kept.json";
    let postgres = |settings: &str| format!("outbox list --outbox postgres:///desk?user=u&{settings}");
    let on_socket = postgres(&format!("host={here}"));
    // Linux takes 0.0.0.0 for this machine, and the program for another.
    let through_proxy = format!("ping --url {}", url.replace("127.0.0.1", "0.0.0.0"));
    let proxy = format!("http://127.0.0.1:{port}");

    // A variable, its value, a command, and what that says. `sender::tls` has those of PostgreSQL's TLS.
    let rows: &[(&str, &str, &str, &str)] = &[
        ("STORYBUS_ADDR", bus.address(), "serve", taken),
        ("STORYBUS_ADDR", bus.address(), "ping --local", "healthy"),
        ("STORYBUS_ALLOW_FAULTS", "true", &serve, taken),
        ("STORYBUS_ARCHIVE_BYTES", "20GiB", &serve, taken),
        ("STORYBUS_ARCHIVE_DAYS", "90", &serve, taken),
        ("STORYBUS_CA_FILE", "first.pem", list, "demo consumer"),
        (
            "STORYBUS_CLIENT_ID",
            id,
            &format!("status --url {url} --client-secret-file secret"),
            "demo consumer",
        ),
        (
            "STORYBUS_CLIENT_SECRET",
            bus.text("/operator/client_secret"),
            &format!("status --url {url} --client-id {id}"),
            "demo consumer",
        ),
        (
            "STORYBUS_CONFIG",
            "profiles",
            "status --profile desk",
            "demo consumer",
        ),
        ("STORYBUS_CONFIG", "profiles", "profiles list", "desk"),
        ("STORYBUS_CREDENTIALS", "kept.json", "status", "demo consumer"),
        (
            "STORYBUS_DEFINITIONS",
            "profiles",
            &serve,
            "unknown field `profiles`",
        ),
        (
            "STORYBUS_FROM_TABLE",
            "mysql://u@127.0.0.1/desk?ssl-mode=required",
            "relay --no-bus --no-listen --partners missing.toml",
            "missing.toml",
        ),
        (
            "STORYBUS_LOG",
            "warn",
            &format!("{serve} --tls-cert expired.pem --tls-key expired.key"),
            "WARN",
        ),
        ("STORYBUS_NO_PUSH", "1", &serve, taken),
        (
            "STORYBUS_OUTBOX",
            &format!("postgres://u@127.0.0.1:{port}/desk"),
            "outbox list",
            "/desk: the outbox",
        ),
        (
            "STORYBUS_PROFILE",
            "desk",
            "status --config profiles",
            "demo consumer",
        ),
        ("STORYBUS_PUBLIC_URL", "https://bus.example.org", &serve, taken),
        ("STORYBUS_METRICS_ALLOW", "10.0.0.0/8", &serve, taken),
        ("STORYBUS_PUSH_ALLOW", "10.0.0.0/8", &serve, taken),
        ("STORYBUS_SSO", "profiles", &serve, "line 1"),
        (
            "STORYBUS_TLS_CERT",
            "first.pem",
            &format!("{serve} --tls-key second.key"),
            "is not the key",
        ),
        (
            "STORYBUS_TLS_KEY",
            "second.key",
            &format!("{serve} --tls-cert first.pem"),
            "is not the key",
        ),
        ("STORYBUS_URL", url, "ping", "healthy"),
        ("STORYBUS_WORKSPACE", "demo", list, "demo consumer"),
        ("PGHOST", here, &postgres("port=1"), &format!("@{here}:1/desk")),
        (
            "PGHOSTADDR",
            "127.0.0.1",
            &postgres(&format!("port={port}")),
            &format!("@127.0.0.1:{port}/"),
        ),
        ("PGPORT", "5433", &on_socket, ":5433/desk"),
        ("PGPORT", "5433", &format!("{on_socket}&port=5434"), ":5434/desk"),
        ("http_proxy", &proxy, &through_proxy, "is not up"),
        ("ALL_PROXY", &proxy, &through_proxy, "is not up"),
    ];
    // In these a line end counts, because it may be a part of a name that exists. The program says so.
    let verbatim: &[(&str, &str, &str, &str)] = &[
        ("STORYBUS_DATA", "new", &serve, taken),
        ("STORYBUS_OUTBOX", "new.db", "outbox list", "there is no outbox"),
        ("PGDATABASE", "desk", &on_socket, "cannot be reached"),
        ("PGPASSFILE", "secret", &on_socket, "cannot be reached"),
        ("PGPASSWORD", "hush", &on_socket, "cannot be reached"),
        ("PGUSER", "u", &on_socket, "cannot be reached"),
    ];
    for (table, is_verbatim) in [(rows, false), (verbatim, true)] {
        for (name, value, words, expected) in table {
            for end in ["", "\r", "\n"] {
                let (_, said) = run(&home, words, &[(name, &format!("{value}{end}"))]);
                let is_told = is_verbatim && !end.is_empty();
                assert_eq!(said.contains("line end"), is_told, "{name} with {end:?}: {said}");
                assert!(is_told || said.contains(expected), "{name} with {end:?}: {said}");
            }
        }
    }
    let tested: BTreeSet<_> = rows.iter().chain(verbatim).map(|row| row.0).collect();
    for (name, ..) in declared(&storybus_cli::args::command(), "") {
        assert!(tested.contains(name.as_str()), "add {name} to this test");
    }
}

#[test]
fn no_command_creates_a_name_with_a_line_end_or_of_a_connection_string() {
    let home = Home::new();
    let keywords = "host=db.example.org user=desk password=hush";
    for (words, name, value, why) in [
        (
            "serve --listen 127.0.0.1:0",
            "STORYBUS_DATA",
            "data\r",
            "line end",
        ),
        (
            "serve --listen 127.0.0.1:0",
            "STORYBUS_DATA",
            "var\n/data",
            "line end",
        ),
        ("restore copy data\r", "NONE", "", "line end"),
        ("repair data new\n", "NONE", "", "line end"),
        ("receive --into inbox\r", "NONE", "", "line end"),
        ("outbox migrate", "STORYBUS_OUTBOX", "orders.db\r", "line end"),
        (
            "outbox migrate",
            "STORYBUS_OUTBOX",
            "sqlite:orders.db\n",
            "line end",
        ),
        ("outbox migrate", "STORYBUS_OUTBOX", keywords, "postgres://USER"),
        ("outbox list", "STORYBUS_OUTBOX", keywords, "postgres://USER"),
        (
            "outbox migrate",
            "STORYBUS_OUTBOX",
            "Host=db;Password=hush",
            "postgres://USER",
        ),
        (
            "outbox migrate",
            "STORYBUS_OUTBOX",
            r#"{"db.password":"hush"}"#,
            "postgres://USER",
        ),
        (
            "outbox migrate --outbox host=db password=hush",
            "NONE",
            "",
            "not shown",
        ),
    ] {
        let (code, said) = run(&home, words, &[(name, value)]);
        assert!(
            code == 2 && said.contains(why) && !said.contains("hush"),
            "{words} {value:?}: {said}"
        );
        assert_eq!(entries(&home), 0, "{words} {value:?}");
    }
    std::fs::create_dir(home.path("user=ann")).unwrap();
    for ordinary in ["env=prod.db", "./host=web1.db", "user=ann/a.db", "my orders.db"] {
        let (code, said) = run(&home, "outbox migrate", &[("STORYBUS_OUTBOX", ordinary)]);
        assert!(
            code == 0 && home.path(ordinary).exists() && !said.contains("name"),
            "{said}"
        );
    }
}

#[test]
fn such_a_name_that_an_earlier_release_has_created_is_used() {
    let (home, bus) = with_bus(&["--demo"]);
    for name in ["orders.db\r", "host=db password=hush"] {
        assert_eq!(run(&home, "outbox migrate --outbox old.db", &[]).0, 0);
        std::fs::rename(home.path("old.db"), home.path(name)).unwrap();
        for words in ["outbox list", "outbox migrate"] {
            let (code, said) = run(&home, words, &[("STORYBUS_OUTBOX", name)]);
            assert!(
                code == 0 && said.contains("name") && !said.contains("hush"),
                "{said}"
            );
        }
    }
    let operator = bus.text("/operator/client_id").to_owned();
    assert!(bus.stop().success());
    std::fs::rename(home.path("data"), home.path("data\r")).unwrap();
    std::fs::remove_file(home.path("given.json")).unwrap();
    let mut command = bare(
        &home,
        &[
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--credentials-file",
            "given.json",
        ],
    );
    home.logged(command.env("STORYBUS_DATA", "data\r"));
    let bus = home.started(command);
    assert_eq!(bus.text("/operator/client_id"), operator);
    assert!(bus.stop().success() && home.read("err").contains("ends with a line end"));
}

#[test]
fn content_in_place_of_a_path_is_never_printed() {
    let home = Home::new();
    let key = "-----BEGIN PRIVATE KEY-----\nhush==\n-----END PRIVATE KEY-----\n";
    let credentials = json!({"client_secret": "hush"}).to_string();
    let mut seen = BTreeSet::new();
    let mut files = declared(&storybus_cli::args::command(), "");
    files.retain(|(name, _, value)| ["FILE", "DIR"].contains(&value.as_str()) && seen.insert(name.clone()));
    assert!(files.len() >= 8, "{files:?}");
    for (name, words, _) in files {
        for content in [key, &credentials] {
            // Each of the two needs the other.
            let pair = [("STORYBUS_TLS_CERT", "none"), ("STORYBUS_TLS_KEY", "none")];
            let variables = [&pair[..], &[(&name, content)]].concat();
            let (code, said) = run(&home, &words, &variables);
            assert!(
                code == 2 && said.contains(&format!("{name} takes a path")),
                "{words} {name}: {said}"
            );
            let helps = [format!("{words} --help"), "help connection".to_owned()]
                .map(|words| run(&home, &words, &variables).1);
            assert!(!(said + &helps.concat()).contains("hush"), "{words} {name}");
        }
    }
    for words in [
        ["serve", "--tls-key", key],
        ["status", "--client-secret-file", &credentials],
        ["send", "--no-resend", &credentials],
    ] {
        let (code, out, err) = told(&bare(&home, &words).output().unwrap());
        assert!(code == 2 && !(out + &err).contains("hush"), "{err}");
    }
    assert_eq!(entries(&home), 0);
}
