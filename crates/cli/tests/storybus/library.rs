//! The examples of `storybus-client`, against a bus. Each runs as a process of its own, because it reads its settings from the
//! environment.

use std::io::Write;
use std::process::Stdio;

use storybus_testkit::process::isolated_command;

use crate::bus::Bus;
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

#[path = "../../../client/examples/operate.rs"]
mod operate;
#[path = "../../../client/examples/publish.rs"]
mod publish;
#[path = "../../../client/examples/receive.rs"]
mod receive;

/// Not a test: what the processes do that the test starts.
#[test]
#[ignore = "the test of the examples runs it, with the address of a bus"]
fn example() {
    match std::env::var("EXAMPLE").as_deref() {
        Ok("publish") => publish::main().unwrap(),
        Ok("receive") => receive::main().unwrap(),
        Ok("operate") => operate::main().unwrap(),
        other => panic!("{other:?} is no example"),
    }
}

/// Runs an example as one of the clients of the first start; what it prints.
fn run(name: &str, bus: &Bus, who: &str, input: &str) -> String {
    let mut child = isolated_command(std::env::current_exe().unwrap())
        .args(["--exact", "library::example", "--ignored", "--nocapture"])
        .env("EXAMPLE", name)
        .env("STORYBUS_URL", bus.text("/base_url"))
        .env("STORYBUS_CLIENT_ID", bus.text(&format!("/{who}/client_id")))
        .env(
            "STORYBUS_CLIENT_SECRET",
            bus.text(&format!("/{who}/client_secret")),
        )
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let (code, out, err) = told(&child.wait_with_output().unwrap());
    assert!(code == 0 && out.contains("1 passed"), "{code} {out}{err}");
    out
}

#[test]
fn the_examples_publish_receive_and_operate() {
    let (_home, bus) = with_bus(&["--demo"]);
    let message = snapshot("s", 1);
    let (id, text) = (message["message_id"].as_str().unwrap(), message.to_string());
    let publish = |text: &str| run("publish", &bus, "producer", text);
    assert!(publish(&text).contains(&format!("{id} is published")));
    assert!(publish(&text).contains(&format!("{id} was published before")));
    assert!(publish(&snapshot("s", 1).to_string()).contains("sequence_number.not_increasing: "));
    assert!(run("operate", &bus, "operator", "").contains(": 1 waiting"));
    assert!(run("receive", &bus, "consumer", "").contains(&format!("story.context {text}")));
    assert!(run("operate", &bus, "operator", "").contains(": 0 waiting"));
}
