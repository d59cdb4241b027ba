//! Serves the OpenAPI and AsyncAPI documents, and the schemas that they refer to.
//!
//! `site/generate-reference` writes the paths and most schemas. Tests compare the documents with the rules, the
//! schemas of SOM and the answers of the routes.

use http::StatusCode;
use storybus_core::Bus;
use storybus_protocol::endpoint;

use crate::answer::{Answer, json, raw};
use crate::extract::{Call, Outcome, base_url};
use crate::refusal::not_found;
use crate::route::{Handled, untyped};

/// OpenAPI 3.1: every route, what it takes and what it answers.
static OPENAPI: &str = include_str!("../../../docs/openapi.json");
/// AsyncAPI 3.0: what consumers receive.
static ASYNCAPI: &str = include_str!("../../../docs/asyncapi.json");

macro_rules! schemas {
    ($($name:literal)*) => {
        &[$((
            concat!($name, ".schema.json"),
            include_str!(concat!("../../som/schemas/", $name, ".schema.json")),
        )),*]
    };
}

/// The schemas of SOM 1.0, to which the AsyncAPI document refers.
static SCHEMAS: &[(&str, &str)] = schemas![
    "envelope" "story-context" "telling-event" "link-event" "delivery-media-available" "skill-warning" "system-audit"
];

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::IndexShow, index),
        untyped!(endpoint::OpenapiShow, openapi),
        untyped!(endpoint::AsyncapiShow, asyncapi),
        untyped!(endpoint::SchemaShow, schema),
    ]
}

/// `GET /`: what a person finds who opens the base URL.
async fn index(bus: &Bus, call: &Call, _: &mut Outcome) -> Answer {
    let base = bus.settings().issuer.clone().or_else(|| base_url(&call.headers));
    let base = base.as_deref().unwrap_or("/v1").trim_end_matches('/');
    let index = serde_json::json!({
        "about": "This is the HTTP API of a storybus. Programs take this address as STORYBUS_URL, and people use the console.",
        "console": format!("{}/console/", base.trim_end_matches("/v1")),
        "openapi": format!("{base}/openapi.json"),
        "asyncapi": format!("{base}/asyncapi.json"),
    });
    json(StatusCode::OK, &index)
}

/// `GET /openapi.json`.
async fn openapi(_: &Bus, _: &Call, _: &mut Outcome) -> Answer {
    Ok(raw(StatusCode::OK, OPENAPI))
}

/// `GET /asyncapi.json`.
async fn asyncapi(_: &Bus, _: &Call, _: &mut Outcome) -> Answer {
    Ok(raw(StatusCode::OK, ASYNCAPI))
}

/// `GET /schemas/{schema}`.
async fn schema(_: &Bus, call: &Call, _: &mut Outcome) -> Answer {
    let [wanted] = call.path();
    let schema = SCHEMAS.iter().find(|(name, _)| *name == wanted);
    let (_, text) = schema.ok_or_else(not_found)?;
    Ok(raw(StatusCode::OK, *text))
}
