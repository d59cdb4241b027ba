//! The settings of an endpoint.

use serde_json::{Value, json};
use storybus_api::Api;
use storybus_core::{Bus, Settings};

use super::{CERTIFICATE, HOSTS, Host, Pushed, status};
use crate::world::ask;

#[test]
fn two_secrets_sign_during_a_rotation() {
    let pushed = Pushed::new(|_, _| status(204));
    let mut bus = pushed.start(Host::Process);
    let mut signatures = |number| {
        pushed.publish([number]);
        bus.run(1);
        let last = pushed.seen().pop().expect("a request");
        last.header("webhook-signature")
            .expect("a header")
            .split(' ')
            .filter(|signature| signature.starts_with("v1,"))
            .count()
    };
    let first = pushed.admin("GET", "/push-secrets", None);
    let delete = |id: String| pushed.admin("DELETE", &format!("/push-secrets/{id}"), None);
    delete(first.text("/secrets/0/secret_id")).is_refused(400, "request.invalid");
    delete("s0".to_owned()).is_refused(404, "secret.not_found");
    assert_eq!(signatures(1), 1);
    let second = pushed.admin("POST", "/push-secrets", None);
    pushed
        .admin("POST", "/push-secrets", None)
        .is_refused(409, "secret.limit");
    assert_eq!(signatures(2), 2);
    assert_eq!(delete(first.text("/secrets/0/secret_id")).status, 204);
    pushed
        .change(json!({"push_url": "https://other.example/…"}))
        .is_refused(400, "request.invalid");
    pushed
        .change(json!({"push_url": "https://other.example/"}))
        .is_ok();
    assert_eq!(signatures(3), 1);
    assert_eq!(
        pushed.admin("GET", "/push-secrets", None).json,
        json!({"secrets": [second.json]})
    );

    let audit = pushed.world.operate("GET", "/v1/admin/audit", None);
    for shown in [
        audit,
        pushed.admin("GET", "", None),
        pushed.admin("GET", "/health", None),
    ] {
        assert!(!shown.is_ok().json.to_string().contains("whsec_"));
    }
}

#[test]
fn a_consumer_pulls_or_is_pushed_to() {
    let pushed = Pushed::new(|_, _| status(204));
    let (world, room) = (&pushed.world, &pushed.room);
    for url in [
        "",
        "cms.example",
        "http://cms.example/",
        "https://10.0.0.1/",
        "https://localhost/",
    ] {
        pushed
            .change(json!({"push_url": url}))
            .is_invalid_at(&["/push_url"]);
    }
    pushed.publish([1]);
    let receive = ask("GET", room.pull("messages")).of(&room.consumer);
    world.send(receive).is_refused(409, "consumer.push_enabled");
    assert_eq!(
        pushed.change(json!({"push_url": null})).json["push_url"],
        Value::Null
    );
    pushed.start(Host::Process).run(5);
    assert_eq!((pushed.seen().len(), world.receive(room, "").len()), (0, 1));
    assert_eq!(
        pushed.admin("GET", "/push-secrets", None).json,
        json!({"secrets": []})
    );
    pushed
        .admin("POST", "/push-secrets", None)
        .is_refused(400, "request.invalid");
}

#[test]
fn headers_are_sent_and_never_shown_again() {
    let pushed = Pushed::new(|_, _| status(204));
    let mut bus = pushed.start(Host::Process);
    let mut sent = |number| {
        pushed.publish([number]);
        bus.run(1);
        let last = pushed.seen().pop().expect("a request");
        ["Authorization", "X-Key"].map(|name| last.header(name).unwrap_or("none").to_owned())
    };
    let changed = pushed.change(json!({"push_headers": ["Authorization:  Bearer SECRET:1 "]}));
    assert_eq!(changed.json["push_headers"], json!(["Authorization"]));
    assert_eq!(sent(1), ["Bearer SECRET:1", "none"]);
    let both =
        json!({"push_headers": ["X-Key: SECRET2", "Authorization"], "push_url": "https://cms.example/v2"});
    pushed.change(both).is_ok();
    assert_eq!(sent(2), ["Bearer SECRET:1", "SECRET2"]);

    // Another host must not learn them.
    let moved = json!({"push_url": "https://other.example/"});
    pushed.change(moved).is_invalid_at(&["/push_headers"]);
    let moved =
        json!({"push_url": "https://cms.example.org/", "push_headers": ["X-Key: new", "Authorization"]});
    pushed.change(moved).is_invalid_at(&["/push_headers"]);
    let moved = json!({"push_url": "https://cms.example:444/", "push_headers": ["X-Key"]});
    pushed.change(moved).is_invalid_at(&["/push_headers"]);
    pushed
        .change(json!({"push_url": "https://other.example/", "push_headers": null}))
        .is_ok();
    assert_eq!(sent(3), ["none", "none"]);

    for shown in [changed, pushed.world.operate("GET", "/v1/admin/audit", None)] {
        assert!(!shown.is_ok().json.to_string().contains("SECRET"));
    }
}

#[test]
fn wrong_settings_are_refused_without_repeating_them() {
    let pushed = Pushed::new(|_, _| status(204));
    let cut = CERTIFICATE.lines().enumerate().filter(|(index, _)| *index != 3);
    let cut: Vec<_> = cut.map(|(_, line)| line).collect();
    for (members, path) in [
        (json!({"push_headers": ["Bearer SECRET"]}), "/push_headers/0"),
        (json!({"push_headers": ["A: SECRET\r\nB: 1"]}), "/push_headers/0"),
        (json!({"push_headers": ["A: SECRETü"]}), "/push_headers/0"),
        (json!({"push_headers": ["A:"]}), "/push_headers/0"),
        (json!({"push_headers": ["Host: SECRET"]}), "/push_headers/0"),
        (
            json!({"push_headers": ["Webhook-Signature: SECRET"]}),
            "/push_headers/0",
        ),
        (json!({"push_headers": ["A: SECRET", "a: 2"]}), "/push_headers/1"),
        (json!({"push_headers": ["SECRET"]}), "/push_headers/0"),
        (json!({"push_concurrency": 0}), "/push_concurrency"),
        (json!({"push_concurrency": 51}), "/push_concurrency"),
        (json!({"push_trust": "/etc/SECRET.pem"}), "/push_trust"),
        (json!({"push_trust": cut.join("\n")}), "/push_trust"),
        (
            json!({"push_trust": format!("{CERTIFICATE}-----BEGIN PRIVATE KEY-----")}),
            "/push_trust",
        ),
        (json!({"push_trust": CERTIFICATE.repeat(100)}), "/push_trust"),
        (
            json!({"push_url": null, "push_concurrency": 2}),
            "/push_concurrency",
        ),
    ] {
        let answer = pushed.change(members);
        answer.is_invalid_at(&[path]);
        assert!(!answer.json.to_string().contains("SECRET"));
    }
    let saved_by_notepad = format!("\u{feff}{}", CERTIFICATE.replace('\n', "\r\n"));
    pushed
        .change(json!({"push_trust": saved_by_notepad, "push_concurrency": 2}))
        .is_ok();
    let pulls = pushed.change(json!({"push_url": null})).json;
    assert_eq!(
        (&pulls["push_trust"], &pulls["push_concurrency"]),
        (&Value::Null, &Value::Null)
    );
    pushed
        .change(json!({"push_headers": ["A: 1"]}))
        .is_invalid_at(&["/push_headers"]);
}

#[test]
fn a_bus_that_is_started_without_pushes_sends_nothing_and_says_so() {
    for host in HOSTS {
        let mut pushed = Pushed::new(|_, _| status(204));
        let live = pushed.world.api.bus().clone();
        let settings = Settings {
            pushes: false,
            ..Settings::default()
        };
        let copy = Bus::new(live.ports().clone(), settings).with_test_endpoints(pushed.endpoint.clone());
        pushed.world.api = Api::new(copy);
        pushed.publish([1, 2]);
        pushed.start(host).run(300);
        pushed
            .admin("POST", "/push-tests", None)
            .is_refused(400, "request.invalid");
        let retry = format!("/pushes/{}/retry", super::message_id(1));
        pushed
            .admin("POST", &retry, None)
            .is_refused(400, "request.invalid");
        let health = pushed.health();
        let shown = (&health["problems"], &health["push"]["switched_off"]);
        assert_eq!(
            (shown, pushed.seen().len()),
            ((&json!(["push_stalled"]), &json!(true)), 0)
        );

        pushed.world.api = Api::new(live);
        pushed.start(host).run(61);
        assert_eq!(pushed.accepted(), [1, 2]);
    }
}
