//! Copies the readable rows of each table, and notes where rows are missing.

use std::collections::{BTreeMap, HashMap};

use rusqlite::params_from_iter;
use rusqlite::types::Value;
use storybus_core::domain::time::Millis;

use super::btree::{StoredRow, TreeReader};
use super::catalog::SchemaCatalog;
use crate::error::Failure;
use crate::rows::Rows as _;
use crate::write::tx::Tx;

/// The compactor builds these again.
const DERIVED: [&str; 2] = ["archive_segment", "archive_run"];

/// Indexes that know something of their table's lost rows. Their entries go into these temporary tables.
const WITNESSES: [(&str, &str, &str); 5] = [
    (
        "sqlite_autoindex_workspace_number_1",
        "indexed_number",
        "workspace, number",
    ),
    ("sqlite_autoindex_queue_1", "indexed_queue", "consumer, id"),
    ("system_id_producer", "indexed_system_id", "producer, system_id"),
    ("connection_workspace", "indexed_client", "workspace, id"),
    (
        "dead_letter_message_id",
        "indexed_dead_letter",
        "queue, message_id, position",
    ),
];

pub(super) type DamagedTables = BTreeMap<String, TableDamage>;

#[derive(Default)]
pub(super) struct TableDamage {
    /// The integers of the rows before and after each gap, by their columns. Empty at the ends of the table.
    pub(super) gaps: Vec<[HashMap<String, i64>; 2]>,
    /// How many rows are missing, if an index can tell.
    lost_rows: Option<i64>,
}

impl TableDamage {
    /// `None` if nothing is lost, or if another step restores or names it.
    pub(super) fn describe(&self, table: &str) -> Option<String> {
        let (what, [after, before]) = match table {
            _ if self.lost_rows == Some(0) => return None,
            "meta" | "sqlite_sequence" | "workspace" | "workspace_number" | "queue" | "record"
            | "queue_message" | "receive_attempt" | "snapshot" | "snapshot_copy" | "erased_message"
            | "damaged_message" => return None,
            "connection" | "dead_letter" if self.lost_rows.is_some() => return None,
            "message" => ("archived messages", ["published_at"; 2]),
            "archive_block" => ("blocks of up to 64 archived messages", ["last_at", "first_at"]),
            "story" => (
                "stories' sequence numbers, owners and marks of erasure",
                ["begun_at"; 2],
            ),
            "connection" => ("clients", [""; 2]),
            "system_id" => ("reservations of system ids", [""; 2]),
            "dead_letter" => ("dead letters", ["dead_at"; 2]),
            "audit" => ("audit entries", ["at"; 2]),
            "refusal" => ("logged refusals", ["at"; 2]),
            "takedown" => ("open takedowns, which the bus no longer follows", [""; 2]),
            "job" => ("jobs", ["created_at"; 2]),
            "memo" => ("notes on pushes and console sessions", [""; 2]),
            "redelivered" => (
                "positions of replays and redrives, which may repeat a step",
                [""; 2],
            ),
            other => (other, [""; 2]),
        };
        let mut text = match self.lost_rows {
            Some(count) => format!("{what}: {count} lost"),
            None => format!("{what}: some may be lost"),
        };
        for (word, time) in [
            ("after", self.gaps.first()?[0].get(after)),
            ("before", self.gaps.last()?[1].get(before)),
        ] {
            text.extend(time.map(|time| format!(", {word} {}", Millis(*time).to_rfc3339())));
        }
        Some(text)
    }
}

struct TableColumn {
    name: String,
    declared_type: String,
    is_nullable: bool,
    /// Rows from before its migration lack it.
    may_be_absent: bool,
    is_rowid: bool,
}

struct TableShape {
    name: String,
    has_rowid: bool,
    /// In the order of a stored row.
    columns: Vec<TableColumn>,
}

impl TableShape {
    fn load(tx: &Tx<'_>, name: String, has_rowid: bool) -> Result<Self, Failure> {
        let sql = "SELECT name, type, NOT \"notnull\", NOT \"notnull\" OR dflt_value IS NOT NULL, ?2 AND pk AND type = 'INTEGER'
                   FROM pragma_table_info(?1) ORDER BY iif(pk AND NOT ?2, pk, 1000 + cid)";
        let columns = tx.all(sql, (&name, has_rowid), |row| {
            let (name, declared_type, is_nullable, may_be_absent, is_rowid) = row.try_into()?;
            Ok(TableColumn {
                name,
                declared_type,
                is_nullable,
                may_be_absent,
                is_rowid,
            })
        })?;
        Ok(Self {
            name,
            has_rowid,
            columns,
        })
    }

    fn fits(&self, row: &StoredRow) -> bool {
        let fits =
            |(index, column): (usize, &TableColumn)| match (row.values.get(index), &*column.declared_type) {
                (None, _) => column.may_be_absent,
                (Some(Value::Null), _) => column.is_nullable || column.is_rowid,
                (Some(Value::Integer(_)), "INTEGER" | "")
                | (Some(Value::Text(_)), "TEXT" | "")
                | (Some(Value::Blob(_)), "BLOB") => !column.is_rowid,
                _ => false,
            };
        row.rowid.is_some() == self.has_rowid
            && row.values.len() <= self.columns.len()
            && self.columns.iter().enumerate().all(fits)
    }

    fn insert(&self, tx: &Tx<'_>, row: &StoredRow) -> Result<(), Failure> {
        let columns = &self.columns[..row.values.len()];
        let names: Vec<_> = columns.iter().map(|column| &*column.name).collect();
        let rowid = Value::from(row.rowid);
        let values = columns
            .iter()
            .zip(&row.values)
            .map(|(column, value)| if column.is_rowid { &rowid } else { value });
        tx.execute(
            &insert_statement(&self.name, &names.join(",")),
            params_from_iter(values),
        )
        .map(drop)
    }

    fn integers(&self, row: Option<&StoredRow>) -> HashMap<String, i64> {
        let values = self.columns.iter().zip(row.iter().flat_map(|row| &row.values));
        let integers = values.filter_map(|(column, value)| match value {
            Value::Integer(value) => Some((column.name.clone(), *value)),
            _ => None,
        });
        integers.collect()
    }

    fn copy(
        &self,
        tx: &Tx<'_>,
        rows: impl Iterator<Item = Option<StoredRow>>,
    ) -> Result<TableDamage, Failure> {
        let (mut damage, mut previous, mut is_in_gap) = (TableDamage::default(), None, false);
        for row in rows.map(|row| row.filter(|row| self.fits(row))) {
            if let Some(found) = &row {
                self.insert(tx, found)?;
                if std::mem::take(&mut is_in_gap) {
                    damage
                        .gaps
                        .push([previous.as_ref(), Some(found)].map(|row| self.integers(row)));
                }
                previous = row;
            } else {
                is_in_gap = true;
            }
        }
        damage
            .gaps
            .extend(is_in_gap.then(|| [previous.as_ref(), None].map(|row| self.integers(row))));
        Ok(damage)
    }
}

fn insert_statement(table: &str, columns: &str) -> String {
    let more = ",?".repeat(columns.matches(',').count());
    format!("INSERT OR REPLACE INTO {table} ({columns}) VALUES (?{more})")
}

pub(super) fn copy_tables(
    tx: &Tx<'_>,
    reader: &mut TreeReader<'_>,
    catalog: &SchemaCatalog,
) -> Result<DamagedTables, Failure> {
    for (_, table, columns) in WITNESSES {
        tx.execute(&format!("CREATE TEMP TABLE {table} ({columns})"), [])?;
    }
    // The damaged database says whether this migration has work left.
    tx.execute("DELETE FROM meta WHERE name = 'snapshots_before'", [])?;
    // The counters of AUTOINCREMENT first, so that the rows can only raise them.
    let sql = "SELECT name, NOT wr FROM pragma_table_list WHERE schema = 'main' AND name != 'sqlite_schema'
               ORDER BY name != 'sqlite_sequence'";
    let mut copied = Vec::new();
    for (name, has_rowid) in tx.all(sql, [], |row| row.try_into())? {
        let table = TableShape::load(tx, name, has_rowid)?;
        let is_wanted = !DERIVED.contains(&&*table.name);
        let damage = table.copy(tx, reader.rows(catalog.root(&table.name)).filter(|_| is_wanted))?;
        let indexed = read_indexes(tx, reader, catalog, &table.name)?;
        if !damage.gaps.is_empty() {
            copied.push((table, damage, indexed));
        }
    }
    if !copied.is_empty() && reader.exclude_free_pages() {
        for row in reader.unreached_rows() {
            if let Some((table, ..)) = copied.iter().find(|(table, ..)| table.fits(&row)) {
                table.insert(tx, &row)?;
            }
        }
    }
    for sql in [
        "INSERT OR IGNORE INTO workspace_number (workspace, number) SELECT * FROM indexed_number",
        "INSERT OR IGNORE INTO queue (consumer, id) SELECT * FROM indexed_queue",
        "INSERT OR IGNORE INTO system_id (producer, system_id) SELECT * FROM indexed_system_id",
    ] {
        tx.execute(sql, [])?;
    }
    let mut damaged = DamagedTables::new();
    for (table, mut damage, indexed) in copied {
        let count: Option<i64> = tx.find(&format!("SELECT count(*) FROM {}", table.name), [], |row| {
            row.get(0)
        })?;
        damage.lost_rows = indexed
            .zip(count)
            .map(|(indexed, count)| indexed - count)
            .filter(|lost| *lost >= 0);
        damaged.insert(table.name, damage);
    }
    Ok(damaged)
}

/// Returns how many rows the table had, if it has a sound index of all of them.
fn read_indexes(
    tx: &Tx<'_>,
    reader: &mut TreeReader<'_>,
    catalog: &SchemaCatalog,
    table: &str,
) -> Result<Option<i64>, Failure> {
    let sql =
        "SELECT name, partial FROM pragma_index_list(?1) WHERE name IN (SELECT name FROM sqlite_schema)";
    let mut rows = None;
    for (index, is_partial) in tx.all(sql, [table], |row| <(String, bool)>::try_from(row))? {
        let witness = WITNESSES.iter().find(|(name, ..)| *name == index);
        let mut count = (!is_partial).then_some(0);
        for entry in reader.rows(catalog.root(&index)) {
            count = count.filter(|_| entry.is_some()).map(|count| count + 1);
            if let Some(((_, table, columns), entry)) = witness.zip(entry)
                && entry.values.len() == columns.split(',').count()
            {
                tx.execute(&insert_statement(table, columns), params_from_iter(entry.values))?;
            }
        }
        rows = rows.or(count);
    }
    Ok(rows)
}
