//! The same verbs on PostgreSQL, where several nodes share an outbox.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use serde_json::Value;

use super::relay::get;
use super::{Running, as_producer, bare, consumed, files, id, wait_long};
use crate::bus::{Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

pub(super) fn database() -> String {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(storybus_testpg::database())
}

#[test]
fn two_relays_and_a_send_share_an_outbox() {
    let (home, bus) = with_bus(&["--demo"]);
    let url = database();
    let envelopes: Vec<Value> = (1..=20).map(|n| snapshot(&format!("s{}", n % 4), n)).collect();
    let names = files(&home, &envelopes);
    let words: Vec<&str> = names.iter().map(String::as_str).collect();
    let outbox = |words: &[&str]| {
        told(
            &bare(&home, &["outbox"])
                .args(words)
                .env("STORYBUS_OUTBOX", &url)
                .output()
                .unwrap(),
        )
    };
    let send = |words: &[&str]| {
        told(
            &as_producer(&home, &["send"])
                .args(words)
                .env("STORYBUS_OUTBOX", &url)
                .output()
                .unwrap(),
        )
    };
    for wanting in [send(&["0.json"]), outbox(&["list"])] {
        let (code, out, err) = wanting;
        assert!(
            code == 2
                && err.contains("there is no outbox in this database yet")
                && err.contains("storybus outbox migrate"),
            "{code} {out}{err}"
        );
    }
    assert_eq!(outbox(&["migrate"]).0, 0);
    let relay = |home: &Home| {
        let mut command = as_producer(home, &["relay", "--no-listen"]);
        command.env("STORYBUS_OUTBOX", &url);
        Running::start(home, command)
    };
    let (mut one, mut two) = (relay(&home), relay(&home));
    let (code, out, err) = send(&words);
    assert_eq!(code, 0, "{out}{err}");
    let (code, out, _) = outbox(&["stats", "--json"]);
    let stats: Value = serde_json::from_str(&out).unwrap();
    assert!(
        code == 0 && stats["counts"][0]["count"] == 20 && stats["counts"][0]["state"] == "delivered",
        "{out}"
    );
    wait_for("rest", || one.child.try_wait().unwrap().is_none().then_some(()));
    assert_eq!((one.stop(), two.stop()), (0, 0), "{}", home.read("log"));
    let got = consumed(&home, &bus);
    assert_eq!(got.len(), 20);
    for story in 0..4 {
        let of_story = |n: &usize| (n + 1) % 4 == story;
        let sent: Vec<String> = (0..20).filter(of_story).map(|n| id(&envelopes[n])).collect();
        let came: Vec<String> = got.iter().filter(|id| sent.contains(id)).cloned().collect();
        assert_eq!(came, sent);
    }
}

#[test]
fn the_schema_makes_an_outbox() {
    let home = Home::new();
    let url = database();
    let run = |words: &[&str]| {
        told(
            &bare(&home, &["outbox"])
                .args(words)
                .env("STORYBUS_OUTBOX", &url)
                .output()
                .unwrap(),
        )
    };
    let (code, sql, err) = run(&["schema"]);
    assert!(sql.starts_with("-- To be run once"), "{sql}");
    assert!(code == 0 && sql.contains("CREATE TRIGGER"), "{err}");
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(async {
            use sqlx::Connection;
            let mut conn = sqlx::PgConnection::connect(&url).await.unwrap();
            sqlx::raw_sql(sqlx::AssertSqlSafe(sql))
                .execute(&mut conn)
                .await
                .unwrap();
            conn.close().await.unwrap();
        });
    let (code, out, err) = run(&["migrate"]);
    assert!(code == 0 && out.contains("is up to date"), "{out}{err}");
    assert_eq!(run(&["list"]).0, 0);
}

/// Runs SQL in the database at this address, each statement in a transaction of its own.
fn sql(url: &str, statements: &[&str]) {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(async {
            use sqlx::Connection;
            let mut conn = sqlx::PgConnection::connect(url).await.unwrap();
            for statement in statements {
                sqlx::raw_sql(sqlx::AssertSqlSafe((*statement).to_owned()))
                    .execute(&mut conn)
                    .await
                    .unwrap();
            }
            conn.close().await.unwrap();
        });
}

#[test]
fn a_relay_that_starts_during_a_failover_waits_for_its_end() {
    let (home, bus) = with_bus(&["--demo"]);
    let url = database();
    let run = |mut command: Command| told(&command.env("STORYBUS_OUTBOX", &url).output().unwrap()).0;
    assert_eq!(run(bare(&home, &["outbox", "migrate"])), 0);
    files(&home, &[snapshot("s", 1)]);
    let mut send = as_producer(&home, &["send", "0.json", "--url", "http://127.0.0.1:1/v1/"]);
    send.args(["--max-attempts", "1"]);
    assert_eq!(run(send), 4);
    assert_eq!(run(bare(&home, &["outbox", "resend", "--all-parked"])), 0);
    // New connections can only read, as on a server that has not taken over yet.
    let name = url.split('?').next().unwrap().rsplit('/').next().unwrap();
    let read_only = format!("ALTER DATABASE {name} SET default_transaction_read_only");
    sql(&url, &[&format!("{read_only} = on")]);
    let mut command = as_producer(&home, &["relay", "--listen", "127.0.0.1:0"]);
    command.env("STORYBUS_OUTBOX", &url);
    let mut relay = Running::start(&home, command);
    let health = wait_for("a relay that is unwell", || {
        let health = get(&home, "/healthz");
        (health.body["reasons"][0]["reason"] == "outbox").then_some(health)
    });
    let detail = health.body["reasons"][0]["detail"].as_str().unwrap();
    assert!(detail.contains("a failover is under way"), "{detail}");
    sql(
        &url,
        &[
            "SET default_transaction_read_only = off",
            &format!("{read_only} = off"),
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
             WHERE datname = current_database() AND pid <> pg_backend_pid()",
        ],
    );
    wait_long("delivery", || consumed(&home, &bus).len() == 1);
    assert_eq!(get(&home, "/healthz").status, 200);
    assert_eq!(relay.stop(), 0);
}

#[test]
fn messages_that_row_level_security_hides_are_sent_after_its_warning_is_followed() {
    let (home, bus) = with_bus(&["--demo"]);
    let url = database();
    assert_eq!(
        told(
            &bare(&home, &["outbox", "migrate", "--outbox", &url])
                .output()
                .unwrap()
        )
        .0,
        0
    );
    let envelope = snapshot("s", 1);
    let insert = format!(
        "INSERT INTO sender_log (target, key, payload) VALUES ('bus', '{}', $${envelope}$$)",
        id(&envelope)
    );
    let hide = "CREATE ROLE hidden LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO hidden;
        ALTER TABLE sender_log ENABLE ROW LEVEL SECURITY";
    sql(&url, &[&insert, hide]);
    let run_both = || {
        let relay = as_producer(&home, &["relay", "--no-listen", "--until-empty"]);
        [relay, bare(&home, &["outbox", "list"])].map(|mut command| {
            command.env("STORYBUS_OUTBOX", url.replace("storybus@", "hidden@"));
            told(&command.output().unwrap()).2
        })
    };
    let as_hidden = |flags: &[&str]| {
        let mut command = as_producer(&home, &[&["relay"], flags].concat());
        command.env("STORYBUS_OUTBOX", url.replace("storybus@", "hidden@"));
        command
    };
    let code = |flags: &[&str]| {
        let mut command = as_hidden(&[&["--no-listen", "--until-empty"], flags].concat());
        told(&command.output().unwrap()).0
    };
    assert_eq!((code(&[]), code(&["--accept-row-security"])), (4, 0));
    let relay = Running::start(&home, as_hidden(&["--listen", "127.0.0.1:0"]));
    wait_for("the fault", || {
        (get(&home, "/healthz").body["reasons"][0]["reason"] == "row_security").then_some(())
    });
    drop(relay);
    let warnings = run_both();
    assert!(
        warnings.iter().all(|err| err.contains("row-level security")),
        "{warnings:?}"
    );
    sql(&url, &[warnings[1].split('`').nth(1).unwrap()]);
    let warnings = run_both();
    assert!(!warnings.concat().contains("row-level security"), "{warnings:?}");
    assert_eq!(consumed(&home, &bus), [id(&envelope)]);
    assert_eq!(code(&[]), 0);
}

#[test]
fn another_machine_gets_the_password_only_over_tls_unless_told_otherwise() {
    let home = Home::new();
    // The resolver takes `127.1` for 127.0.0.1, and storybus takes it for another machine.
    for (host, query, variable, demands_tls) in [
        ("127.1", "", None, true),
        ("127.1", "", Some("misspelt"), true),
        ("127.1", "", Some("prefer"), false),
        ("127.1", "&sslmode=prefer", None, false),
        ("127.0.0.1", "", None, false),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let address = format!("postgres://relay@{host}:{port}/desk?connect_timeout=120{query}");
        let mut command = bare(&home, &["outbox", "list", "--outbox", &address]);
        command.envs(variable.map(|it| ("PGSSLMODE", it)));
        let mut program = Running::start(&home, command);
        // The server declines the request for TLS.
        let (mut client, _) = listener.accept().unwrap();
        client.read_exact(&mut [0; 8]).unwrap();
        client.write_all(b"N").unwrap();
        let goes_on = client.read_exact(&mut [0]).is_ok();
        assert_eq!(goes_on, !demands_tls, "{address} {variable:?}");
        if demands_tls {
            drop(listener);
            assert!(program.end() != 0 && home.read("log").contains("sslmode=disable"));
        }
    }
}

/// Asks a client for its password in clear text, as PostgreSQL can, and then ends the connection.
fn password_of_next_client(listener: &TcpListener) -> Vec<u8> {
    let (mut client, _) = listener.accept().unwrap();
    let read = |client: &mut TcpStream| {
        let mut length = [0; 4];
        client.read_exact(&mut length).unwrap();
        let mut rest = vec![0; u32::from_be_bytes(length) as usize - 4];
        client.read_exact(&mut rest).unwrap();
        rest
    };
    read(&mut client);
    client.write_all(b"R\0\0\0\x08\0\0\0\x03").unwrap();
    client.read_exact(&mut [0]).unwrap();
    read(&mut client)
}

#[test]
fn a_relay_reads_the_password_file_for_each_connection() {
    let (home, _bus) = with_bus(&["--demo"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!(
        "postgres://relay@{}/desk?sslmode=disable",
        listener.local_addr().unwrap()
    );
    let set_password = |password: &str| {
        let mut file = tempfile::NamedTempFile::new_in(home.folder.path()).unwrap();
        writeln!(file, "127.0.0.1:*:*:relay:{password}").unwrap();
        file.persist(home.path("pgpass")).unwrap();
    };
    set_password("december");
    let mut command = as_producer(&home, &["relay", "--no-listen", "--outbox", &address]);
    command.env("PGPASSFILE", home.path("pgpass"));
    let _relay = Running::start(&home, command);
    assert_eq!(password_of_next_client(&listener), b"december\0");
    set_password("january");
    // Connections may have begun before the change.
    assert!((0..4).any(|_| password_of_next_client(&listener) == b"january\0"));

    std::fs::remove_file(home.path("pgpass")).unwrap();
    let passwords = [(); 4].map(|()| password_of_next_client(&listener));
    assert_eq!(passwords[3], b"january\0");
}

#[test]
fn the_password_file_may_be_a_pipe() {
    let (home, _bus) = with_bus(&["--demo"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!(
        "postgres://relay@{}/desk?sslmode=disable",
        listener.local_addr().unwrap()
    );
    let (reader, mut writer) = std::io::pipe().unwrap();
    writeln!(writer, "127.0.0.1:*:*:relay:december").unwrap();
    drop(writer);
    let mut command = bare(&home, &["outbox", "list", "--outbox", &address]);
    let mut list = command
        .env("PGPASSFILE", "/dev/stdin")
        .stdin(reader)
        .spawn()
        .unwrap();
    let password = password_of_next_client(&listener);
    list.kill().unwrap();
    list.wait().unwrap();
    assert_eq!(password, b"december\0");
}
