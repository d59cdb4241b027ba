//! Each role on every route.

use serde_json::json;

use crate::world::{World, ask, openapi, snapshot};

const ROLES: [&str; 4] = ["viewer", "reader", "operator", "admin"];

#[test]
fn every_route_needs_the_role_that_the_document_names() {
    let world = World::new();
    let (own, other) = (world.room().tenant, world.tenant());
    let paths = openapi().json["paths"].as_object().unwrap();
    let mut checked = 0;
    for (rank, role) in ROLES.into_iter().enumerate() {
        for tenants in [vec![], vec![&own], vec![&other]] {
            let who = world.client(
                "/v1/admin/operators",
                json!({"name": role, "role": role, "tenants": tenants}),
            );
            for (template, operations) in paths.iter().filter(|(path, _)| path.starts_with("/admin")) {
                for method in ["GET", "POST", "PATCH", "DELETE"] {
                    let Some(operation) = operations.get(method.to_lowercase()) else {
                        continue;
                    };
                    let allowed = match ROLES.iter().position(|role| operation["x-role"] == *role) {
                        Some(needed) => {
                            rank >= needed && !(template.contains("{tenant}") && tenants == [&other])
                        }
                        None => role == "admin" && tenants.is_empty(),
                    };
                    let path = template.replace("{tenant}", &own).replace(['{', '}'], "");
                    let answer = world.send(ask(method, format!("/v1{path}")).of(&who).body("{"));
                    assert_eq!(answer.outcome.route, Some(template.as_str()));
                    assert_eq!(
                        answer.status != 403,
                        allowed,
                        "{role} of {tenants:?}: {method} {template}"
                    );
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 600, "{checked}");
}

#[test]
fn no_route_shows_a_viewer_what_a_message_says() {
    let world = World::new();
    let room = world.room();
    let mut ids = Vec::new();
    for n in [1, 2] {
        let mut message = snapshot(n, n);
        message["payload"]["headline"] = json!(format!("confidential {n}"));
        message["payload"]["slug"] = json!("confidential");
        ids.push(
            world
                .send(ask("POST", room.publish()).of(&room.producer).json(&message))
                .text("/message_id"),
        );
    }
    world.reject_all(&room, "no");
    for (role, revealing) in [("viewer", 0), ("reader", 8)] {
        let who = world.client("/v1/admin/operators", json!({"name": role, "role": role}));
        let answers = openapi().json["paths"]
            .as_object()
            .unwrap()
            .keys()
            .filter(|path| path.starts_with("/admin"))
            .map(|template| {
                let path = template
                    .replace("{tenant}", &room.tenant)
                    .replace("{consumer}", &room.consumer.id)
                    .replace("{message}", &ids[1])
                    .replace("{story}", "story-1")
                    .replace(['{', '}'], "");
                let query = format!("story_id=story-1&since={0}&message_ids={0}", ids[0]);
                world.send(ask("GET", format!("/v1{path}?{query}")).of(&who))
            });
        assert_eq!(
            answers
                .filter(|a| a.json.to_string().contains("confidential"))
                .count(),
            revealing,
            "{role}"
        );
        let found = world.send(ask("GET", room.of_tenant("stories?search=CONFID")).of(&who));
        assert_eq!(found.json["stories"] == json!([]), role == "viewer");
    }
}

#[test]
fn lists_leave_out_other_workspaces() {
    let world = World::new();
    let (own, other) = (world.room(), world.room_of("desk-2"));
    let who = world.client(
        "/v1/admin/operators",
        json!({"name": "desk", "tenants": [own.tenant], "role": "admin"}),
    );
    for path in ["tenants", "audit", "me"] {
        let answer = world
            .send(ask("GET", format!("/v1/admin/{path}")).of(&who))
            .json
            .to_string();
        assert!(
            answer.contains(&own.tenant)
                && !answer.contains(&other.tenant)
                && !answer.contains("operator.create"),
            "{answer}"
        );
    }
}

#[test]
fn an_operator_pauses_a_consumer_and_changes_nothing_else() {
    let world = World::new();
    let room = world.room();
    let who = world.client(
        "/v1/admin/operators",
        json!({"name": "night", "role": "operator"}),
    );
    let patch = |body| {
        world.send(
            ask(
                "PATCH",
                room.of_tenant(&format!("consumers/{}", room.consumer.id)),
            )
            .of(&who)
            .json(&body),
        )
    };
    assert_eq!(patch(json!({"paused": true})).is_ok().json["paused"], true);
    patch(json!({"paused": false, "sources": ["x"]})).is_refused(403, "operator.not_registered");
}

#[test]
fn the_last_admin_of_all_workspaces_stays_one() {
    let world = World::new();
    let tenants = [world.tenant()];
    world.client(
        "/v1/admin/operators",
        json!({"name": "night", "role": "operator"}),
    );
    world.client(
        "/v1/admin/operators",
        json!({"name": "desk", "tenants": tenants, "role": "admin"}),
    );
    let path = format!("/v1/admin/operators/{}", world.operator.id);
    for change in [
        json!({"role": "reader"}),
        json!({"tenants": tenants}),
        json!({"disabled": true}),
        json!({"role": "root"}),
        json!({"tenants": ["x"]}),
    ] {
        world
            .operate("PATCH", &path, Some(change))
            .is_refused(400, "request.invalid");
    }
    world.client(
        "/v1/admin/operators",
        json!({"name": "second admin", "role": "admin"}),
    );
    world
        .operate("PATCH", &path, Some(json!({"role": "reader"})))
        .is_ok();
    world
        .operate("GET", &path, None)
        .is_refused(403, "operator.not_registered");
}

#[test]
fn null_does_not_widen_a_role_to_all_workspaces() {
    let world = World::new();
    let tenants = json!([world.tenant()]);
    let made = world.operate(
        "POST",
        "/v1/admin/operators",
        Some(json!({"name": "eve", "tenants": tenants, "role": "admin"})),
    );
    let path = format!("/v1/admin/operators/{}", made.text("/client_id"));
    let changed = world.operate("PATCH", &path, Some(json!({"tenants": null})));
    assert_eq!(changed.is_ok().json["tenants"], tenants);
}
