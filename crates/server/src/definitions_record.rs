//! The file with the record of the applied definitions, and what follows from it for clients: one whose entry has left
//! the start's file is disabled, and enabled again when the entry returns.

use std::path::Path;

use anyhow::{Context as _, Result};
use storybus_core::Bus;
use storybus_core::domain::connection::Connection;
use storybus_definitions::{Applied, AppliedEntry, Definitions, Existing, Kind, Registry, Settings};
use storybus_host::private_file;
use storybus_protocol::id::{ConnectionId, ConnectionKind};

use crate::data::{APPLIED_DEFINITIONS, DEFINITIONS_DIGEST};

/// `None` if no start has had definitions.
pub(crate) fn read(data: &Path) -> Result<Option<Applied>> {
    let bytes = private_file::read(&data.join(APPLIED_DEFINITIONS))?;
    Ok(bytes.as_deref().map(serde_json::from_slice).transpose()?)
}

pub(crate) fn write(record: &Applied, data: &Path) -> Result<()> {
    let (file, bytes) = (data.join(APPLIED_DEFINITIONS), serde_json::to_vec(record)?);
    if !private_file::read(&file).is_ok_and(|last| last.as_ref() == Some(&bytes)) {
        private_file::write(&file, &bytes).with_context(|| format!("cannot write {}", file.display()))?;
    }
    // It is never read next to the record, so a failure does no harm.
    let _ = std::fs::remove_file(data.join(DEFINITIONS_DIGEST));
    Ok(())
}

/// Adds the hashes of the fixed secrets to a record. An unchanged secret keeps its hash.
pub(crate) async fn hash_secrets(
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

/// Disables a client whose entry has left the file. Its queue and its secrets stay.
pub(crate) async fn disable_removed(
    bus: &Bus,
    registry: &mut impl Registry<Error = anyhow::Error>,
    entry: &mut AppliedEntry,
) -> Result<()> {
    if let Some(client) = client_of(bus, entry).await?.filter(|it| !it.disabled) {
        let (id, name) = (client.id.as_str(), client.name.as_str());
        let disabled = registry.update(&with_disabled(&client, true)).await;
        disabled
            .with_context(|| format!("cannot disable {name:?} ({id}), which has left the definitions"))?;
        tracing::warn!(
            name,
            id,
            "disabled a client whose entry has left the definitions; put its entry back, enable it if another file has it now, or delete it"
        );
        entry.disabled_as = client_of(bus, entry).await?.map(|it| it.times_disabled);
    }
    entry.note_removal();
    Ok(())
}

/// Enables the clients whose entries are back in the file, unless an admin has disabled them since. Returns their ids.
pub(crate) async fn enable_returned(
    bus: &Bus,
    registry: &mut impl Registry<Error = anyhow::Error>,
    record: &mut Applied,
) -> Result<Vec<ConnectionId>> {
    let mut enabled = Vec::new();
    for entry in record.entries.iter_mut().filter(|it| it.has_returned()) {
        let is_untouched = |it: &Connection| it.disabled && Some(it.times_disabled) == entry.disabled_as;
        if let Some(client) = client_of(bus, entry).await?.filter(is_untouched) {
            registry.update(&with_disabled(&client, false)).await?;
            let (id, name) = (client.id.as_str(), client.name.as_str());
            tracing::info!(
                name,
                id,
                "enabled a client whose entry is back in the definitions"
            );
            enabled.push(client.id);
        }
        entry.disabled_as = None;
    }
    Ok(enabled)
}

async fn client_of(bus: &Bus, entry: &AppliedEntry) -> Result<Option<Connection>> {
    let id = entry.id.as_deref().unwrap_or_default().parse()?;
    Ok(bus.ports().connections.get(&id).await?)
}

fn with_disabled(client: &Connection, disabled: bool) -> Existing {
    Existing {
        kind: match client.kind() {
            ConnectionKind::Producer => Kind::Producer,
            ConnectionKind::Consumer => Kind::Consumer,
            ConnectionKind::Operator => Kind::Operator,
        },
        tenant: client.workspace.as_ref().map(ToString::to_string),
        id: client.id.to_string(),
        settings: Settings::from_iter([("disabled".to_owned(), disabled.into())]),
    }
}
