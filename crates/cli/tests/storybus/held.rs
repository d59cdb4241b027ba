//! A restored bus on one machine, until an operator resumes it.

use serde_json::Value;

use crate::bus::{Bus, Home};
use crate::client::snapshot;
use crate::sender::bare;
use crate::verbs::{told, with_bus};

fn run(home: &Home, words: &[&str]) -> String {
    let (code, out, err) = told(&bare(home, words).output().unwrap());
    assert_eq!(code, 0, "{words:?}: {out}{err}");
    out + &err
}

fn operate(home: &Home, bus: &Bus, words: &[&str]) -> String {
    let login = ["--credentials-file", "kept.json", "--url", bus.text("/base_url")];
    run(home, &[words, &login].concat())
}

/// A stopped bus in `old`, its backup with one waiting message, and the credentials of its clients.
fn backed_up() -> (Home, Value) {
    let (home, bus) = with_bus(&["--demo"]);
    let first = bus.credentials.clone();
    let answer = bus.log_in(&first, "producer").publish(&snapshot("ferry", 1));
    assert_eq!(answer.status, 202);
    run(&home, &["backup", "data", "backup"]);
    bus.kill();
    std::fs::rename(home.path("data"), home.path("old")).unwrap();
    (home, first)
}

#[test]
fn a_restore_and_a_copied_backup_serve_only_operators_even_after_a_restart() {
    for is_copied in [false, true] {
        let (home, first) = backed_up();
        match is_copied {
            true => std::fs::rename(home.path("backup"), home.path("data")).unwrap(),
            false => assert!(run(&home, &["restore", "backup", "data"]).contains("restores resume")),
        }
        home.serve().kill();
        let bus = home.serve();
        let (tenant, id) = (&first["tenant"], &first["consumer"]["client_id"]);
        let (tenant, id) = (tenant.as_str().unwrap(), id.as_str().unwrap());
        let (mut producer, mut consumer) = (bus.log_in(&first, "producer"), bus.log_in(&first, "consumer"));
        let receive = consumer.get(&format!("/v1/tenants/{tenant}/consumers/{id}/messages?wait=0"));
        for answer in [producer.publish(&snapshot("ferry", 2)), receive] {
            assert_eq!((answer.status, answer.rule()), (503, "bus.held"));
        }
        assert_eq!(bus.connect().get("/healthz").status, 200);
        assert!(bus.metric("storybus_held") > 0.0);
        for command in ["ping", "status"] {
            assert!(operate(&home, &bus, &[command]).contains("held"), "{command}");
        }
        for words in [&["restores", "close", "--yes"][..], &["verify"]] {
            let login = ["--credentials-file", "kept.json", "--url", bus.text("/base_url")];
            let (code, out, err) = told(&bare(&home, words).args(login).output().unwrap());
            let is_advised = err.contains("restores resume") && !err.contains("correct the value");
            assert!(code != 0 && is_advised, "{out}{err}");
        }

        operate(&home, &bus, &["restores", "resume", "--yes"]);
        assert_eq!(consumer.drain(tenant, id).len(), 1);
        assert!(!operate(&home, &bus, &["ping"]).contains("held"));
    }
}

#[test]
fn an_unattended_restore_and_the_repair_of_a_bus_hold_nothing() {
    for words in [
        &["restore", "backup", "data", "--resume"][..],
        &["repair", "old", "data"],
    ] {
        let (home, first) = backed_up();
        run(&home, words);
        let bus = home.serve();
        let answer = bus.log_in(&first, "producer").publish(&snapshot("ferry", 2));
        assert_eq!(answer.status, 202, "{words:?}");
    }
}
