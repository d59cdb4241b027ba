//! Prints the endpoints and the JSON schemas of their types, from which `site/generate-reference` writes
//! `docs/openapi.json`.

use std::io;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};
use storybus_protocol::endpoint::{Declaration, declarations};
use storybus_protocol::rights::RoleScope;

fn describe(endpoint: &Declaration, generator: &mut SchemaGenerator) -> Value {
    let [query, request, answer] = (endpoint.schemas)(generator);
    let role = endpoint.action.map(|action| match action.requirement() {
        (role, RoleScope::AllWorkspaces, _) => format!("{role} of all workspaces"),
        (role, ..) => role.to_string(),
    });
    json!({
        "name": endpoint.name,
        "comment": endpoint.comment,
        "method": endpoint.method,
        "prefix": endpoint.prefix,
        "path": endpoint.path,
        "role": role,
        "query": query,
        "request": request,
        "answer": answer,
        "entries": endpoint.entries,
        "status": endpoint.status,
        "returns": endpoint.returns,
        "tag": endpoint.tag,
        "refusals": endpoint.refusals,
        "is_body_optional": endpoint.is_body_optional,
        "own": endpoint.own,
        "login": endpoint.login,
        "function": endpoint.function,
    })
}

fn main() -> serde_json::Result<()> {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    let endpoints = Vec::from_iter(declarations().map(|endpoint| describe(endpoint, &mut generator)));
    let all = json!({"endpoints": endpoints, "types": generator.definitions()});
    serde_json::to_writer(io::stdout(), &all)
}
