//! Restores a DynamoDB table of the bus to an earlier state, under its original name.
//!
//! DynamoDB restores only into a new table, and deleting a table ends its point-in-time recovery.
//! So a restore first restores into a temporary table, the *copy*. It checks the copy, backs up the
//! copy and the table, deletes the table, and restores the copy's backup under the table's name.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/PointInTimeRecovery_Howitworks.html>
//!
//! The progress of a restore can be read from DynamoDB, so an interrupted restore can be continued
//! from any machine. For that, the names of the copy and its backup are derived from the
//! [`Source`], and the checked copy gets an item `#restored` that holds its name (see `mark.rs`).

mod check;
mod hold;
mod mark;
mod tables;

use std::fmt;

use aws_sdk_dynamodb::types::TableStatus;
use sha2::{Digest as _, Sha256};
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{AuditLog as _, StoreError};

use self::tables::{Index, Tables};
use crate::Aws;
use crate::dynamodb::item::{json, n, s};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::ports::workspaces;
use crate::resources::tags;

/// A table of a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Table {
    /// The main table: idempotency records, stories, workspaces, clients, jobs and dead letters.
    Bus,
    /// The table of archived messages.
    Archive,
}

impl Table {
    fn indexes(self) -> &'static [Index] {
        match self {
            Self::Bus => &[("by_list", "list_pk", "list_sk")],
            Self::Archive => &[
                ("by_message", "m", "sk"),
                ("by_story", "s", "sk"),
                ("by_correlation", "c", "sk"),
                ("by_change", "pk", "p"),
            ],
        }
    }
}

/// What a table is restored from.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// Point-in-time recovery to this time, rounded down to the second.
    Time(Millis),
    /// The backup with this ARN.
    Backup(String),
}

impl Source {
    /// Identifies this source in the names of the copy and the backups: the digits of the time, or
    /// a hash of the backup's ARN.
    fn label(&self) -> String {
        match self {
            Self::Time(at) => at
                .to_rfc3339()
                .chars()
                .filter(char::is_ascii_digit)
                .take(14)
                .collect(),
            Self::Backup(arn) => keys::hex(&Sha256::digest(arn)[..7]),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(at) => write!(f, "the state of {}", at.to_rfc3339()),
            Self::Backup(arn) => write!(f, "the backup {arn}"),
        }
    }
}

/// Why a restore stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The source cannot be used. The same restore will fail again, and the table is unchanged.
    #[error("{0}")]
    Unusable(String),
    /// A call to AWS failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The restore of one table from one source.
pub struct Restore<'a> {
    aws: Aws,
    tables: Tables,
    table: Table,
    source: Source,
    name: String,
    copy: String,
    report: &'a dyn Fn(&str),
}

impl Aws {
    /// Describes the restore of a table, without starting it. `report` receives a line of progress
    /// for each step.
    #[must_use]
    pub fn restore<'a>(&self, table: Table, source: Source, report: &'a dyn Fn(&str)) -> Restore<'a> {
        let aws = self.in_background();
        let name = aws.name_of(table).to_owned();
        Restore {
            tables: Tables::new(&aws),
            copy: format!("{name}-restored-{}", source.label()),
            aws,
            table,
            source,
            name,
            report,
        }
    }

    fn name_of(&self, table: Table) -> &str {
        match table {
            Table::Bus => &self.config.table,
            Table::Archive => &self.config.archive_table,
        }
    }

    /// The point in time to which the main table was last restored, if that is known.
    ///
    /// # Errors
    ///
    /// DynamoDB does not answer.
    pub async fn restored_to(&self) -> Result<Option<Millis>, StoreError> {
        self.origin_time(&self.config.table).await
    }

    /// The name of the temporary table from which this table was restored, if that still exists. A
    /// restore deletes it last, so `Some` means that the restore has not finished.
    ///
    /// # Errors
    ///
    /// DynamoDB does not answer.
    pub async fn replacing_copy(&self, table: Table) -> Result<Option<String>, StoreError> {
        let Some(copy) = self.origin(self.name_of(table)).await? else {
            return Ok(None);
        };
        Ok(Tables::new(self).describe(&copy).await?.map(|_| copy))
    }

    /// Applies to both tables the settings that DynamoDB does not restore: time to live, the
    /// stack's tags, point-in-time recovery (`has_history`) and deletion protection
    /// (`is_protected`).
    ///
    /// # Errors
    ///
    /// A call failed.
    pub async fn configure_tables(&self, has_history: bool, is_protected: bool) -> Result<(), StoreError> {
        let aws = self.in_background();
        let (tables, tags) = (Tables::new(&aws), tags::of_stack(&aws).await?);
        for name in [&self.config.table, &self.config.archive_table] {
            tables.configure(name, &tags, has_history, is_protected).await?;
        }
        Ok(())
    }

    /// Whether both tables exist and can be used.
    ///
    /// # Errors
    ///
    /// DynamoDB does not answer.
    pub async fn has_tables(&self) -> Result<bool, StoreError> {
        let tables = Tables::new(self);
        for name in [&self.config.table, &self.config.archive_table] {
            let status = tables.describe(name).await?.and_then(|table| table.table_status);
            if !matches!(status, Some(TableStatus::Active | TableStatus::Updating)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reconciles the restored main table with the state outside it.
    ///
    /// It removes the item that says that the stack is being deleted, which a backup may contain,
    /// and rewrites the public signing keys from Secrets Manager. If the main table was replaced,
    /// it records the restore in every workspace, so that its stories continue with a higher epoch
    /// (the number by which consumers tell that a story has started again). The next sweeps then
    /// apply the restored settings to the consumers' queues.
    ///
    /// Returns whether it has recorded a restore. The bus is then held if `holds` is true, and
    /// otherwise not, whatever the backup says.
    ///
    /// # Errors
    ///
    /// The table or the secret cannot be reached.
    pub async fn mend_after_restore(&self, now: Millis, holds: bool) -> Result<bool, StoreError> {
        let aws = self.in_background();
        aws.reopen().await?;
        aws.secret_keys().mend(now).await?;
        let is_replaced = aws.replacing_copy(Table::Bus).await?.is_some();
        if is_replaced {
            let restore = RestoreRecord::new(now, aws.restored_to().await?);
            aws.note_restore(restore.held(holds)).await?;
        }
        aws.reapply_settings().await?;
        Ok(is_replaced)
    }

    /// Records the restore in every workspace and in the audit log. Relays learn from this record
    /// that the bus may have lost messages, and send them again.
    async fn note_restore(&self, restore: RestoreRecord) -> Result<(), StoreError> {
        for item in self.range(Range::of(keys::WORKSPACES)).await? {
            let mut workspace = workspaces::read(&item)?;
            workspace.note_restore(restore);
            workspace.version += 1;
            // No version check is needed: traffic is stopped, so no request changes a workspace.
            let update = Action::update(
                keys::workspace(&workspace.id),
                "SET doc = :doc, version = :version",
            )
            .value(":doc", json(&workspace)?)
            .value(":version", n(workspace.version));
            self.write_one(&self.config.table, update).await?;
        }
        let entry = restore.audit_entry("restore-stack");
        self.audit().append(&entry).await
    }
}

impl Restore<'_> {
    /// The name of the table that is being restored.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name of the temporary copy. Its backup has the same name.
    #[must_use]
    pub fn copy(&self) -> &str {
        &self.copy
    }

    /// Whether the table has already been restored from this source. If the table is being created,
    /// updated or deleted, this waits until that has finished.
    ///
    /// # Errors
    ///
    /// DynamoDB does not answer.
    pub async fn is_replaced(&self) -> Result<bool, RestoreError> {
        Ok(self.table_comes_from(&self.copy).await?)
    }

    async fn table_comes_from(&self, copy: &str) -> Result<bool, StoreError> {
        if self.tables.settled(&self.name, self.report).await?.is_none() {
            return Ok(false);
        }
        Ok(self.aws.origin(&self.name).await?.as_deref() == Some(copy))
    }

    /// Checks that the table can be restored from the source. Changes nothing.
    ///
    /// # Errors
    ///
    /// The backup is missing or belongs to another table, the time is outside the recovery period,
    /// or DynamoDB does not answer.
    pub async fn check_source(&self) -> Result<(), RestoreError> {
        let name = &self.name;
        let region = &self.aws.config.region;
        if self.tables.describe(&self.copy).await?.is_some() {
            return Ok(());
        }
        let why = match &self.source {
            Source::Backup(arn) => match self.tables.table_of_backup(arn).await? {
                Some(of) if of == *name || of.starts_with(&format!("{name}-restored-")) => return Ok(()),
                Some(of) => format!("the backup is of the table {of}, not of {name}; check --table"),
                None => format!(
                    "there is no backup {arn}; `aws dynamodb list-backups --backup-type ALL --region {region}` lists them"
                ),
            },
            Source::Time(_) if self.tables.describe(name).await?.is_none() => format!(
                "the table {name} does not exist, so it has no history\n  to do: repeat an interrupted restore with its own time, \
                 or give --backup one of `aws dynamodb list-backups --backup-type ALL --region {region}`"
            ),
            Source::Time(at) => match self.tables.history(name).await? {
                Some((first, last)) if (first..=last).contains(at) => return Ok(()),
                Some((first, last)) => format!(
                    "{name} can be restored to a time from {} to {}, not to {}",
                    first.to_rfc3339(),
                    last.to_rfc3339(),
                    at.to_rfc3339()
                ),
                None => {
                    format!("{name} has no history, because point-in-time recovery is off; give --backup")
                }
            },
        };
        Err(RestoreError::Unusable(why))
    }

    /// Restores the source into the temporary copy, checks the copy, and marks it as checked. The
    /// live table is not changed.
    ///
    /// # Errors
    ///
    /// The copy fails its check, or a call failed.
    pub async fn prepare(&self) -> Result<(), RestoreError> {
        let (copy, report) = (&self.copy, self.report);
        if self.tables.settled(copy, report).await?.is_none() {
            report(&format!("restoring into the copy {copy}"));
            match &self.source {
                Source::Time(at) => self.tables.restore_to(&self.name, *at, copy).await?,
                Source::Backup(arn) => self.tables.restore_backup(arn, copy).await?,
            }
        }
        self.tables
            .add_indexes(copy, self.table.indexes(), report)
            .await?;
        let content = check::content(&self.aws, self.table, copy).await?;
        report(&format!("checked {copy}: {content}"));
        let mut mark = keys::restored();
        mark.insert("from".to_owned(), s(copy));
        if let Some(at) = self.source_time().await? {
            mark.insert("state_of".to_owned(), s(at.to_rfc3339()));
        }
        self.aws.write_one(copy, Action::put(mark)).await?;
        Ok(())
    }

    /// The point in time that the copy's data is from, if that is known.
    async fn source_time(&self) -> Result<Option<Millis>, StoreError> {
        let arn = match &self.source {
            Source::Time(at) => return Ok(Some(*at)),
            Source::Backup(arn) => arn,
        };
        match self.tables.table_of_backup(arn).await? {
            Some(table) if table == self.name => self.tables.time_of_backup(arn).await,
            // The source is the backup of an earlier restore's copy. It was made later than the
            // state that it holds, so take the time from the item `#restored` that this earlier
            // restore left in the table.
            Some(copy) if self.table_comes_from(&copy).await? => self.aws.origin_time(&self.name).await,
            // Use the item `#restored` that came with the backup. If the backup missed the last
            // write of that item, the time is too early or unknown. The bus then overestimates what
            // it has lost.
            _ => self.aws.origin_time(&self.copy).await,
        }
    }

    /// Backs up the [prepared](Self::prepare) copy and the table, deletes the table, and restores
    /// the copy's backup under the table's name.
    ///
    /// # Errors
    ///
    /// The copy was not checked, or a call failed.
    pub async fn replace(&self) -> Result<(), RestoreError> {
        let (name, copy, report) = (&self.name, &self.copy, self.report);
        if self.aws.origin(copy).await?.as_ref() != Some(copy) {
            return Err(RestoreError::Unusable(format!("{copy} was not checked")));
        }
        // Always make a new backup: the operator may have corrected the copy since an earlier run.
        let (backup, backed_up_at) = self.tables.back_up(copy, copy).await?;
        report(&format!("backed up the copy as {backup}"));
        if self.tables.settled(name, report).await?.is_some() {
            let before = format!("{name}-before-{}", self.source.label());
            let (before, _) = self.tables.back_up(name, &before).await?;
            report(&format!("backed up the present {name} as {before}"));
            self.tables.delete(name, report).await?;
        }
        self.aws.note_replacement(copy, backed_up_at).await?;
        report(&format!("restoring {name} from the copy's backup"));
        self.tables.restore_backup(&backup, name).await?;
        self.tables
            .add_indexes(name, self.table.indexes(), report)
            .await?;
        Ok(self.aws.pass_mark_on(copy, name, report).await?)
    }

    /// Deletes the copy, if it has replaced the table.
    ///
    /// # Errors
    ///
    /// A call failed.
    pub async fn delete_copy(&self) -> Result<(), RestoreError> {
        if self.is_replaced().await? {
            self.tables.delete(&self.copy, self.report).await?;
        }
        Ok(())
    }
}
