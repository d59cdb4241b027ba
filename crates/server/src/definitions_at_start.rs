//! `serve --definitions`: applies what has changed in the file since the last start.

use std::path::Path;

use anyhow::Result;
use storybus_core::Bus;
use storybus_definitions::{
    Action, Applied, AppliedEntry, Changed, Definitions, Existing, Failed, Registry as _, changed, inventory,
    plan, write_client_file,
};
use storybus_host::private_file;
use storybus_sqlite::Store;

use crate::data::{APPLIED_DEFINITIONS, CLIENTS, DEFINITIONS_DIGEST};
use crate::definitions_route::{Local, describe};

/// Applies the definitions to the bus in the directory `data`, and writes the clients' credentials there. `is_new`
/// says that this start has created the database, so that no earlier start counts.
///
/// The definitions that the last start applied never stop this one: then it is the bus that has changed,
/// and an admin of one workspace could stop all of them. A changed file does stop it, because its edit
/// may be meant to end a client's access.
pub(crate) async fn apply(
    (bus, store): (&Bus, &Store),
    definitions: &Definitions,
    (data, is_new): (&Path, bool),
    base_url: &str,
) -> Result<()> {
    const ADVICE: &str = "The bus serves with the settings that it has. Correct the file with the names and ids that \
        `storybus export --ids` prints, check it with `storybus apply FILE --dry-run`, and restart";

    if definitions.has_secrets() {
        tracing::warn!("the definitions have fixed secrets: use them only for tests");
    }
    for warning in definitions.warnings() {
        tracing::warn!(warning, "a definition matches no message");
    }
    let mut local = Local::of_host(bus, store);
    let last = match is_new {
        true => None,
        false => last_applied(bus, definitions, data).await?,
    };
    let mut now = Applied::of(definitions);
    let before = last.as_ref().map(|last| last.predecessors(&now));
    hash_secrets(bus, definitions, &mut now, before.as_deref().unwrap_or_default()).await?;
    let changes = match &before {
        Some(before) => only_edits(&mut local, definitions, &mut now, before).await?,
        None => Changed::everything(definitions),
    };
    match write(&mut local, &changes, &mut now, &data.join(CLIENTS), base_url).await {
        Ok(()) => record(&now, data),
        Err(Failed::Conflicts(error)) if !changes.has_edits => tracing::error!(
            %error,
            "nothing of the definitions was applied: the file is unchanged, but conflicts with the bus now. {ADVICE}"
        ),
        Err(failed @ Failed::Write(..)) if !changes.has_edits => tracing::error!(
            error = format!("{:#}", describe(failed)),
            "the unchanged definitions were applied only in part. The bus serves, and its next start tries again"
        ),
        Err(failed) => {
            if let (Failed::Write(..), Some(last)) = (&failed, &last) {
                record(&last.interrupted_by(&Applied::of(definitions)), data);
            }
            return Err(describe(failed));
        }
    }
    Ok(())
}

/// What the last start has applied. `None`: all of the file is to be applied.
async fn last_applied(bus: &Bus, definitions: &Definitions, data: &Path) -> Result<Option<Applied>> {
    let file = data.join(APPLIED_DEFINITIONS);
    let stored = private_file::read(&file).map_err(anyhow::Error::from).transpose();
    let is_unchanged = match stored.map(|bytes| anyhow::Ok(serde_json::from_slice(&bytes?)?)) {
        Some(Ok(applied)) => return Ok(Some(applied)),
        Some(Err(error)) => {
            tracing::error!(
                %error,
                file = %file.display(),
                "the record of the last start's definitions cannot be read, so they count as unchanged; if you have edited them, run `storybus apply`"
            );
            true
        }
        // Releases up to 0.14 stored one digest of the whole file.
        None => private_file::read(&data.join(DEFINITIONS_DIGEST))
            .is_ok_and(|last| last.as_deref() == Some((definitions.digest() + "\n").as_bytes())),
    };
    if !is_unchanged {
        return Ok(None);
    }
    let mut applied = Applied::of(definitions);
    hash_secrets(bus, definitions, &mut applied, &[]).await?;
    Ok(Some(applied))
}

/// Adds the hashes of the fixed secrets to a record. An unchanged secret keeps its hash.
async fn hash_secrets(
    bus: &Bus,
    definitions: &Definitions,
    record: &mut Applied,
    before: &[Option<&AppliedEntry>],
) -> Result<()> {
    let hasher = &bus.ports().hasher;
    for (index, (entry, record)) in definitions.entries().iter().zip(&mut record.entries).enumerate() {
        let Some(secret) = &entry.secret else {
            continue;
        };
        record.secret = match before.get(index).and_then(|it| (*it)?.secret.clone()) {
            Some(hash) if hasher.verify(&secret.0, &hash).await? => Some(hash),
            _ => Some(hasher.hash(&secret.0).await?),
        };
    }
    Ok(())
}

/// The part of the file that has changed. It logs the other differences between the file and the bus.
async fn only_edits(
    local: &mut Local<'_>,
    definitions: &Definitions,
    now: &mut Applied,
    before: &[Option<&AppliedEntry>],
) -> Result<Changed> {
    let all = inventory(local).await?;
    let mut changes = changed(definitions, now, before, &all);
    for (place, index) in changes.indices.clone().into_iter().enumerate() {
        let (entry, record) = (&definitions.entries()[index], &now.entries[index]);
        let Some(secret) = &entry.secret else {
            continue;
        };
        let is_edited = before[index].is_none_or(|before| before.secret != record.secret);
        changes.has_edits |= is_edited;
        let is_it = |client: &&Existing| Some(&client.id) == record.id.as_ref();
        if !is_edited
            && let Some(client) = all.iter().find(is_it)
            && !local.has_secret(client, secret).await?
        {
            changes.keep_secret(place);
        }
    }
    for difference in &changes.left_alone {
        tracing::warn!(
            difference,
            "a change that was made on the bus stays; bring the definitions in line with it, or undo it with `storybus apply`"
        );
    }
    Ok(changes)
}

/// Makes the changes, and notes the ids of new entries in `now`.
async fn write(
    local: &mut Local<'_>,
    changes: &Changed,
    now: &mut Applied,
    folder: &Path,
    base_url: &str,
) -> Result<(), Failed<anyhow::Error>> {
    let plan = plan(&changes.definitions, local).await?;
    for warning in plan.warnings() {
        tracing::warn!(warning, "a definition may not be meant");
    }
    let applied = plan.apply(local, |change, fixed| {
        let file = write_client_file(folder, base_url, change, fixed)?;
        let credentials = file.map(|file| file.display().to_string());
        let (kind, name, id) = (change.kind.noun(), change.name.as_str(), change.id.as_deref());
        match change.action {
            Action::Create => tracing::info!(kind, name, id, credentials, "created from the definitions"),
            Action::Update => {
                // Without the values: a push URL may have a key.
                let names = change.settings.keys().map(String::as_str);
                let settings =
                    Vec::from_iter(names.chain(change.replaces_secret.then_some("secret"))).join(", ");
                tracing::info!(kind, name, id, settings, "updated from the definitions");
            }
            Action::Unchanged | Action::Unlisted => {}
        }
        Ok(())
    });
    for (index, id) in changes.indices.iter().zip(applied.await?) {
        now.entries[*index].id = id;
    }
    Ok(())
}

fn record(applied: &Applied, data: &Path) {
    let (file, bytes) = (
        data.join(APPLIED_DEFINITIONS),
        serde_json::json!(applied).to_string(),
    );
    let is_stored = private_file::read(&file).is_ok_and(|last| last.as_deref() == Some(bytes.as_bytes()));
    if !is_stored && let Err(error) = private_file::write(&file, bytes.as_bytes()) {
        return tracing::warn!(
            %error,
            file = %file.display(),
            "cannot record that the definitions were applied, so the next start applies their edits again; check the disk, and restart"
        );
    }
    // It is never read next to the record, so a failure does no harm.
    let _ = std::fs::remove_file(data.join(DEFINITIONS_DIGEST));
}
