//! Makes a sound data directory from a damaged one, which it only reads.
//!
//! SQLite stops at the first damaged page, so the repair reads the pages itself. It copies the rows into a new
//! database, applies the commit log, and then derives from the rest what it can.

mod btree;
mod catalog;
mod copy;
mod messages;
mod owners;
mod pages;
mod queues;
mod registry;

use std::path::Path;

use rusqlite::Connection;
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::domain::time::Millis;

use self::btree::TreeReader;
use self::catalog::SchemaCatalog;
use self::copy::DamagedTables;
use self::pages::PageSource;
use crate::disk::database_file;
use crate::disk::directory::{self, DATABASE, RESCUED};
use crate::error::OpenError;
use crate::ports::archive::cache::BlockCache;
use crate::ports::archive::{self, ArchiveLimits};
use crate::reader::View;
use crate::schema;
use crate::upkeep::backup::{BackupError, Copied, fill_directory};
use crate::upkeep::check::check;
use crate::upkeep::clock_gap::latest_time;
use crate::upkeep::restore_time::{note_loss, starts_held};
use crate::write::apply::apply_alone;
use crate::write::log::mark::Mark;
use crate::write::log::salvage::salvage;
use crate::write::tx::Tx;

const LAST_STORED: &str = "max(coalesce((SELECT max(seq) FROM message), 0), coalesce((SELECT max(last_seq) FROM archive_block), 0))";

/// Copies what is readable in `data` to `destination`, which must be empty or absent, with those of the files `beside`
/// that exist. [`Copied::damaged`] names each loss. After a loss, snapshots that are made after `now` begin a new epoch.
///
/// # Errors
///
/// A bus is using `data`, nothing in it is a database, or the copy cannot be written. Then there is no copy.
pub fn repair(data: &Path, destination: &Path, beside: &[&str], now: Millis) -> Result<Copied, BackupError> {
    let unreadable = BackupError::unreadable(data);
    if directory::is_in_use(data) {
        return Err(unreadable(OpenError::Locked { pid: None }));
    }
    let name = if data.join(RESCUED).exists() {
        RESCUED
    } else {
        DATABASE
    };
    let source = PageSource::open(&data.join(name)).map_err(&unreadable)?;
    let mut reader = TreeReader::new(&source);
    let catalog = SchemaCatalog::read(&mut reader).map_err(&unreadable)?;
    let unwritable = |error| BackupError::Unwritable {
        path: destination.to_owned(),
        error,
    };
    let mut is_held = false;
    let mut copied = fill_directory(data, destination, beside, |part| {
        let losses;
        (losses, is_held) = rebuild(data, &mut reader, &catalog, part, now).map_err(unwritable)?;
        Ok(losses)
    })?;
    copied.is_held = is_held;
    let findings = check(destination)
        .map_err(BackupError::unreadable(destination))?
        .findings;
    copied
        .damaged
        .extend(findings.into_iter().map(|finding| finding.what));
    Ok(copied)
}

/// Returns the losses, and whether the bus starts held. A repair neither begins a hold nor ends one.
fn rebuild(
    data: &Path,
    reader: &mut TreeReader<'_>,
    catalog: &SchemaCatalog,
    file: &Path,
    now: Millis,
) -> Result<(Vec<String>, bool), OpenError> {
    let mut database = database_file::open_database(file)?;
    // The file gets its name and its sync when it is whole.
    database.execute_batch(
        "PRAGMA journal_mode = MEMORY; PRAGMA synchronous = OFF; PRAGMA temp_store = MEMORY; PRAGMA cache_size = -65536",
    )?;
    schema::create_version(&mut database, catalog.version)?;
    let damaged = Tx::run_alone(&database, Millis(0), |tx| copy::copy_tables(tx, reader, catalog))?;
    let mut losses = Vec::new();
    if catalog.version >= schema::WITH_LOG {
        apply_log(data, &database, &damaged, &mut losses)?;
    }
    schema::migrate(&mut database)?;
    archive::fill_checksums(&database)?;
    let blocks = BlockCache::default();
    let view = View::new(&database, &blocks);
    Tx::run_alone(&database, latest_time(&database)?.max(Millis(0)), |tx| {
        losses.extend(archive::salvage::remove_damaged(tx)?);
        registry::reconcile(tx, &damaged, &mut losses)?;
        messages::reconcile(tx, &view, &damaged, &mut losses)?;
        queues::reconcile(tx, &damaged, &mut losses)?;
        let sql = format!(
            "UPDATE meta SET value = max(value, {LAST_STORED}, (SELECT coalesce(max(position), 0) FROM
                 (SELECT position FROM queue_message UNION ALL SELECT position FROM dead_letter UNION ALL SELECT message FROM snapshot
                  UNION ALL SELECT purged_below FROM queue UNION ALL SELECT seq FROM erased_message)))
             WHERE name = 'positions'"
        );
        tx.execute(&sql, [])
    })?;
    archive::fill_snapshots(&database)?;
    losses.extend(
        damaged
            .iter()
            .filter_map(|(table, damage)| damage.describe(table)),
    );
    let is_held = starts_held(&database)?;
    if !losses.is_empty() {
        let repair = RestoreRecord::new(now.max(latest_time(&database)?), None);
        note_loss(&database, repair.held(is_held), "repair")?;
    }
    Ok((losses, is_held))
}

fn apply_log(
    data: &Path,
    database: &Connection,
    damaged: &DamagedTables,
    losses: &mut Vec<String>,
) -> Result<(), OpenError> {
    let mark = (!damaged.contains_key("meta")).then_some(Mark::read(database)?);
    let last_stored = database.query_row(&format!("SELECT {LAST_STORED}"), [], |row| row.get(0))?;
    let batch = salvage(data, mark, last_stored, losses);
    Ok(apply_alone(database, &batch, ArchiveLimits::default())?)
}
