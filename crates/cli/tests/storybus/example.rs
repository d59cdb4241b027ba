//! `storybus example`: messages to try the bus with.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use storybus_testkit::process::isolated_command;

use crate::bus::{BINARY, Home};
use crate::verbs::{told, with_bus};

fn example(words: &[&str]) -> String {
    let (code, out, err) = told(
        &isolated_command(BINARY)
            .arg("example")
            .args(words)
            .output()
            .unwrap(),
    );
    assert_eq!((code, err.as_str()), (0, ""), "{words:?}");
    out
}

/// The types that the schemas define.
fn defined() -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../som/schemas");
    let mut types = BTreeSet::from(["story.context".to_owned()]);
    for file in std::fs::read_dir(folder).unwrap() {
        let schema = std::fs::read(file.unwrap().path()).unwrap();
        let schema: Value = serde_json::from_slice(&schema).unwrap();
        let named = &schema["properties"]["message_type"];
        let several = named["enum"].as_array().into_iter().flatten();
        types.extend(
            several
                .chain([&named["const"]])
                .filter_map(Value::as_str)
                .map(str::to_owned),
        );
    }
    types
}

#[test]
fn the_bus_accepts_an_example_of_every_type_that_it_validates() {
    let (_home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let list = example(&[]);
    let listed: BTreeSet<String> = list
        .lines()
        .map(|line| line.split_whitespace().next().unwrap().to_owned())
        .collect();
    assert_eq!(listed, defined());
    for message_type in &listed {
        // Twice: each is a new message.
        for _ in 0..2 {
            let message: Value = serde_json::from_str(&example(&[message_type])).unwrap();
            let answer = producer.publish(&message);
            assert_eq!(answer.status, 202, "{message_type}: {answer:?}");
            assert!(answer.body["family"].is_string(), "{answer:?}");
            assert!(answer.body.get("tolerated").is_none(), "{answer:?}");
        }
    }
}

#[test]
fn an_example_is_published_through_a_pipe_without_any_setting() {
    let home = Home::new();
    let mut serve = isolated_command(BINARY);
    serve
        .args(["serve", "--demo", "--addr", "127.0.0.1:0", "--credentials-file"])
        .arg(home.path("given.json"))
        .current_dir(home.folder.path());
    home.logged(&mut serve);
    let _bus = home.started(serve);
    std::fs::copy(
        home.path("given.json"),
        home.path("storybus-data/credentials.json"),
    )
    .unwrap();
    // As it would be typed, with the program in the path.
    let pipe = || {
        let mut shell = isolated_command("sh");
        shell
            .args(["-c", "\"$0\" example story.context | \"$0\" publish -", BINARY])
            .current_dir(home.folder.path())
            .env_clear()
            .stdin(Stdio::null());
        told(&shell.output().unwrap())
    };
    for _ in 0..2 {
        let (code, out, err) = pipe();
        assert!(code == 0 && out.starts_with("accepted "), "{out}{err}");
    }
}

#[test]
fn it_is_of_the_system_that_is_named() {
    let message: Value =
        serde_json::from_str(&example(&["link.committed", "--system-id", "a \"b\""])).unwrap();
    assert_eq!(message["originating_system"]["system_id"], "a \"b\"");
    let (code, _, err) = told(
        &isolated_command(BINARY)
            .args(["example", "story.contxt"])
            .output()
            .unwrap(),
    );
    assert!(code == 2 && err.contains("story.context"), "{err}");
}
