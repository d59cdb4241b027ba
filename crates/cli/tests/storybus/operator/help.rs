//! What the command line says of itself, and what the documentation says of it.

use std::collections::BTreeMap;

use clap::Command;
use storybus_cli::args::{GROUPS, command};
use storybus_testkit::process::isolated_command;

use super::fails;
use crate::bus::{BINARY, Home};
use crate::verbs::{told, with_bus};

const DOCUMENTATION: &str = include_str!("../../../../../docs/command-line.md");

/// The verbs that do something, by the words that call them.
fn verbs() -> BTreeMap<String, Command> {
    fn walk(command: &Command, words: &str, all: &mut BTreeMap<String, Command>) {
        let mut has_verbs = false;
        let is_taught = |verb: &&Command| verb.get_name() != "help" && !verb.is_hide_set();
        for verb in command.get_subcommands().filter(is_taught) {
            has_verbs = true;
            walk(verb, &format!("{words} {}", verb.get_name()), all);
        }
        // A noun that takes something itself is a verb too.
        if !has_verbs || command.get_positionals().next().is_some() {
            all.insert(words.trim().to_owned(), command.clone());
        }
    }
    let mut all = BTreeMap::new();
    walk(&command(), "", &mut all);
    all
}

#[test]
fn the_documentation_names_every_exit_code() {
    for line in storybus_cli::exit::HELP.lines().skip(1) {
        let code = line.split_whitespace().next().unwrap();
        assert!(
            DOCUMENTATION.contains(&format!("\n| {code} |")),
            "no row for exit code {code}"
        );
    }
}

#[test]
fn every_command_has_an_example_and_says_what_it_does() {
    for (words, mut command) in verbs() {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        // An imperative phrase without a full stop.
        assert!(
            about.starts_with(|c: char| c.is_ascii_uppercase()) && !about.ends_with('.'),
            "storybus {words}: {about:?}"
        );
        let help = command.render_long_help().to_string();
        // A build without the commands for AWS says how to get them instead.
        let is_missing = !cfg!(feature = "aws") && help.contains("was made without");
        if is_missing {
            continue;
        }
        assert!(help.contains("Example"), "storybus {words} has no example");
        assert!(
            help.contains(&format!("storybus {words}")),
            "the example of storybus {words} is another's"
        );
        for argument in command.get_arguments() {
            let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
            assert!(
                !help.is_empty() && !help.ends_with('.'),
                "storybus {words} {}: {help:?}",
                argument.get_id()
            );
        }
    }
}

#[test]
fn help_puts_every_verb_into_its_group_once() {
    let (code, out, _) = told(&isolated_command(BINARY).arg("--help").output().unwrap());
    assert_eq!(code, 0);
    for verb in command().get_subcommands() {
        let line = format!("\n  {} ", verb.get_name());
        assert_eq!(out.matches(&line).count(), 1, "{}", verb.get_name());
    }
    for (title, verbs) in GROUPS {
        assert!(out.contains(&format!("\n{title}:\n")));
        for verb in *verbs {
            let known = *verb == "help" || command().find_subcommand(verb).is_some();
            assert!(known, "there is no {verb}");
        }
    }
    assert!(out.contains("Exit codes:"));
}

#[test]
fn completions_and_man_pages_know_every_verb() {
    let home = Home::new();
    let run = |words: &[&str]| {
        let mut command = isolated_command(BINARY);
        told(
            &command
                .args(words)
                .current_dir(home.folder.path())
                .output()
                .unwrap(),
        )
    };
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let (code, out, err) = run(&["completions", shell]);
        assert_eq!(code, 0, "{err}");
        for noun in command().get_subcommands() {
            assert!(out.contains(noun.get_name()), "{shell}: {}", noun.get_name());
        }
        assert!(
            out.contains("max-receives") && out.contains("secret-file"),
            "{shell}"
        );
    }
    assert_eq!(run(&["completions", "tcsh"]).0, 2);
    let (code, out, _) = run(&["man"]);
    assert!(code == 0 && out.contains(".TH storybus 1"), "{out}");
    let (code, out, err) = run(&["man", "--out", "pages/man1"]);
    assert_eq!((code, out.as_str()), (0, ""), "{err}");
    for words in verbs().keys() {
        let page = home.path(&format!("pages/man1/storybus-{}.1", words.replace(' ', "-")));
        let text = std::fs::read_to_string(&page).unwrap_or_else(|e| panic!("{}: {e}", page.display()));
        assert!(text.contains(".SH NAME"), "{words}");
        if text.contains(".SH BUS") {
            assert!(
                text.contains("Credentials file written"),
                "{words} describes no bus"
            );
        }
    }
    std::fs::write(home.path("file"), "").unwrap();
    assert_eq!(run(&["man", "--out", "file"]).0, 2);
}

#[test]
fn a_rejected_value_is_named_by_its_flag() {
    let (home, _bus) = with_bus(&["--demo"]);
    for line in [
        "workspaces create x --snapshot-days 9999",
        "consumers create x --reader-role-arn none",
        "consumers create x --visibility 13h",
        "consumers create x --max-receives 0",
        "consumers create x --type A!",
        "operators create x --role-arn none --role viewer",
    ] {
        let words = Vec::from_iter(line.split(' '));
        fails(&home, &words, 3, &[&format!("({}): ", words[3])]);
    }
}
