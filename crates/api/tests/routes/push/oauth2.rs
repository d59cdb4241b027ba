//! The setting `push_oauth2`. The server's test program `http` has the requests for tokens.

use serde_json::{Value, json};
use storybus_core::domain::webhook::Reply;
use storybus_protocol::push::NO_OAUTH2_TOKEN;

use super::{HOSTS, Host, Pushed, status};
use crate::world::ask;

const SECRET: &str = "not-a-real-secret";
const TOKEN_URL: &str = "https://login.example/token";

fn credentials(changes: Value) -> Value {
    let mut credentials = json!({"token_url": TOKEN_URL, "client_id": "bus", "client_secret": SECRET});
    let members = credentials.as_object_mut().expect("an object");
    members.extend(changes.as_object().expect("an object").clone());
    members.retain(|_, value| !value.is_null());
    credentials
}

fn with_oauth2() -> Pushed {
    let pushed = Pushed::new(|_, _| status(204));
    let given = credentials(json!({"scope": "a b", "parameters": {"audience": "cms"}}));
    pushed.change(json!({"push_oauth2": given})).is_ok();
    pushed
}

#[test]
fn no_answer_and_no_audit_entry_has_the_secret() {
    let pushed = with_oauth2();
    let shown = pushed.admin("GET", "", None).json;
    let expected = json!({"token_url": TOKEN_URL, "client_id": "bus", "scope": "a b", "parameters": {"audience": "cms"}});
    assert_eq!(shown["push_oauth2"], expected);
    // An answer that is sent back changes nothing.
    assert_eq!(pushed.change(json!({"push_oauth2": expected})).json, shown);

    let viewer = (pushed.world).client("/v1/admin/operators", json!({"name": "v", "role": "viewer"}));
    let seen = pushed
        .world
        .send(ask("GET", pushed.room.of_tenant("consumers")).of(&viewer))
        .json;
    let expected = json!({"token_url": "https://login.example/…", "client_id": "bus", "scope": "a b"});
    assert_eq!(seen["consumers"][0]["push_oauth2"], expected);
    assert!(!seen.to_string().contains("digest"));

    assert_eq!(
        pushed
            .change(json!({"push_oauth2": null}))
            .json
            .get("push_oauth2"),
        None
    );
    let audit = pushed.world.operate("GET", "/v1/admin/audit", None).json;
    assert!(!format!("{shown}{audit}").contains(SECRET) && !audit.to_string().contains("digest"));
}

#[test]
fn the_secret_must_be_given_again_for_another_host_or_port() {
    let pushed = with_oauth2();
    let kept = |url| credentials(json!({"client_secret": null, "token_url": url}));
    for members in [
        json!({"push_url": "https://other.example/hook"}),
        json!({"push_url": "https://cms.example:8443/hook", "push_oauth2": kept(TOKEN_URL)}),
        json!({"push_oauth2": kept("https://other.example/token")}),
        json!({"push_oauth2": kept("https://login.example:8443/token")}),
    ] {
        pushed
            .change(members)
            .is_invalid_at(&["/push_oauth2/client_secret"]);
    }
    let digest = pushed.admin("GET", "", None).text("/push_oauth2_digest");
    let other_paths =
        json!({"push_url": "https://cms.example/v2", "push_oauth2": kept("https://login.example/v2")});
    assert_eq!(pushed.change(other_paths).text("/push_oauth2_digest"), digest);
    let moved = json!({"push_url": "https://other.example/hook", "push_oauth2": credentials(json!({}))});
    pushed.change(moved).is_ok();
}

#[test]
fn credentials_that_cannot_work_are_refused() {
    let pushed = Pushed::new(|_, _| status(204));
    for (changes, member) in [
        (json!({"token_url": "https://10.0.0.1/token"}), "token_url"),
        (json!({"token_url": "http://login.example/token"}), "token_url"),
        (json!({"client_id": null}), "client_id"),
        (json!({"client_secret": null}), "client_secret"),
        (json!({"client_secret": "pasted\n"}), "client_secret"),
        (json!({"parameters": {"ttl": 5}}), "parameters"),
        (json!({"parameters": {"client_secret": SECRET}}), "parameters"),
        (json!({"audience": "cms"}), "audience"),
    ] {
        let refused = pushed.change(json!({"push_oauth2": credentials(changes)}));
        refused.is_invalid_at(&[&format!("/push_oauth2/{member}")]);
    }
    let (header, oauth2) = (
        json!({"push_headers": ["authorization: x"]}),
        json!({"push_oauth2": credentials(json!({}))}),
    );
    pushed.change(header.clone()).is_ok();
    pushed.change(oauth2.clone()).is_invalid_at(&["/push_headers"]);
    pushed
        .change(json!({"push_headers": ["X-Key: x"], "push_oauth2": oauth2["push_oauth2"]}))
        .is_ok();
    pushed.change(header).is_invalid_at(&["/push_headers"]);
    assert_eq!(
        pushed.change(json!({"push_url": null})).json.get("push_oauth2"),
        None
    );
    pushed.change(oauth2).is_invalid_at(&["/push_oauth2/token_url"]);
}

#[test]
fn a_new_secret_makes_waiting_messages_due() {
    let pushed = Pushed::new(|_, at| {
        if at == 0 {
            super::retry_after(503, 3000)
        } else {
            status(204)
        }
    });
    pushed
        .change(json!({"push_oauth2": credentials(json!({}))}))
        .is_ok();
    let mut bus = pushed.start(Host::Functions);
    pushed.publish([1]);
    bus.run(200);
    assert_eq!(pushed.accepted(), [0; 0]);
    pushed
        .change(json!({"push_oauth2": credentials(json!({"client_secret": "renewed"}))}))
        .is_ok();
    bus.run(130);
    assert_eq!(pushed.accepted(), [1]);
}

#[test]
fn a_finding_blames_the_endpoint_only_if_it_was_asked() {
    let cases = [
        (
            format!("{NO_OAUTH2_TOKEN}: 401 invalid_client"),
            "gets no OAuth 2 token",
            false,
        ),
        (
            "connection refused".to_owned(),
            "its endpoint takes no message",
            true,
        ),
    ];
    for host in HOSTS {
        for (error, words, names_log) in cases.clone() {
            let pushed = Pushed::new(move |_, _| Reply::Silent(error.clone()));
            pushed.publish([100, 200, 300, 400, 500, 600]);
            pushed.start(host).run(600);
            let answer = pushed.world.operate("GET", "/v1/admin/findings", None);
            let finding = &answer.is_ok().json["findings"][0];
            assert!(finding["summary"].to_string().contains(words), "{finding}");
            assert_eq!(finding["next"].to_string().contains("read_log"), names_log);
        }
    }
}
