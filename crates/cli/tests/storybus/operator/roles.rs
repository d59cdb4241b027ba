//! Each command with the weakest role that its route allows, in one of several workspaces.

use serde_json::{Value, json};

use super::{done, fails, json, run, text};
use crate::bus::{Bus, Home};
use crate::client::snapshot;
use crate::verbs::{with_bus, write};

/// The demo with a second workspace, and the story `trial`.
fn newsroom() -> (Home, Bus, Value) {
    let (home, bus) = with_bus(&["--demo"]);
    done(&home, &["workspaces", "create", "sport"]);
    let message = snapshot("trial", 1);
    assert_eq!(
        bus.log_in(&bus.credentials, "producer").publish(&message).status,
        202
    );
    (home, bus, message)
}

/// The login of a new operator, whose credentials name no workspace.
fn login(home: &Home, bus: &Bus, flags: &[&str]) -> Home {
    let made = json(home, &[&["operators", "create"], flags].concat());
    let operator = json!({"client_id": made["client_id"], "client_secret": made["client_secret"]});
    let own = Home::new();
    write(
        &own,
        "kept.json",
        &json!({"base_url": bus.text("/base_url"), "operator": operator}),
    );
    own
}

fn login_as(home: &Home, bus: &Bus, role: &str) -> Home {
    login(home, bus, &[role, "--role", role, "--only-workspace", "demo"])
}

#[test]
fn each_command_takes_a_name_with_its_weakest_role() {
    let (home, bus, message) = newsroom();
    let id = text(&message, "/message_id");
    // These names have the forms of an operator's id and of a consumer's.
    done(&home, &["consumers", "create", "online"]);
    done(
        &home,
        &["producers", "create", "cms", "--system-id", "cms", "--type", "*"],
    );
    done(&home, &["pull", "--reject", "no"]);
    let commands = [
        (
            "viewer",
            "workspaces show demo; producers show cms; consumers show online; queue online",
        ),
        (
            "viewer",
            "activity --producer cms; status -w demo; jobs list -w demo; stories show trial",
        ),
        (
            "viewer",
            "push attempts online; redrive demo+consumer --all --dry-run; message show ID",
        ),
        (
            "reader",
            "dead-letters list online; dead-letters show demo+consumer ID; stories snapshot trial",
        ),
        (
            "operator",
            "consumers update online --pause; consumers update online --unpause",
        ),
        (
            "operator",
            "replay online --latest --wait; redrive demo+consumer --all --wait",
        ),
        (
            "operator",
            "queue purge online --yes; dead-letters delete online --all --yes",
        ),
        (
            "operator",
            "dead-letters delete online --outdated --yes; stories hand-over trial cms",
        ),
        (
            "admin",
            "secrets list online; secrets create online; secrets list cms; secrets create cms",
        ),
        (
            "admin",
            "producers update cms --disable; consumers update online --max-receives 7; audit -w demo",
        ),
        (
            "admin",
            "workspaces update demo --snapshot-days 40; producers delete cms --yes",
        ),
    ];
    let logins = ["viewer", "reader", "operator", "admin"].map(|role| (role, login_as(&home, &bus, role)));
    for (role, own) in &logins {
        let lines = commands.iter().filter(|(needed, _)| needed == role);
        for line in lines.flat_map(|(_, lines)| lines.split("; ")) {
            let words = Vec::from_iter(
                line.split(' ')
                    .map(|word| word.replace('+', " ").replace("ID", id)),
            );
            done(own, &Vec::from_iter(words.iter().map(String::as_str)));
        }
    }
    let [.., (_, operator), (_, admin)] = &logins;
    let secrets = json(admin, &["secrets", "list", "online"]);
    done(
        admin,
        &[
            "secrets",
            "delete",
            "online",
            text(&secrets, "/secrets/0/secret_id"),
            "--yes",
        ],
    );
    fails(
        operator,
        &["secrets", "list", "online"],
        3,
        &["operator.not_registered"],
    );
    fails(
        admin,
        &["secrets", "list", "viewer"],
        3,
        &["no producer or consumer", "admin of all workspaces"],
    );
}

#[test]
fn an_operator_is_found_without_a_workspace_whatever_its_name() {
    let (home, bus, _) = newsroom();
    let own = login(&home, &bus, &["paul", "--role", "admin"]);
    assert_eq!(
        json(&own, &["secrets", "list", "paul"])["secrets"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn a_viewer_is_not_told_that_nothing_is_held() {
    let (home, bus, _) = newsroom();
    let [viewer, reader] = ["viewer", "reader"].map(|role| login_as(&home, &bus, role));
    for mark in ["hold", "suppressed", "withheld", "open_gate"] {
        fails(
            &viewer,
            &["stories", "list", "--mark", mark],
            3,
            &["needs the role reader"],
        );
        done(&reader, &["stories", "list", "--mark", mark]);
    }
    for words in [
        &["stories", "show", "trial"][..],
        &["stories", "show", "trial", "--json"],
        &["stories", "list", "--search", "headline"],
        &["stories", "list", "--mark", "dead_letter"],
    ] {
        for (own, is_told) in [(&viewer, true), (&reader, false)] {
            let (code, _, err) = run(own, words);
            assert_eq!(
                (code, err.contains("the role reader")),
                (0, is_told),
                "{words:?}: {err}"
            );
        }
    }
}
