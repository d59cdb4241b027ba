//! A credentials file for each client of the definitions.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::id::ConnectionId;

use super::plan::Change;
use super::registry::Kind;
use storybus_host::credentials::{Client, Clients, Handover};
use storybus_host::private_file;

/// Writes `CLIENT_ID.json` if the client's secret is known, and otherwise updates the base URL in an
/// existing one. Returns the file, if there is one.
pub fn write_client_file(
    folder: &Path,
    base_url: &str,
    change: &Change,
    fixed: Option<&ClientSecret>,
) -> Result<Option<PathBuf>> {
    // A valid id is a safe file name. That of a workspace is no client id.
    let Some(Ok(id)) = change.id.as_deref().map(str::parse::<ConnectionId>) else {
        return Ok(None);
    };
    let (file, secret) = (
        folder.join(format!("{id}.json")),
        fixed.or(change.client_secret.as_ref()),
    );
    if secret.is_none() && !file.exists() {
        return Ok(None);
    }
    let client = |kind| {
        (change.kind == kind).then(|| Client {
            client_id: id.to_string(),
            client_secret: secret.map(|secret| secret.0.clone()),
            system_id: None,
        })
    };
    let clients = Clients {
        tenant: change.tenant.clone(),
        operator: client(Kind::Operator),
        producer: client(Kind::Producer),
        consumer: client(Kind::Consumer),
    };
    private_file::create_folder(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Handover::Own(file.clone()).write(base_url, &clients)?;
    Ok(Some(file))
}
