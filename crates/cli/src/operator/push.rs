//! A consumer's push endpoint: its state, and the secrets that sign its webhooks.

use std::path::Path;

use serde::Deserialize as _;
use serde_json::{Value, json};
use storybus_client::text::percent_encoded;
use storybus_protocol::push::{PushState, PushStatus};

use super::api::Api;
use super::connections::gone;
use super::names::{Found, Kind};
use super::secrets::SecretsVerb;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::{self, Cell, Table, Tone, secret};
use crate::private_file;

/// The fields about the endpoint of a consumer that has one.
pub(super) fn fields(api: &mut Api, consumer: &Found) -> Result<Vec<(&'static str, Cell)>, Failure> {
    if !consumer.document.value()?["push_url"].is_string() {
        return Ok(Vec::new());
    }
    let health = api.get(&format!("{}/health", consumer.path))?.value()?;
    let Ok(status) = PushStatus::deserialize(&health["push"]) else {
        return Ok(Vec::new());
    };
    let tone = match status.state {
        PushState::Active => Tone::Good,
        PushState::Retrying | PushState::Throttled => Tone::Warn,
        PushState::Paused | PushState::Gone => Tone::Bad,
    };
    let last = status
        .last_answer
        .map(|last| format!("{last}, at {}", last.at.to_rfc3339()));
    let mut fields = vec![
        ("endpoint", Cell::new(status.state.to_string()).toned(tone)),
        (
            "last answer",
            Cell::new(plain(last.as_deref().unwrap_or("none yet"))),
        ),
    ];
    fields.extend(status.last_failure.map(|last| {
        let text = format!("{last}, at {}, message {}", last.at.to_rfc3339(), last.message_id);
        ("last failure", Cell::new(plain(&text)))
    }));
    fields.extend(
        status
            .next_attempt_at
            .map(|at| ("next attempt", Cell::new(at.to_rfc3339()))),
    );
    Ok(fields)
}

/// Says where the signing secret is, after an endpoint was set.
pub(super) fn point_to_secret(api: &Api, consumer: &str) {
    output::note(&format!(
        "the endpoint needs the signing secret (whsec_…), not the client secret: storybus secrets list {} --push{}",
        output::quoted(&plain(consumer)),
        api.carried
    ));
}

/// `storybus secrets … --push`.
pub(super) fn secrets(api: &mut Api, verb: &SecretsVerb, json: bool) -> Result<(), Failure> {
    let (SecretsVerb::List { connection, .. }
    | SecretsVerb::Create { connection, .. }
    | SecretsVerb::Delete { connection, .. }) = verb;
    let consumer = api.named(Kind::Consumer, connection)?;
    let path = format!("{}/push-secrets", consumer.path);
    match verb {
        SecretsVerb::List { .. } => {
            let all = api.get(&path)?;
            if json {
                return output::document(&all);
            }
            let mut table = Table::new(&["SECRET", "CREATED", "SIGNING SECRET"]);
            for secret in all.value()?["secrets"].as_array().into_iter().flatten() {
                table.row(
                    ["secret_id", "created_at", "secret"]
                        .map(|name| Cell::of(secret, name))
                        .into(),
                );
            }
            table.print(&format!(
                "{} has no push endpoint; storybus consumers update {} --push URL",
                consumer.label(),
                consumer.id
            ))
        }
        SecretsVerb::Create { secret, .. } => {
            let file = secret.secret_file.as_deref();
            secret::check(file)?;
            let look = format!("storybus secrets list {} --push", consumer.id);
            created(api.post(&path, &json!({}), &look)?.value()?, file, json)
        }
        SecretsVerb::Delete { secret_id, yes, .. } => {
            let which = format!("{} of {}", plain(secret_id), consumer.label());
            output::confirm(&format!("Stop signing with the secret {which}"), yes.yes)?;
            api.delete(&format!("{path}/{}", percent_encoded(secret_id)))?;
            gone("signing secret", &which, secret_id, json)
        }
    }
}

fn created(mut made: Value, file: Option<&Path>, json: bool) -> Result<(), Failure> {
    if let Some(file) = file {
        let line = format!("{}\n", made["secret"].as_str().unwrap_or_default());
        private_file::write(file, line.as_bytes()).map_err(|error| {
            let file = file.display();
            anyhow::anyhow!("it was created, but cannot be written to {file}: {error}; storybus secrets list --push shows it")
        })?;
        made.as_object_mut().map(|made| made.remove("secret"));
    }
    if json {
        return output::value(&made);
    }
    let secret = file.map_or_else(
        || Cell::of(&made, "secret"),
        |file| Cell::new(format!("in {}", file.display())),
    );
    output::fields(&[
        ("secret id", Cell::of(&made, "secret_id")),
        ("signing secret", secret),
    ])
}
