//! Files as people save them, and values as they type them.

use std::process::Stdio;

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Bus, Home};
use crate::client::snapshot;
use crate::verbs::{command, told, with_bus};

/// A text as Notepad, PowerShell and an editor on a Mac save it.
fn saved(text: &str) -> [(&'static str, Vec<u8>); 4] {
    let lines = text.replace('\n', "\r\n");
    let utf16 = |big_endian: bool| {
        let units = format!("\u{feff}{lines}").encode_utf16().collect::<Vec<_>>();
        let bytes = |unit: u16| {
            if big_endian {
                unit.to_be_bytes()
            } else {
                unit.to_le_bytes()
            }
        };
        units.into_iter().flat_map(bytes).collect()
    };
    [
        ("mark", format!("\u{feff}{lines}").into_bytes()),
        ("utf16", utf16(false)),
        ("utf16be", utf16(true)),
        ("lines", lines.into_bytes()),
    ]
}

fn pulled(home: &Home) -> Vec<Value> {
    let (code, out, err) = told(&command(home, "pull").arg("--json").output().unwrap());
    assert_eq!(code, 0, "{err}");
    out.lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["envelope"].clone())
        .collect()
}

#[test]
fn a_message_is_published_however_it_was_saved() {
    let (home, _bus) = with_bus(&["--demo"]);
    for n in 0..4 {
        let mut message = snapshot(&format!("café {n}"), 1);
        message["payload"]["headline"] = json!("Café öffnet 🚢");
        let text = serde_json::to_string_pretty(&message).unwrap();
        let (name, bytes) = saved(&text).into_iter().nth(n).unwrap();
        std::fs::write(home.path(name), bytes).unwrap();
        let publish = |words: &[&str], input: Stdio| {
            let mut publish = command(&home, "publish");
            told(&publish.args(words).stdin(input).output().unwrap())
        };
        let (code, out, err) = publish(&[name], Stdio::null());
        assert!(code == 0 && out.starts_with("accepted "), "{name}: {out}{err}");
        let noted = ["read without its byte-order mark", "converted from UTF-16"];
        assert_eq!(
            noted.iter().any(|note| err.contains(note)),
            name != "lines",
            "{err}"
        );
        assert_eq!(pulled(&home), [message.clone()], "{name}");
        // The same message is a duplicate, saved plainly or read from the standard input.
        let input = std::fs::File::open(home.path(name)).unwrap();
        let (code, out, _) = publish(&["-"], input.into());
        assert!(code == 0 && out.starts_with("duplicate "), "{out}");
        std::fs::write(home.path("plain"), text).unwrap();
        assert!(publish(&["plain"], Stdio::null()).1.starts_with("duplicate "));
    }
}

#[test]
fn a_file_that_cannot_be_used_is_refused_with_its_line() {
    let (home, _bus) = with_bus(&["--demo"]);
    let good = snapshot("s", 1);
    std::fs::write(home.path("good"), good.to_string()).unwrap();
    let text = serde_json::to_string_pretty(&good).unwrap();
    let ansi = text.replace("Headline", "Caf\u{e9}");
    let ansi: Vec<u8> = ansi
        .chars()
        .map(|c| u8::try_from(u32::from(c)).unwrap())
        .collect();
    let line = 1 + text.lines().position(|line| line.contains("Headline")).unwrap();
    std::fs::write(home.path("ansi"), ansi).unwrap();
    std::fs::write(home.path("blank"), "").unwrap();
    let large = std::fs::File::create(home.path("large")).unwrap();
    large.set_len(300_000_000).unwrap();
    for (name, why) in [
        ("ansi", format!("ansi: line {line} is not UTF-8")),
        ("blank", "blank: it is empty".to_owned()),
        (
            "large",
            "large: it has more than 67108864 bytes; a message may have 240,000".to_owned(),
        ),
    ] {
        let (code, out, err) = told(&command(&home, "publish").args(["good", name]).output().unwrap());
        assert!(
            code == 2 && out.is_empty() && err.contains(&why),
            "{code} {out}{err}"
        );
    }
    assert_eq!(
        pulled(&home),
        [] as [Value; 0],
        "nothing was sent before all files were checked"
    );
    // An endless input is not read to its end.
    let (code, _, err) = told(
        &command(&home, "publish")
            .arg("-")
            .stdin(std::fs::File::open("/dev/zero").unwrap())
            .output()
            .unwrap(),
    );
    assert!(
        code == 2 && err.contains("standard input: it has more than"),
        "{err}"
    );
    std::fs::write(home.path("comma"), text.replacen("\n}", ",\n}", 1)).unwrap();
    let (code, out, _) = told(&command(&home, "publish").arg("comma").output().unwrap());
    let last = text.lines().count();
    assert!(
        code == 3 && out.contains(&format!("in the file: key must be a string at line {last}")),
        "{out}"
    );
}

/// Lists the consumers with no other setting than these words.
fn list(home: &Home, words: &[&str]) -> (i32, String, String) {
    let mut list = isolated_command(BINARY);
    list.args(["consumers", "list"])
        .args(words)
        .env_clear()
        .current_dir(home.folder.path());
    told(&list.output().unwrap())
}

fn as_operator<'a>(bus: &'a Bus, secret: &'a str) -> [&'a str; 6] {
    [
        "--url",
        bus.text("/base_url"),
        "--client-id",
        bus.text("/operator/client_id"),
        "--client-secret-file",
        secret,
    ]
}

#[test]
fn settings_are_read_however_they_were_saved() {
    let (home, bus) = with_bus(&["--demo"]);
    let secret = format!("{}\n", bus.text("/operator/client_secret"));
    let config = "[profiles.here]\ncredentials_file = 'kept.json'\n";
    for (name, bytes) in saved(&secret) {
        std::fs::write(home.path(name), bytes).unwrap();
        let (code, out, err) = list(&home, &as_operator(&bus, name));
        assert!(
            code == 0 && out.contains("demo consumer"),
            "secret, {name}: {err}"
        );
    }
    for (name, bytes) in saved(config) {
        std::fs::write(home.path(name), bytes).unwrap();
        let (code, out, err) = list(&home, &["--config", name, "--profile", "here"]);
        assert!(
            code == 0 && out.contains("demo consumer"),
            "profiles, {name}: {err}"
        );
    }
    for blank in ["", "\r\n", "\u{feff} \n"] {
        std::fs::write(home.path("blank"), blank).unwrap();
        let (code, _, err) = list(&home, &as_operator(&bus, "blank"));
        assert!(code == 2 && err.contains("blank: it is empty"), "{err}");
    }
}

#[test]
fn times_and_spans_are_taken_as_people_type_them() {
    let (home, bus) = with_bus(&["--demo"]);
    let consumer = bus.text("/consumer/client_id");
    let replay = |words: &[&str]| {
        let mut replay = command(&home, "replay");
        told(&replay.arg(consumer).args(words).output().unwrap())
    };
    let now = storybus_core::ports::Clock::now(&storybus_cli::ports::SystemClock::new());
    let minutes = now.minus(std::time::Duration::from_secs(600)).to_rfc3339();
    let (minutes, day) = (minutes[..16].replace('T', " "), &minutes[..10]);
    for (words, from) in [
        (
            ["--from", &minutes],
            format!("{}:00.000Z", minutes.replace(' ', "T")),
        ),
        (["--from", day], format!("{day}T00:00:00.000Z")),
    ] {
        let (code, out, err) = replay(&[words.as_slice(), &["--json"]].concat());
        let job: Value = serde_json::from_str(&out).unwrap();
        assert_eq!((code, job["from"].as_str().unwrap()), (0, from.as_str()), "{err}");
        assert!(err.contains(&format!("from {}", &from[..19])), "{err}");
    }
    for span in ["1h30m", "1h 30m"] {
        assert_eq!(replay(&["--last", span]).0, 0);
    }
    let (code, _, err) = replay(&["--from", "9999-12-31 10:30"]);
    assert!(
        code == 2 && err.contains("times are UTC, and it is now "),
        "{err}"
    );
    std::fs::write(home.path("1.json"), snapshot("s", 1).to_string()).unwrap();
    for patience in ["10", "10s", "1h30m"] {
        let mut publish = command(&home, "publish");
        let publish = publish.args(["1.json", "--patience", patience]);
        assert_eq!(told(&publish.output().unwrap()).0, 0, "{patience}");
    }
    let mut publish = command(&home, "publish");
    let (code, _, err) = told(&publish.args(["1.json", "--patience", "soon"]).output().unwrap());
    assert!(code == 2 && err.contains("such as 90, 10m or 1h30m"), "{err}");
}
