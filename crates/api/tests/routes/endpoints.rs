//! Every declared endpoint, called by each kind of client.

use std::collections::BTreeSet;

use serde_json::json;
use storybus_protocol::endpoint::{Declaration, Login, Method, declarations};
use storybus_protocol::rights::{Action, OperatorRole, OwnData, RoleScope};

use crate::world::{World, ask};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Caller {
    Nobody,
    Producer,
    Consumer,
    /// Another consumer of the path's workspace.
    Neighbour,
    /// A producer or a consumer of another workspace.
    Stranger,
    Operator(OperatorRole, Reach),
}

/// Where an operator has its role.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Reach {
    All,
    ThisWorkspace,
    OtherWorkspace,
}

fn method(endpoint: &Declaration) -> &'static str {
    match endpoint.method {
        Method::GET => "GET",
        Method::POST => "POST",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
    }
}

fn is_admitted(endpoint: &Declaration, login: Login, caller: Caller) -> bool {
    match (login, caller) {
        (Login::Public, _)
        | (Login::Producer | Login::Member, Caller::Producer)
        | (Login::Consumer | Login::Member, Caller::Consumer)
        | (Login::Member, Caller::Neighbour) => true,
        (Login::Operator, Caller::Operator(role, reach)) => {
            let Some((needed, scope, _)) = endpoint.action.map(Action::requirement) else {
                return false;
            };
            let is_in_scope = match scope {
                RoleScope::AnyWorkspace => true,
                RoleScope::Workspace => reach != Reach::OtherWorkspace,
                RoleScope::AllWorkspaces => reach == Reach::All,
            };
            role >= needed && is_in_scope
        }
        _ => false,
    }
}

#[test]
fn each_declared_route_has_one_handler() {
    let mut served = Vec::from_iter(storybus_api::routes().map(|(method, path)| format!("{method} {path}")));
    let declared =
        declarations().flat_map(|it| it.routes().map(move |(path, _)| format!("{} {path}", method(it))));
    served.sort();
    assert_eq!(served, Vec::from_iter(BTreeSet::from_iter(declared)));
}

#[test]
fn only_a_right_that_covers_own_data_has_a_route_for_it() {
    for endpoint in declarations() {
        let Some(own) = endpoint.own else { continue };
        let covered = match endpoint.action.unwrap().requirement().2 {
            OwnData::NamedConsumer | OwnData::Consumers => [Login::Consumer].to_vec(),
            OwnData::Producers => [Login::Producer].to_vec(),
            OwnData::AllClients => [Login::Consumer, Login::Producer].to_vec(),
            OwnData::NoClient => Vec::new(),
        };
        assert!(covered.contains(&own.login), "{}", endpoint.name);
    }
}

#[test]
fn each_route_admits_only_those_whom_its_declaration_names() {
    let world = World::new();
    let (room, other) = (world.room(), world.room_of("desk-2"));
    let mut callers = vec![
        (Caller::Nobody, None),
        (Caller::Producer, Some(room.producer.clone())),
        (Caller::Consumer, Some(room.consumer.clone())),
        (Caller::Neighbour, Some(world.consumer(&room.tenant))),
        (Caller::Stranger, Some(other.producer.clone())),
        (Caller::Stranger, Some(other.consumer.clone())),
    ];
    for role in OperatorRole::ALL {
        for (reach, tenants) in [
            (Reach::All, json!([])),
            (Reach::ThisWorkspace, json!([room.tenant])),
            (Reach::OtherWorkspace, json!([other.tenant])),
        ] {
            let who = world.client(
                "/v1/admin/operators",
                json!({"name": "o", "role": role, "tenants": tenants}),
            );
            callers.push((Caller::Operator(role, reach), Some(who)));
        }
    }
    let snapshot = crate::world::snapshot(1, 1);
    world.send(ask("POST", room.publish()).of(&room.producer).json(&snapshot));

    let mut refused = 0;
    for endpoint in declarations() {
        // The routes of tokens and signatures have tests of their own.
        let routes = endpoint
            .routes()
            .filter(|(_, login)| !matches!(login, Login::Secret | Login::Signature));
        for (template, login) in routes {
            let mut path = template.replace("{tenant}", &room.tenant);
            if login != Login::Operator {
                // An operator's paths keep unknown ids, so that no admitted deletion has an effect.
                path = path
                    .replace("{consumer}", &room.consumer.id)
                    .replace("{story}", "story-1");
            }
            let path = format!("/v1{}", path.replace(['{', '}'], ""));
            for (caller, who) in &callers {
                let request = ask(method(endpoint), path.clone()).body("{");
                let answer = world.send(match who {
                    Some(who) => request.of(who),
                    None => request,
                });
                // The token names the workspace of a path without one.
                let is_own_workspace = template.starts_with("/jwt/")
                    && who.as_ref().is_some_and(|it| it.id == other.producer.id);
                let expected = match caller {
                    _ if is_own_workspace || is_admitted(endpoint, login, *caller) => None,
                    Caller::Nobody => Some(401),
                    // A stranger must not learn whether a story exists.
                    _ if login == Login::Member => Some(404),
                    _ => Some(403),
                };
                let status = answer.status;
                let found = Some(status)
                    .filter(|it| [401, 403].contains(it) || (login == Login::Member && *it == 404));
                assert_eq!(
                    found,
                    expected,
                    "{caller:?}: {} {template}: {status}",
                    method(endpoint)
                );
                refused += usize::from(found.is_some());
            }
        }
    }
    assert!(refused > 1000, "{refused}");
}
