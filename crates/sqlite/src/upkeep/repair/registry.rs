//! Makes workspaces, clients, queues and jobs agree again after some of their rows were lost.

use storybus_core::domain::connection::{Connection, Consumer, Role, Workspace};
use storybus_core::domain::job::Job;
use storybus_core::domain::time::Millis;

use super::copy::DamagedTables;
use super::owners;
use crate::error::Failure;
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;

/// So that no snapshot expires before an operator has set the workspace again.
const KEPT_DAYS: u32 = 3650;

pub(super) fn reconcile(
    tx: &Tx<'_>,
    damaged: &DamagedTables,
    losses: &mut Vec<String>,
) -> Result<(), Failure> {
    tx.execute("INSERT INTO indexed_client SELECT workspace, id FROM connection WHERE id NOT IN (SELECT id FROM indexed_client)", [])?;
    owners::restore_workspace_numbers(tx)?;
    owners::restore_queue_owners(tx)?;
    remove_unreadable(tx, "workspace", |entry| {
        serde_json::from_str::<Workspace>(entry).is_ok()
    })?;
    remove_unreadable(tx, "connection", |entry| {
        serde_json::from_str::<Connection>(entry).is_ok()
    })?;
    let jobs = remove_unreadable(tx, "job", |entry| serde_json::from_str::<Job>(entry).is_ok())?;
    losses.extend(jobs.iter().map(|id| format!("job {id} is lost")));
    restore_clients(tx, losses)?;
    restore_workspaces(tx, losses)?;
    let operator = tx.find("SELECT 1 FROM connection WHERE workspace IS NULL", [], |_| Ok(()))?;
    if damaged.contains_key("connection") && operator.is_none() {
        losses.push("no operator is left; start the bus once with --new-operator".to_owned());
    }
    for entry in tx.all("SELECT entry FROM connection", [], |row| row.get::<_, String>(0))? {
        let Connection { id, role, .. } = serde_json::from_str(&entry)?;
        if matches!(role, Role::Consumer(_))
            && tx.execute(
                "INSERT OR IGNORE INTO queue (consumer) VALUES (?1)",
                [id.as_str()],
            )? > 0
        {
            losses.push(format!(
                "consumer {id}: its queue is lost. If a consumer crepaired… is listed, that may have it; else replay what it needs"
            ));
        }
    }
    let sql = "UPDATE queue SET closed = 1 WHERE NOT closed AND consumer NOT IN (SELECT id FROM connection) RETURNING consumer";
    let closed = tx.all(sql, [], |row| row.get::<_, String>(0))?;
    // The queue of a deleted consumer has no consumer's id.
    losses.extend(
        closed
            .iter()
            .filter(|id| !id.starts_with('#'))
            .map(|id| format!("consumer {id} is lost, with its queue")),
    );
    for sql in [
        "DELETE FROM system_id WHERE producer NOT IN (SELECT id FROM connection)",
        "UPDATE dead_letter SET job = NULL WHERE job NOT IN (SELECT id FROM job WHERE finished_at IS NULL)",
    ] {
        tx.execute(sql, [])?;
    }
    Ok(())
}

/// Returns their ids.
fn remove_unreadable(
    tx: &Tx<'_>,
    table: &str,
    is_readable: fn(&str) -> bool,
) -> Result<Vec<String>, Failure> {
    let entries: Vec<(String, String)> = tx.all(&format!("SELECT id, entry FROM {table}"), [], |row| {
        row.try_into()
    })?;
    let unreadable = entries.into_iter().filter(|(_, entry)| !is_readable(entry));
    unreadable
        .map(|(id, _)| {
            tx.execute(&format!("DELETE FROM {table} WHERE id = ?1"), [&id])
                .map(|_| id)
        })
        .collect()
}

/// A lost consumer comes back without its settings and secrets, so that its queue stays.
fn restore_clients(tx: &Tx<'_>, losses: &mut Vec<String>) -> Result<(), Failure> {
    let sql = "SELECT id, workspace FROM indexed_client WHERE id NOT IN (SELECT id FROM connection)";
    let lost = tx.all(sql, [], |row| {
        Ok((rows::parsed(row, 0).ok(), rows::parsed(row, 1).ok()))
    })?;
    for (id, workspace) in lost
        .into_iter()
        .filter_map(|(id, workspace)| Some((id?, workspace)))
    {
        let consumer = Connection {
            name: format!("repaired {id}"),
            id,
            workspace,
            disabled: true,
            times_disabled: 0,
            created_at: Millis(0),
            secrets: Vec::new(),
            role: Role::Consumer(Consumer::default()),
            version: 1,
        };
        let id = consumer.id.as_str();
        let Some(workspace) = &consumer.workspace else {
            losses.push(format!("operator {id} is lost; create it again"));
            continue;
        };
        if tx
            .find("SELECT 1 FROM queue WHERE consumer = ?1", [id], |_| Ok(()))?
            .is_none()
        {
            losses.push(format!(
                "producer {id} of workspace {workspace} is lost; create it again"
            ));
            continue;
        }
        let sql = "INSERT INTO connection (id, workspace, version, entry) VALUES (?1, ?2, 1, ?3)";
        tx.execute(sql, (id, workspace.as_str(), serde_json::to_string(&consumer)?))?;
        losses.push(format!(
            "consumer {id}: its name, filter, settings and secrets are lost. It keeps its queue and is disabled; set them again, and enable it"
        ));
    }
    Ok(())
}

fn restore_workspaces(tx: &Tx<'_>, losses: &mut Vec<String>) -> Result<(), Failure> {
    let sql = "SELECT workspace FROM connection WHERE workspace IS NOT NULL
               UNION SELECT workspace FROM workspace_number WHERE deleted_at IS NULL
                   AND number IN (SELECT workspace FROM story UNION SELECT workspace FROM message UNION SELECT workspace FROM archive_block)
               EXCEPT SELECT id FROM workspace";
    for id in tx
        .all(sql, [], |row| Ok(rows::parsed(row, 0).ok()))?
        .into_iter()
        .flatten()
    {
        let workspace = Workspace {
            name: format!("repaired {id}"),
            id,
            strict_message_types: false,
            snapshot_days: Some(KEPT_DAYS),
            enforce_story_owner: false,
            notices: None,
            restores: Vec::new(),
            restore_records: Vec::new(),
            created_at: Millis(0),
            version: 1,
        };
        let id = workspace.id.as_str();
        let sql = "INSERT INTO workspace (id, version, entry) VALUES (?1, 1, ?2)";
        tx.execute(sql, (id, serde_json::to_string(&workspace)?))?;
        tx.execute(
            "UPDATE workspace_number SET deleted_at = NULL WHERE workspace = ?1",
            [id],
        )?;
        losses.push(format!(
            "workspace {id}: its name and settings are lost; set them again"
        ));
    }
    Ok(())
}
