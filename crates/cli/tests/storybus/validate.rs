//! `storybus validate`: the answers of a bus, without one.

use std::path::Path;

use serde_json::{Value, json};
use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Home};
use crate::verbs::{command, told, with_bus, write};

fn event(name: &str) -> Value {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../events/story");
    serde_json::from_slice(&std::fs::read(folder.join(format!("{name}.json"))).unwrap()).unwrap()
}

fn validate(home: &Home, words: &[&str]) -> (i32, String, String) {
    let mut command = isolated_command(BINARY);
    command
        .arg("validate")
        .args(words)
        .current_dir(home.folder.path());
    told(&command.output().unwrap())
}

fn documents(out: &str) -> Vec<Value> {
    out.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[test]
fn each_message_gets_the_answer_of_a_bus() {
    let changed = |name: &str, pointer: &str, value: Value| {
        let mut message = event(name);
        *message.pointer_mut(pointer).unwrap() = value;
        message.to_string()
    };
    let lines = [
        event("1-planned").to_string(),
        event("1-planned").to_string(),
        changed("1-planned", "/payload/headline", json!("another")),
        changed("2-breaking", "/payload/sequence_number", json!("two")),
        event("3-developing").to_string(),
        event("stale-snapshot").to_string(),
        changed("4-corrected", "/payload/headline", json!("x".repeat(240_000))),
        event("4-corrected")
            .to_string()
            .replacen('{', r#"{"topic":"som.x","#, 1),
        changed("telling-started", "/message_type", json!("telling.paused")),
        changed("4-corrected", "/payload/headline", json!("\u{ffff}")),
        "{\"message_id\": ".to_owned(),
        event("4-corrected").to_string(),
    ];
    let (home, _bus) = with_bus(&["--demo"]);
    std::fs::write(home.path("day.ndjson"), lines.join("\r\n")).unwrap();
    let (code, out, _) = validate(&home, &["--json", "day.ndjson"]);
    assert_eq!(code, 3);
    let offline = documents(&out);
    assert_eq!(offline.len(), lines.len());

    let findings = |list: &Value| -> Vec<_> {
        let list = list.as_array().into_iter().flatten();
        list.map(|it| (it["rule"].clone(), it["path"].clone())).collect()
    };
    for (index, (line, offline)) in lines.iter().zip(&offline).enumerate() {
        std::fs::write(home.path("one.json"), line).unwrap();
        let published = command(&home, "publish").args(["--json", "one.json"]).output();
        let online = documents(&told(&published.unwrap()).1).remove(0);
        assert_eq!(offline["line"], index + 1);
        assert_eq!(offline["valid"], online["accepted"], "{offline}");
        assert_eq!(offline["duplicate"], online["duplicate"] == true, "{offline}");
        for list in ["violations", "tolerated"] {
            assert_eq!(findings(&offline[list]), findings(&online[list]), "{offline}");
        }
    }
    assert_eq!(offline.iter().filter(|it| it["valid"] == true).count(), 4);
    assert_eq!(offline[4]["tolerated"][0]["rule"], "sequence_number.gap");
    assert_eq!(offline[5]["violations"][0]["line"], 6);
}

#[test]
fn a_violation_has_the_line_of_its_value_however_the_file_was_saved() {
    let home = Home::new();
    let mut message = event("1-planned");
    message["payload"]["tags"] = json!([{"scheme": "newsroom", "value": "a"}, "no tag"]);
    message["originating_system"]["system_type"] = json!("fax");
    let text = format!("\n{message:#}\n");
    let line_of = |part: &str| text.lines().position(|line| line.contains(part)).unwrap() + 1;
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), windows.as_bytes(), &utf16] {
        std::fs::write(home.path("m.json"), bytes).unwrap();
        let (code, out, _) = validate(&home, &["m.json"]);
        assert_eq!(code, 3);
        for (part, path) in [
            ("no tag", "/payload/tags/1"),
            ("\"fax\"", "/originating_system/system_type"),
        ] {
            let start = format!("m.json:{}: error: ", line_of(part));
            let is_it = |line: &str| line.starts_with(&start) && line.contains(&format!(" at {path}: "));
            assert!(out.lines().any(is_it), "{start}\n{out}");
        }
        assert!(out.ends_with("\n0 valid, 1 invalid\n"), "{out}");
    }

    for (text, start) in [
        ("{\n\"a\": 1,\n}\n", "m.json:3: error: message.not_json"),
        ("{\n\"a\": 1,\n\n", "m.json:2: error: message.not_json"),
        (
            "{\n\"a/b\": {\"c\": 1,\n\"c\": 2}}",
            "m.json:3: error: message.duplicate_member",
        ),
        (
            "{\n\"a\":\n\"\u{ffff}\"}",
            "m.json:3: error: message.illegal_character",
        ),
    ] {
        std::fs::write(home.path("m.json"), text).unwrap();
        let (_, out, _) = validate(&home, &["m.json"]);
        assert!(out.starts_with(start) && !out.contains("at byte"), "{out}");
    }
    std::fs::write(home.path("m.json"), "{\n\"Köln\" 1}").unwrap();
    let (_, out, _) = validate(&home, &["m.json"]);
    assert!(out.contains("expected a colon at line 2, column 8"), "{out}");
}

#[test]
fn files_are_one_series_unless_they_are_independent() {
    let home = Home::new();
    write(&home, "1.json", &event("1-planned"));
    write(&home, "2.json", &event("2-breaking"));
    let (code, out, err) = validate(&home, &["1.json", "2.json"]);
    assert_eq!(
        (code, out.as_str(), err.as_str()),
        (0, "2 valid, 0 invalid\n", "")
    );
    let (code, out, _) = validate(&home, &["2.json", "1.json"]);
    assert!(
        code == 3 && out.contains("error: sequence_number.not_increasing"),
        "{out}"
    );
    assert_eq!(validate(&home, &["--independent", "2.json", "1.json"]).0, 0);
}

#[test]
fn a_type_without_a_schema_is_a_warning_unless_the_check_is_strict() {
    let home = Home::new();
    let mut message = event("1-planned");
    message["message_type"] = json!("acme.weather");
    write(&home, "m.json", &message);
    let (code, out, _) = validate(&home, &["m.json"]);
    assert!(
        code == 0 && out.contains(": warning: payload.unvalidated"),
        "{out}"
    );
    let (code, out, _) = validate(&home, &["--strict", "m.json"]);
    assert!(
        code == 3 && out.contains(": error: message_type.unknown"),
        "{out}"
    );
}

#[test]
fn an_unreadable_file_does_not_hide_the_others() {
    let home = Home::new();
    std::fs::write(home.path("large.json"), format!("[{}1]", "1,".repeat(1_200_000))).unwrap();
    let (code, out, err) = validate(&home, &["absent.json", "large.json"]);
    assert!(code == 2 && err.contains("cannot read absent.json"), "{err}");
    assert!(out.starts_with("large.json:1: error: message.too_large"), "{out}");
    assert!(out.ends_with("0 valid, 1 invalid; 1 file not read\n"), "{out}");
    let (_, out, _) = validate(&home, &["--json", "absent.json"]);
    assert_eq!(documents(&out)[0]["error"]["exit_code"], 2);
}
