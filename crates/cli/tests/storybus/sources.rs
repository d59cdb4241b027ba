//! Which of flag, profile and variable counts.

use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Home};
use crate::client::snapshot;
use crate::verbs::{told, with_bus, write};

fn run(home: &Home, words: &str, variables: &[(&str, &str)]) -> (i32, String) {
    let mut command = isolated_command(BINARY);
    command.args(words.split(' ')).current_dir(home.folder.path());
    let (code, out, err) = told(
        &command
            .env_clear()
            .envs(variables.iter().copied())
            .output()
            .unwrap(),
    );
    (code, out + &err)
}

#[test]
fn a_flag_wins_over_the_profile_also_when_its_variable_has_the_same_value() {
    let (home, bus) = with_bus(&["--demo"]);
    let (url, id) = (bus.text("/base_url"), bus.text("/operator/client_id"));
    let consumer = bus.text("/consumer/client_id");
    let away = "http://127.0.0.1:9";
    let profiles = format!(
        "[profiles]\nurl = {{ url = '{away}', client_id = '{id}' }}\nid = {{ url = '{url}', client_id = 'o1' }}\n\
         file = {{ url = '{away}', client_id = 'o1' }}\nspace = {{ credentials_file = 'kept.json', workspace = 'none' }}"
    );
    std::fs::write(home.path("c.toml"), profiles).unwrap();
    for (profile, flag, variable, value) in [
        ("url", "--url", "STORYBUS_URL", url),
        ("id", "--client-id", "STORYBUS_CLIENT_ID", id),
        ("file", "--credentials-file", "STORYBUS_CREDENTIALS", "kept.json"),
        ("space", "-w", "STORYBUS_WORKSPACE", "demo"),
    ] {
        let secret = ("STORYBUS_CLIENT_SECRET", bus.text("/operator/client_secret"));
        let variables = [(variable, value), secret, ("STORYBUS_CONFIG", "c.toml")];
        let common = format!("--profile {profile} --patience 0");
        for words in [
            format!("consumers list {flag} {value}"),
            format!("consumers {flag} {value} list"),
        ] {
            let (code, text) = run(&home, &format!("{words} {common}"), &variables);
            assert!(code == 0 && text.contains("demo consumer"), "{words}: {text}");
        }
        let (code, text) = run(&home, &format!("consumers list {common}"), &variables);
        assert_ne!(code, 0, "{variable} must not count: {text}");
        // The command that it suggests has the flag too, and no flag for a variable.
        let words = format!("replay {consumer} --last 90min --wait {flag} {value} {common}");
        let (_, text) = run(&home, &words, &variables);
        assert!(
            text.contains(&format!(" {flag} ")) && !text.contains("--config"),
            "{text}"
        );
    }
    let variables = [("STORYBUS_URL", url), ("STORYBUS_CONFIG", "c.toml")];
    assert_eq!(
        run(&home, &format!("ping --profile url --url {url}"), &variables).0,
        0
    );
    // Without a profile, too, a credentials file as a flag hides the variables.
    let variables = [("STORYBUS_URL", away), ("STORYBUS_CREDENTIALS", "kept.json")];
    assert_eq!(run(&home, "ping --credentials-file kept.json", &variables).0, 0);
    assert_eq!(run(&home, "ping", &variables).0, 1);
}

#[test]
fn the_next_command_keeps_an_outbox_that_overrides_the_variable() {
    let home = Home::new();
    write(&home, "1.json", &snapshot("s", 1));
    let words = "send 1.json --outbox storybus-outbox.db --url http://127.0.0.1:9 --client-id p1 --max-attempts 1 --patience 1";
    let (_, text) = run(
        &home,
        words,
        &[("STORYBUS_OUTBOX", "other.db"), ("STORYBUS_CLIENT_SECRET", "s")],
    );
    assert!(
        text.contains("relay --outbox storybus-outbox.db --url "),
        "{text}"
    );
}

#[test]
fn no_proxy_takes_patterns_next_to_names_and_networks() {
    let (home, bus) = with_bus(&[]);
    // Linux takes 0.0.0.0 for this machine, and the program for another. The proxy's port is closed.
    let ping = format!(
        "ping --url {}",
        bus.text("/base_url").replace("127.0.0.1", "0.0.0.0")
    );
    for (list, is_direct) in [
        ("*.0.0", true),
        ("a.example, 0.0.*", true),
        ("*", true),
        ("*.example.org,0.0.0.0/8", true),
        ("*.example.org", false),
        ("*.0.0.0.0", false),
    ] {
        let (code, text) = run(&home, &ping, &[("http_proxy", "127.0.0.1:9"), ("NO_PROXY", list)]);
        assert_eq!(code == 0, is_direct, "{list}: {text}");
    }
}
