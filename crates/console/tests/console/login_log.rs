//! What the log says of a login, by the token route and by the console.

use serde_json::json;
use storybus_core::ops::admin::{ConsumerMembers, Fixed};
use storybus_protocol::rights::ManageBus;
use storybus_testkit::executor::run;

use crate::log::logged;
use crate::world::{World, encoded};

/// The client that the request's line in the log names, after a refusal.
fn tried(world: &World, path: &str, id: &str) -> Option<String> {
    let fields = [
        ("grant_type", "client_credentials"),
        ("client_id", id),
        ("client_secret", "wrong"),
    ];
    let page = match path {
        "console" => world.try_to_sign_in(id, "wrong"),
        _ => world.send(
            "POST",
            path,
            &[("content-type", "application/x-www-form-urlencoded")],
            &encoded(&fields),
        ),
    };
    page.outcome.unwrap().tried.map(String::from)
}

#[test]
fn a_secret_that_was_given_as_the_id_is_not_logged() {
    let world = World::new();
    let room = world.room("desk");
    let members = ConsumerMembers {
        name: Some("rundown".to_owned()),
        ..ConsumerMembers::default()
    };
    let fixed = Fixed {
        id: Some("c-rundown"),
        secret: Some("consumer-secret"),
    };
    run(run(world.api.bus().as_host().workspace(&room.id, ManageBus))
        .unwrap()
        .consumer_create_fixed(&members, fixed))
    .unwrap();
    world.manage(
        "DELETE",
        &format!("tenants/{}/producers/{}", room.id, room.producer.id),
        json!({}),
    );
    let generated_secret = format!("c{}", &room.consumer.secret[1..]);
    for path in ["console", "/v1/oauth/token"] {
        for id in [&room.consumer.id, &room.producer.id, "c-rundown"] {
            assert_eq!(tried(&world, path, id).as_deref(), Some(id));
        }
        for secret in [&generated_secret, "consumer-secret"] {
            assert_eq!(tried(&world, path, secret), None);
        }
    }
}

#[test]
fn each_login_is_logged_once_with_the_id_of_its_secret() {
    let world = World::new();
    let secrets = world.manage("GET", &format!("operators/{}/secrets", world.admin.id), json!({}));
    let secret_id = secrets["secrets"][0]["secret_id"].as_str().unwrap();
    let (_, by_token) = logged(|| world.manage("GET", "me", json!({})));
    let (_, by_console) = logged(|| world.sign_in(&world.admin));
    for log in [by_token, by_console] {
        let [line] = Vec::from_iter(log.lines().filter(|line| line.contains("logged in")))[..] else {
            panic!("{log}");
        };
        assert!(
            [&world.admin.id, secret_id, "source"]
                .iter()
                .all(|part| line.contains(part))
        );
        assert!(!log.contains(&world.admin.secret));
    }
    assert!(
        !logged(|| world.try_to_sign_in(&world.admin.id, "wrong"))
            .1
            .contains("logged in")
    );
}
