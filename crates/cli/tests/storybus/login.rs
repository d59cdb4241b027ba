//! `storybus env` and `storybus token`: a client's login, for other programs.

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Home};
use crate::verbs::{told, with_bus, write};

/// Runs a script, in which `storybus` is the program.
fn shell(home: &Home, script: &str) -> (i32, String, String) {
    let mut shell = isolated_command("/bin/sh");
    shell
        .args(["-c", &format!("storybus() {{ \"$BINARY\" \"$@\"; }}; {script}")])
        .current_dir(home.folder.path())
        .env_clear()
        .env("BINARY", BINARY);
    told(&shell.output().unwrap())
}

fn with_credentials(producer_secret: &str) -> Home {
    let home = Home::new();
    std::fs::create_dir(home.path("storybus-data")).unwrap();
    let credentials = json!({
        "base_url": "http://127.0.0.1:1/v1/",
        "producer": {"client_id": "p1", "client_secret": producer_secret},
        "consumer": {"client_id": "c1", "client_secret": "of-c1"},
    });
    write(&home, "storybus-data/credentials.json", &credentials);
    home
}

const SHOW: &str = r#"printf '%s|' "$STORYBUS_URL" "$STORYBUS_CLIENT_ID" "$STORYBUS_CLIENT_SECRET""#;

#[test]
fn a_value_stays_text_in_every_format() {
    let secret = r#"a'b\ $(echo x) `y` "z" ’;"#;
    let home = with_credentials(secret);
    let (_, out, _) = shell(&home, &format!("eval \"$(storybus env producer)\"; {SHOW}"));
    assert_eq!(out, format!("http://127.0.0.1:1/v1/|p1|{secret}|"));

    let last_line = |format: &str| {
        let (_, out, _) = shell(&home, &format!("storybus env producer --format {format}"));
        out.lines().last().unwrap().to_owned()
    };
    assert_eq!(
        last_line("fish"),
        r#"set -gx STORYBUS_CLIENT_SECRET 'a\'b\\ $(echo x) `y` "z" ’;';"#
    );
    assert_eq!(
        last_line("powershell"),
        r#"$env:STORYBUS_CLIENT_SECRET = 'a''b\ $(echo x) `y` "z" ’’;';"#
    );
    let object: Value = serde_json::from_str(&shell(&home, "storybus env producer --json").1).unwrap();
    assert_eq!(object["STORYBUS_CLIENT_SECRET"], secret);

    let (_, out, _) = shell(&home, "storybus env consumer --format dotenv");
    assert_eq!(
        out,
        "STORYBUS_URL=http://127.0.0.1:1/v1/\nSTORYBUS_CLIENT_ID=c1\nSTORYBUS_CLIENT_SECRET=of-c1\n"
    );
    let (code, out, err) = shell(&home, "storybus env producer --format dotenv");
    assert!(code == 2 && out.is_empty() && !err.contains("echo"), "{err}");
    let (code, out, _) = shell(&with_credentials("a\nb"), "storybus env producer");
    assert_eq!((code, out.as_str()), (2, ""));
}

#[test]
fn the_file_replaces_the_variables_of_an_earlier_call() {
    let home = with_credentials("of-p1");
    let stale = "export STORYBUS_URL=http://127.0.0.1:2 STORYBUS_CLIENT_ID=p0 STORYBUS_CLIENT_SECRET=old";
    for (kind, rest) in [("producer", "p1|of-p1|"), ("consumer", "c1|of-c1|")] {
        let (_, out, _) = shell(&home, &format!("{stale}; eval $(storybus env {kind}); {SHOW}"));
        assert_eq!(out, format!("http://127.0.0.1:1/v1/|{rest}"));
    }
    let (code, _, err) = shell(&Home::new(), &format!("{stale}; storybus env consumer"));
    assert!(code == 2 && err.contains("p0 is no consumer"), "{err}");
}

#[test]
fn only_a_single_client_needs_no_name() {
    let home = with_credentials("of-p1");
    let (code, out, err) = shell(&home, "storybus env");
    assert!(
        code == 2 && out.is_empty() && err.contains("several clients"),
        "{err}"
    );
    let consumer = json!({"client_id": "c2", "client_secret": "of-c2"});
    write(
        &home,
        "c2.json",
        &json!({"base_url": "https://h/v1/", "consumer": consumer}),
    );
    let (_, out, _) = shell(&home, "storybus env --credentials-file c2.json --ca-file ca.pem");
    assert!(out.contains("export STORYBUS_CLIENT_ID='c2';\n"), "{out}");
    assert!(
        out.contains("STORYBUS_CA_FILE='/") && out.ends_with("/ca.pem';\n"),
        "{out}"
    );
}

#[test]
fn the_bus_accepts_the_token_of_the_client_that_is_named() {
    let (home, bus) = with_bus(&["--demo"]);
    let producer = "export STORYBUS_CREDENTIALS=kept.json; eval \"$(storybus env producer)\"";
    let status = |words: &str| {
        let (code, out, err) = shell(&home, &format!("{producer}; storybus token {words}"));
        assert_eq!((code, err.as_str(), out.lines().count()), (0, "", 1));
        let mut client = bus.connect();
        client.token = Some(out.trim_end().to_owned());
        client.get("/v1/admin/tenants").status
    };
    assert_eq!(
        (status(""), status("producer"), status("operator")),
        (403, 403, 200)
    );

    let (code, out, err) = shell(
        &home,
        &format!("{producer}; export STORYBUS_CLIENT_SECRET=wrong; storybus token"),
    );
    assert!(code == 3 && out.is_empty() && err.contains("secret"), "{err}");
    let swapped = format!("export STORYBUS_CLIENT_ID=p{}", "S".repeat(42));
    for command in [
        "storybus token",
        "storybus status --json",
        "unset STORYBUS_CLIENT_SECRET; storybus token",
    ] {
        let (_, out, err) = shell(&home, &format!("{producer}; {swapped}; {command}"));
        let said = out + &err;
        assert!(
            said.contains("looks like a secret") && !said.contains("SSS"),
            "{said}"
        );
    }
    // A definitions file may have chosen an id of that length.
    let (_, _, err) = shell(&home, &format!("{producer}; {swapped}; storybus token"));
    assert!(err.contains("storybus secrets list ID"), "{err}");
    let _port = bus.kill_and_reserve_port();
    let (code, out, _) = shell(&home, &format!("{producer}; storybus token --patience 0"));
    assert_eq!((code, out.as_str()), (4, ""));
}
