//! Nobody gets rights or secrets because a flag was left out.

use serde_json::json;

use super::{done, fails, json, text};
use crate::verbs::{command, told, with_bus};

#[test]
fn an_operator_needs_a_role_and_only_the_flag_limits_its_workspaces() {
    let (home, bus) = with_bus(&["--demo"]);
    let tenant = bus.text("/tenant");
    fails(&home, &["operators", "create", "eve"], 2, &["--role"]);
    let limited = json(
        &home,
        &["operators", "create", "eve", "--role", "reader", "-w", tenant],
    );
    assert_eq!(limited["tenants"], json!([tenant]));

    let mut create = command(&home, "operators");
    create.args(["create", "duty", "--role", "operator", "--json"]);
    let (code, out, err) = told(&create.env("STORYBUS_WORKSPACE", tenant).output().unwrap());
    assert!(code == 0 && !out.contains(tenant), "{out}{err}");
}

#[test]
fn metrics_need_a_viewer_of_all_workspaces_behind_a_proxy() {
    let (home, bus) = with_bus(&["--demo"]);
    let status = |headers: &str| bus.connect().ask("GET", "/metrics", headers, b"").unwrap().status;
    assert_eq!(status(""), 200);
    for header in [
        "x-forwarded-for: 192.0.2.1",
        "x-forwarded-proto: https",
        "forwarded: for=192.0.2.1",
    ] {
        assert_eq!(status(&format!("{header}\r\n")), 401, "{header}");
    }
    for (flags, expected) in [(&["all"][..], 200), (&["one", "-w", bus.text("/tenant")], 403)] {
        let viewer = json(
            &home,
            &[&["operators", "create", "--role", "viewer"], flags].concat(),
        );
        let mut client = bus.connect();
        client.log_in(text(&viewer, "/client_id"), text(&viewer, "/client_secret"));
        let headers = format!(
            "x-forwarded-for: 192.0.2.1\r\nauthorization: Bearer {}\r\n",
            client.token()
        );
        let answer = client.ask("GET", "/metrics", &headers, b"");
        assert_eq!(answer.unwrap().status, expected);
    }
}

#[test]
fn local_metrics_have_names_only_with_a_login() {
    let (_home, bus) = with_bus(&["--demo"]);
    let metrics = |token: &str| {
        let login = format!("authorization: Bearer {token}\r\n");
        bus.connect().ask("GET", "/metrics", &login, b"").unwrap().text
    };
    let named = metrics(bus.log_in(&bus.credentials, "operator").token());
    assert!(named.contains(r#"name="demo consumer",workspace="demo""#) && named.contains("demo producer"));
    for anonymous in [bus.connect().get("/metrics").text, metrics("wrong")] {
        assert!(!anonymous.contains("demo"), "{anonymous}");
        for kind in ["consumer", "producer"] {
            let id = bus.text(&format!("/{kind}/client_id"));
            assert!(anonymous.contains(&format!(r#"name="{id}",workspace="{}""#, bus.text("/tenant"))));
        }
    }
}

#[test]
fn plans_and_lists_hide_the_key_in_a_push_url_and_an_export_keeps_it() {
    let (home, _bus) = with_bus(&["--no-push", "--push-allow", "127.0.0.1"]);
    let file = home.path("bus.toml").display().to_string();
    for key in ["hush-1", "hush-2"] {
        let consumer = format!("{{ name = 'web', push_url = 'http://127.0.0.1/hook?key={key}' }}");
        std::fs::write(
            &file,
            format!("workspaces = [{{ name = 'news', consumers = [{consumer}] }}]"),
        )
        .unwrap();
        let plan = done(&home, &["apply", &file, "--json"]);
        assert!(!plan.contains("hush"), "{plan}");
        assert_eq!(plan.contains("push_url"), key == "hush-2", "{plan}");
    }
    assert!(!done(&home, &["consumers", "list", "--json"]).contains("hush"));
    assert!(done(&home, &["export"]).contains("hush-2"));
}
