//! Empty values, as shell variables that are not set leave them: never "all" or "any".

use std::process::{Command, Stdio};

use clap::Arg;
use serde_json::json;
use storybus_cli::args::{command as command_line, is_resettable};
use storybus_testkit::process::isolated_command;

use super::{done, fails, json, run};
use crate::bus::{BINARY, Home, pause};
use crate::client::snapshot;
use crate::verbs::{command, told, with_bus};

/// Every command with the words that call it.
fn commands(command: &clap::Command, words: &[String], all: &mut Vec<(Vec<String>, clap::Command)>) {
    for verb in command.get_subcommands().filter(|verb| verb.get_name() != "help") {
        let words = [words, &[verb.get_name().to_owned()]].concat();
        commands(verb, &words, all);
        all.push((words, verb.clone()));
    }
}

/// The words for a call in which only this argument is empty.
fn call(words: &[String], verb: &clap::Command, empty: &Arg) -> Vec<String> {
    let mut call = words.to_vec();
    let is_it = |argument: &Arg| argument.get_id() == empty.get_id();
    for group in verb.get_groups().filter(|group| group.is_required_set()) {
        if !group.get_args().any(|id| id == empty.get_id()) {
            let last = group.get_args().last().unwrap().as_str();
            call.push(format!("--{}", last.replace('_', "-")));
            call.extend((last == "last").then(|| "1h".to_owned()));
        }
    }
    // Several positional values may be required only together with certain flags.
    let is_list = |a: &Arg| a.is_positional() && a.get_num_args().is_some_and(|n| n.max_values() > 1);
    // Only `--unmatched` does without it.
    let is_released_key = |a: &Arg| verb.get_name() == "release" && a.is_positional();
    let required = |a: &&Arg| (a.is_required_set() || is_list(a) || is_released_key(a)) && !is_it(a);
    for argument in verb.get_arguments().filter(required) {
        match argument.get_long() {
            Some("forward") => call.push("--forward=http://127.0.0.1:9/".to_owned()),
            Some("role") => call.push("--role=viewer".to_owned()),
            Some(long) => call.push(format!("--{long}=x")),
            None if argument.get_id() == "parameters" => call.push("x=x".to_owned()),
            None => call.push("x".to_owned()),
        }
    }
    match empty.get_long() {
        Some(long) => call.push(format!("--{long}=")),
        // In its place among the others.
        None => {
            let before = verb.get_positionals().take_while(|a| !is_it(a)).count();
            let at = call
                .iter()
                .position(|word| word == "x" || word == "x=x")
                .unwrap_or(call.len());
            call.insert((at + before).min(call.len()), String::new());
        }
    }
    call
}

/// Runs a command that ends soon: its code, stdout and stderr. One that goes on is killed.
fn ended(command: &mut Command) -> (i32, String, String) {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    for _ in 0..3000 {
        if child.try_wait().unwrap().is_some() {
            return told(&child.wait_with_output().unwrap());
        }
        pause(10);
    }
    child.kill().unwrap();
    let output = child.wait_with_output().unwrap();
    panic!("{command:?} goes on: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn no_flag_and_no_argument_takes_an_empty_value() {
    let mut root = command_line();
    root.build();
    let mut all = Vec::new();
    commands(&root, &[], &mut all);
    let home = Home::new();
    let mut checked = 0;
    for (words, verb) in &all {
        let is_leaf = !verb.has_subcommands() || verb.get_positionals().next().is_some();
        let takes_value = |a: &&Arg| a.get_num_args().is_some_and(|n| n.takes_values());
        for argument in verb.get_arguments().filter(takes_value) {
            // What all commands of a noun have is the same in each.
            let repeated = argument.is_global_set() && words.last().is_some_and(|verb| verb != "list");
            let name = argument
                .get_long()
                .map_or_else(|| "empty".to_owned(), |long| format!("--{long}"));
            let resets = words.last().is_some_and(|verb| verb == "update") && is_resettable(argument);
            if !is_leaf || repeated || resets {
                continue;
            }
            let call = call(words, verb, argument);
            let mut run = isolated_command(BINARY);
            run.args(&call).env_clear().current_dir(home.folder.path());
            // What would go on, such as `serve`, is ended.
            run.env("STORYBUS_ADDR", "127.0.0.1:0");
            let (code, out, err) = ended(&mut run);
            assert!(
                code == 2
                    && out.is_empty()
                    && [&name, "is empty", "none was supplied"]
                        .iter()
                        .any(|why| err.contains(*why)),
                "{call:?}: {code} {out}{err}"
            );
            checked += 1;
        }
    }
    assert!(checked > 100, "{checked}");
    assert_eq!(std::fs::read_dir(home.folder.path()).unwrap().count(), 0);
}

#[test]
fn an_empty_value_never_widens_what_a_command_does() {
    let (home, bus) = with_bus(&["--demo"]);
    let consumer = bus.text("/consumer/client_id");
    let mut producer = bus.log_in(&bus.credentials, "producer");
    assert_eq!(producer.publish(&snapshot("s", 1)).status, 202);
    for words in [
        &["replay", consumer, "--last", "1h", "--story", ""][..],
        &["replay", consumer, "--last", "1h", "--story", "s", "--story", " "],
        &["replay", consumer, "--last", "1h", "--type", ""],
        &["replay", consumer, "--last", "1h", "--correlation", ","],
        &["queue", "purge", consumer, "--yes", "-w", ""],
        &["queue", "purge", consumer, "--yes", "-w", "\n"],
        &["consumers", "create", "x", "--type", ""],
        &["redrive", consumer, "--message", ""],
        &["activity", "--producer", ""],
    ] {
        fails(&home, words, 2, &["is empty, so nothing was done"]);
    }
    assert_eq!(json(&home, &["jobs", "list"])["jobs"], json!([]));
    assert_eq!(json(&home, &["queue", consumer])["visible"], 1);
    // Where the help says so, an empty value resets a filter, and the command says what that means.
    let (code, _, err) = run(&home, &["consumers", "update", consumer, "--type", ""]);
    assert!(code == 0 && err.contains("--type is empty: "), "{err}");
    for flag in [
        "--push",
        "--registrations",
        "--reader-role-arn",
        "--push-trust-file",
    ] {
        assert_eq!(
            run(&home, &["consumers", "update", consumer, flag, ""]).0,
            0,
            "{flag}"
        );
    }
}

#[test]
fn an_empty_variable_is_not_set() {
    let (home, bus) = with_bus(&["--demo"]);
    let variables: Vec<String> = {
        let mut all = Vec::new();
        commands(&command_line(), &[], &mut all);
        let named = |verb: &clap::Command| {
            let arguments = verb.get_arguments().filter_map(Arg::get_env);
            arguments
                .map(|name| name.to_str().unwrap().to_owned())
                .collect::<Vec<_>>()
        };
        all.iter().flat_map(|(_, verb)| named(verb)).collect()
    };
    assert!(
        variables.contains(&"STORYBUS_PROFILE".to_owned()),
        "{variables:?}"
    );
    for empty in ["", " ", "\r\n"] {
        let mut list = command(&home, "consumers");
        list.arg("list").env("STORYBUS_CLIENT_SECRET", empty);
        list.envs(variables.iter().map(|name| (name, empty)));
        let (code, out, err) = told(&list.output().unwrap());
        assert!(code == 0 && out.contains("demo consumer"), "{empty:?}: {err}");
    }
    // A variable from a file has the file's line end.
    let mut list = isolated_command(BINARY);
    list.args(["consumers", "list"])
        .env_clear()
        .env("STORYBUS_URL", format!("{}\n", bus.text("/base_url")))
        .env(
            "STORYBUS_CLIENT_ID",
            format!("{}\r", bus.text("/operator/client_id")),
        )
        .env(
            "STORYBUS_CLIENT_SECRET",
            format!("{}\r\n", bus.text("/operator/client_secret")),
        )
        .env("STORYBUS_WORKSPACE", "demo\r\n");
    let (code, out, err) = told(&list.output().unwrap());
    assert!(code == 0 && out.contains("demo consumer"), "{err}");
    drop(done(&home, &["status"]));
}

#[test]
fn an_update_removes_what_its_help_says() {
    let (home, _bus) = with_bus(&["--demo"]);
    let update = ["consumers", "update", "demo consumer"];
    done(
        &home,
        &[&update[..], &["--push", "https://cms.example/", "--pause"]].concat(),
    );
    for flag in [
        "--registrations",
        "--push-headers-file",
        "--push-trust-file",
        "--reader-role-arn",
        "--push",
    ] {
        done(&home, &[&update[..], &[flag, ""]].concat());
    }
    assert_eq!(
        json(&home, &["consumers", "show", "demo consumer"])["push_url"],
        json!(null)
    );
}
