//! A consumer's push endpoint: its state, and the secrets that sign its webhooks.

use std::path::Path;

use storybus_client::Named as _;
use storybus_protocol::admin::Consumer;
use storybus_protocol::admin::PushOAuth2Members;
use storybus_protocol::push::PushState;

use super::api::Api;
use super::flags::Paging;
use super::names::Resource as _;
use super::resources::deleted;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::{self, Cell, Fields, Table, Tone, secret};
use crate::{private_file, text_file};

/// The label of the field that shows `push_concurrency`.
pub(super) const AT_A_TIME: &str = "at a time";

/// Says after a write if Lambda has too few instances for the consumer. A failure to ask is no failure
/// of the write.
pub(super) fn note_concurrency_limit(api: &Api, workspace: &str, consumer: &str) {
    let health = api.call(api.operator.health(workspace, consumer)).ok();
    if let Some(limit) = health.and_then(|health| health.push.as_ref()?.concurrency_limit) {
        output::note(&format!(
            "push_concurrency of {consumer} is {limit}: raise the account's concurrency, or the stack's PushConcurrency if it is set"
        ));
    }
}

/// Adds the fields about the endpoint of a consumer that has one.
pub(super) fn add_fields(api: &Api, consumer: &Consumer, fields: &mut Fields) -> Result<(), Failure> {
    if consumer.push_url.is_none() {
        return Ok(());
    }
    let health = api.call(api.operator.health(consumer.tenant.as_str(), consumer.id()))?;
    let word = health.text_at("/push/state").unwrap_or_default();
    let Some(status) = health.into_inner().push else {
        return Ok(());
    };
    if let Some(limit) = status.concurrency_limit {
        for (_, cell) in fields.iter_mut().filter(|(label, _)| *label == AT_A_TIME) {
            *cell = Cell::new(limit.to_string()).toned(Tone::Warn);
        }
    }
    let tone = match status.state {
        PushState::Active => Tone::Good,
        PushState::Retrying | PushState::Throttled => Tone::Warn,
        PushState::Paused | PushState::Gone => Tone::Bad,
    };
    let last = status
        .last_answer
        .map(|last| format!("{last}, at {}", last.at.to_rfc3339()));
    let state = match status.switched_off {
        true => "not used: this bus was started without pushes".to_owned(),
        false => word,
    };
    fields.extend([
        ("endpoint", Cell::new(state).toned(tone)),
        (
            "last answer",
            Cell::new(plain(last.as_deref().unwrap_or("none yet"))),
        ),
    ]);
    fields.extend(status.last_failure.map(|last| {
        let text = format!("{last}, at {}, message {}", last.at.to_rfc3339(), last.message_id);
        ("last failure", Cell::new(plain(&text)))
    }));
    fields.extend(
        status
            .next_attempt_at
            .map(|at| ("next attempt", Cell::new(at.to_rfc3339()))),
    );
    Ok(())
}

/// The largest file with a setting.
const LONGEST: usize = 64 * 1024;

/// The certificates of `--push-trust-file`, as [`read_setting`] reads other files.
pub(super) fn read_trust(file: Option<&str>) -> Result<Option<Option<String>>, Failure> {
    let read = match file {
        None => return Ok(None),
        Some("") => return Ok(Some(None)),
        Some("-") => text_file::read_pem_from(std::io::stdin().lock(), LONGEST),
        Some(file) => text_file::read_pem(Path::new(file), LONGEST),
    };
    let unusable = |error: text_file::TextError| {
        Failure::unusable(format!(
            "--push-trust-file: {}",
            error.of(file.unwrap_or_default())
        ))
    };
    Ok(Some(Some(read.map_err(unusable)?)))
}

/// The text of the file that a flag names. `Some(None)` if its value is empty, which removes the setting.
pub(super) fn read_setting(flag: &str, file: Option<&str>) -> Result<Option<Option<String>>, Failure> {
    let read = match file {
        None => return Ok(None),
        Some("") => return Ok(Some(None)),
        Some("-") => text_file::read_from(std::io::stdin().lock(), LONGEST),
        Some(file) => text_file::read(Path::new(file), LONGEST),
    };
    let read =
        read.map_err(|error| Failure::unusable(format!("{flag}: {}", error.of(file.unwrap_or_default()))))?;
    Ok(Some(Some(read.text.replace("\r\n", "\n"))))
}

/// The member for `--push-oauth2-file`.
pub(super) fn read_oauth2(file: Option<&str>) -> Result<Option<Option<PushOAuth2Members>>, Failure> {
    const FLAG: &str = "--push-oauth2-file";
    const FORM: &str = r#"give a file such as {"token_url": "https://…", "client_id": "…", "client_secret": "…"}, which may also have scope and parameters"#;
    // No error may repeat the argument or the file's content, because either can have the secret.
    if file.is_some_and(|file| file.trim_start().starts_with('{')) {
        return Err(Failure::unusable(format!("{FLAG}: {FORM}")));
    }
    let parse = |text: String| {
        serde_json::from_str(&text).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            Failure::unusable(format!("{FLAG}: cannot use line {line}, column {column}; {FORM}"))
        })
    };
    let text = read_setting(FLAG, file)?;
    text.map(|text| text.map(parse).transpose()).transpose()
}

/// Says where the signing secret is, after an endpoint was set.
pub(super) fn point_to_secret(consumer: &str, carried: &str) {
    output::note(&format!(
        "the endpoint needs the signing secret (whsec_…), not the client secret: storybus secrets list {} --push{carried}",
        output::quoted(&plain(consumer)),
    ));
}

/// `storybus secrets list --push`.
pub(super) fn list_secrets(api: &Api, consumer: &str, json: bool) -> Result<(), Failure> {
    let consumer = api.named::<Consumer>(consumer)?;
    let all = api.list(
        api.operator.push_secrets(consumer.tenant.as_str(), consumer.id()),
        &Paging::ALL,
    )?;
    if json {
        return output::answer(&all.json());
    }
    let mut table = Table::new(&["SECRET", "CREATED", "SIGNING SECRET"]);
    for secret in all {
        table.row(vec![
            Cell::value(&secret.secret_id),
            Cell::time(secret.created_at),
            Cell::new(&secret.secret.0),
        ]);
    }
    table.print(&format!(
        "{} has no push endpoint; storybus consumers update {} --push URL",
        consumer.label(),
        consumer.id()
    ))
}

/// `storybus secrets create --push`.
pub(super) fn create_secret(
    api: &Api,
    consumer: &str,
    file: Option<&Path>,
    json: bool,
) -> Result<(), Failure> {
    secret::check(file)?;
    let consumer = api.named::<Consumer>(consumer)?;
    let check = format!("storybus secrets list {} --push", consumer.id());
    let request = api
        .operator
        .create_push_secret(consumer.tenant.as_str(), consumer.id());
    let created = api.call_once(request, &check)?;
    if let Some(file) = file {
        private_file::write(file, format!("{}\n", created.secret.0).as_bytes()).map_err(|error| {
            let file = file.display();
            anyhow::anyhow!("it was created, but cannot be written to {file}: {error}; storybus secrets list --push shows it")
        })?;
    }
    if json {
        return secret::print_members(created.json(), file.map(|_| &created.secret));
    }
    let secret = file.map_or_else(
        || created.secret.0.clone(),
        |file| format!("in {}", file.display()),
    );
    output::fields(&[
        ("secret id", Cell::value(&created.secret_id)),
        ("signing secret", Cell::new(secret)),
    ])
}

/// `storybus secrets delete --push`.
pub(super) fn delete_secret(
    api: &Api,
    consumer: &str,
    secret_id: &str,
    yes: bool,
    json: bool,
) -> Result<(), Failure> {
    let consumer = api.named::<Consumer>(consumer)?;
    let which = format!("{} of {}", plain(secret_id), consumer.label());
    output::confirm(&format!("Stop signing with the secret {which}"), yes)?;
    api.call(
        api.operator
            .delete_push_secret(consumer.tenant.as_str(), consumer.id(), secret_id),
    )?;
    deleted("signing secret", &which, secret_id, json)
}
