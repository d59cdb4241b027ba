//! A consumer's push endpoint: its state, and the secrets that sign its webhooks.

use std::path::Path;

use serde::Deserialize as _;
use serde_json::{Value, json};
use storybus_client::text::percent_encoded;
use storybus_protocol::push::{PushState, PushStatus};

use super::api::Api;
use super::connections::gone;
use super::names::{Found, Kind};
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

fn secrets_path(consumer: &Found) -> String {
    format!("{}/push-secrets", consumer.path)
}

/// `storybus secrets list --push`.
pub(super) fn list_secrets(api: &mut Api, consumer: &str, json: bool) -> Result<(), Failure> {
    let consumer = api.named(Kind::Consumer, consumer)?;
    let all = api.get(&secrets_path(&consumer))?;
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

/// `storybus secrets create --push`.
pub(super) fn create_secret(
    api: &mut Api,
    consumer: &str,
    file: Option<&Path>,
    json: bool,
) -> Result<(), Failure> {
    secret::check(file)?;
    let consumer = api.named(Kind::Consumer, consumer)?;
    let look = format!("storybus secrets list {} --push", consumer.id);
    let made = api.post(&secrets_path(&consumer), &json!({}), &look)?;
    created(made.value()?, file, json)
}

/// `storybus secrets delete --push`.
pub(super) fn delete_secret(
    api: &mut Api,
    consumer: &str,
    secret_id: &str,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let consumer = api.named(Kind::Consumer, consumer)?;
    let which = format!("{} of {}", plain(secret_id), consumer.label());
    output::confirm(&format!("Stop signing with the secret {which}"), yes)?;
    api.delete(&format!(
        "{}/{}",
        secrets_path(&consumer),
        percent_encoded(secret_id)
    ))?;
    gone("signing secret", &which, secret_id, json)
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
