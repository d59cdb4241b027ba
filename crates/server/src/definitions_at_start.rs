//! `serve --definitions`: applies what has changed in the file since it was last applied.

use std::path::Path;

use anyhow::Result;
use storybus_core::Bus;
use storybus_definitions::{
    Action, Applied, AppliedEntry, Change, Changed, Definitions, Done, Existing, Failed, Kind, Registry as _,
    changed, inventory, plan, write_client_file,
};
use storybus_host::private_file;
use storybus_sqlite::Store;

use crate::data::{APPLIED_DEFINITIONS, CLIENTS, DEFINITIONS_DIGEST};
use crate::definitions_record::{self, disable_removed, enable_returned, hash_secrets};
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
    let mut last = match is_new {
        true => None,
        false => last_applied(bus, definitions, data).await?,
    };
    let all = inventory(&mut local).await?;
    if let Some(last) = &mut last {
        last.forget_deleted(&all);
    }
    let mut now = Applied::of(definitions);
    let before = last.as_ref().map(|last| last.predecessors(&now));
    hash_secrets(bus, definitions, &mut now, before.as_deref().unwrap_or_default()).await?;
    let changes = match &before {
        Some(before) => only_edits(&mut local, definitions, &mut now, before, &all).await?,
        None => Changed::everything(definitions),
    };
    let (last, mut made) = (last.unwrap_or_default(), Vec::new());
    let written = write(&mut local, &changes, &mut made, &data.join(CLIENTS), base_url).await;
    match written {
        Ok(()) => {}
        Err(Failed::Conflicts(error)) if !changes.has_edits => tracing::error!(
            %error,
            "nothing of the definitions was applied: the file is unchanged, but conflicts with the bus now. {ADVICE}"
        ),
        Err(failed @ Failed::Write(..)) if !changes.has_edits => tracing::error!(
            error = format!("{:#}", describe(failed)),
            "the unchanged definitions were applied only in part. The bus serves, and its next start tries again"
        ),
        Err(failed) => {
            if let Failed::Write(..) = failed {
                let file = Applied::of(definitions);
                let mut partial = last.interrupted_by(&file);
                partial.note(Done::of(definitions, &now, &made, false), &file);
                record(&partial, data);
            }
            return Err(describe(failed));
        }
    }
    for change in made {
        if let Some(index) = change.entry {
            now.entries[index].id = change.id;
        }
    }
    let switched = switch_clients(bus, &mut local, &mut now, &last, &all).await;
    record(&now, data);
    switched
}

/// Disables the clients that have left the file, and enables those that are back.
async fn switch_clients(
    bus: &Bus,
    local: &mut Local<'_>,
    now: &mut Applied,
    last: &Applied,
    all: &[Existing],
) -> Result<()> {
    let removed = now.inherit(last, all);
    // First, because the last admin cannot be disabled.
    enable_returned(bus, local, now).await?;
    for (index, client) in removed {
        match disable_removed(bus, local, &mut now.entries[index]).await {
            Err(error) if client.kind == Kind::Operator => tracing::error!(
                error = format!("{error:#}"),
                "an operator that has left the definitions stays enabled, and the next start tries again"
            ),
            disabled => disabled?,
        }
    }
    Ok(())
}

/// What was last applied. `None`: all of the file is to be applied.
async fn last_applied(bus: &Bus, definitions: &Definitions, data: &Path) -> Result<Option<Applied>> {
    let file = data.join(APPLIED_DEFINITIONS);
    let is_unchanged = match definitions_record::read(data).transpose() {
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

/// The part of the file that has changed. It logs the other differences between the file and the bus.
async fn only_edits(
    local: &mut Local<'_>,
    definitions: &Definitions,
    now: &mut Applied,
    before: &[Option<&AppliedEntry>],
    all: &[Existing],
) -> Result<Changed> {
    let mut changes = changed(definitions, now, before, all);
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

/// Makes the changes, and adds each to `made`, with the index of its entry in the file.
async fn write(
    local: &mut Local<'_>,
    changes: &Changed,
    made: &mut Vec<Change>,
    folder: &Path,
    base_url: &str,
) -> Result<(), Failed<anyhow::Error>> {
    let plan = plan(&changes.definitions, local).await?;
    for warning in plan.warnings() {
        tracing::warn!(warning, "a definition may not be meant");
    }
    let applied = plan.apply(local, |change, fixed| {
        made.push(Change {
            entry: change.entry.map(|place| changes.indices[place]),
            ..change.clone()
        });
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
    applied.await
}

fn record(applied: &Applied, data: &Path) {
    if let Err(error) = definitions_record::write(applied, data) {
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot record that the definitions were applied, so the next start applies their edits again; check the disk, and restart"
        );
    }
}
