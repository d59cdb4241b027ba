//! Which access tokens end when an operator disables a client, or replaces its secret.

use serde_json::json;

use crate::world::{Answer, Room, Who, World, ask, note};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    Disable,
    Enable,
    ReplaceSecret,
}
use Step::{Disable, Enable, ReplaceSecret};

/// A client of the room or a new operator, and the path that manages it.
fn client(world: &World, room: &Room, kind: &str) -> (Who, String) {
    let (client, list) = match kind {
        "producer" => (room.producer.clone(), room.of_tenant("producers")),
        "consumer" => (room.consumer.clone(), room.of_tenant("consumers")),
        _ => {
            let list = "/v1/admin/operators";
            (
                world.client(list, json!({"name": "duty", "role": "admin"})),
                list.to_owned(),
            )
        }
    };
    let path = format!("{list}/{}", client.id);
    (client, path)
}

fn work(world: &World, room: &Room, kind: &str, client: &Who) -> Answer {
    match kind {
        "producer" => world.publish_as(room, client, &note(1)),
        "consumer" => world.send(ask("GET", room.pull("messages")).of(client)),
        _ => world.send(ask("GET", "/v1/admin/me").of(client)),
    }
}

/// Returns the new secret, if the step makes one.
fn take(world: &World, path: &str, step: Step) -> Option<String> {
    if step != ReplaceSecret {
        let members = json!({"disabled": step == Disable});
        world.operate("PATCH", path, Some(members)).is_ok();
        return None;
    }
    let secrets = format!("{path}/secrets");
    let old = world.operate("GET", &secrets, None).text("/secrets/0/secret_id");
    let new = world.operate("POST", &secrets, Some(json!({})));
    assert_eq!(
        world.operate("DELETE", &format!("{secrets}/{old}"), None).status,
        204
    );
    Some(new.text("/client_secret"))
}

/// Every order of three steps, with a login after each step.
#[test]
fn a_token_ends_with_its_secret_and_outlasts_a_suspension() {
    let steps = [Disable, Enable, ReplaceSecret];
    for kind in ["producer", "consumer", "operator"] {
        for number in 0..27 {
            let order = [number % 3, number / 3 % 3, number / 9].map(|index| steps[index]);
            let world = World::new();
            let room = world.room();
            let (first, path) = client(&world, &room, kind);
            let mut secret = first.secret.clone();
            let mut is_disabled = false;
            let mut tokens = vec![first.clone()];
            for step in order {
                match take(&world, &path, step) {
                    Some(new) => secret = new,
                    None => is_disabled = step == Disable,
                }
                if !is_disabled {
                    tokens.push(world.logged_in(&first.id, &secret));
                }
                for token in &tokens {
                    let answer = work(&world, &room, kind, token);
                    if token.secret != secret {
                        answer.is_refused(401, &format!("{kind}.unauthenticated"));
                    } else if is_disabled {
                        answer.is_refused(403, &format!("{kind}.not_registered"));
                    } else {
                        assert!(answer.status < 300, "{kind} after {order:?}: {}", answer.json);
                    }
                }
            }
        }
    }
}

#[test]
fn the_token_of_an_aws_role_ends_in_the_same_way() {
    const ROLE: &str = "arn:aws:iam::123456789012:role/desk";
    const SESSION: &str = "arn:aws:sts::123456789012:assumed-role/desk/ada";
    let world = World::new();
    let mut desk = world.client(
        "/v1/admin/operators",
        json!({"name": "desk", "role_arn": ROLE, "role": "admin"}),
    );
    let form = format!("grant_type=client_credentials&client_id={}", desk.id);
    let log_in = ask("POST", "/v1/iam/token").form(form).signed(Some(SESSION));
    desk.token = world.send(log_in).text("/access_token");
    let path = format!("/v1/admin/operators/{}", desk.id);
    let me = || world.send(ask("GET", "/v1/admin/me").of(&desk));
    for step in [Disable, ReplaceSecret, Enable] {
        take(&world, &path, step);
    }
    me().is_ok();
    world
        .operate("PATCH", &path, Some(json!({"role_arn": null})))
        .is_ok();
    me().is_refused(401, "operator.unauthenticated");
}

/// Two buses with the same seed have the same clients and keys. One of them misses the change.
#[test]
fn a_function_with_an_older_copy_of_the_client_takes_the_token_of_the_new_secret() {
    let [fresh, stale] = [World::new(), World::new()];
    let (room, _) = (fresh.room(), stale.room());
    let (old, path) = client(&fresh, &room, "producer");
    let secrets = [Disable, ReplaceSecret, Enable].map(|step| take(&fresh, &path, step));
    let new = fresh.logged_in(&old.id, secrets[1].as_ref().expect("a secret"));
    assert_eq!(work(&stale, &room, "producer", &new).status, 202);
    // No cache is that old, so this bus was restored from before the secret.
    stale.clock.advance(std::time::Duration::from_secs(121));
    work(&stale, &room, "producer", &new).is_refused(401, "producer.unauthenticated");
}
