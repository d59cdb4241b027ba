//! Replaces a table with an earlier state of itself.
//!
//! DynamoDB restores only under a name that is free, and deleting a table ends its history. So a
//! restore makes a copy, checks it, backs up the copy and the table, deletes the table, and restores
//! the copy's backup under the table's name.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/PointInTimeRecovery_Howitworks.html>
//!
//! Each step finds from DynamoDB whether it is done, so an interrupted restore continues anywhere:
//! copy and backup are named after the [`Source`], and so is an item that the checked copy gets.

mod check;
mod mark;
mod pause;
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
    /// Records, stories, registry, jobs and dead letters.
    Bus,
    /// The archive.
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
    /// Its own state at this time, to the second.
    Time(Millis),
    /// The backup with this ARN.
    Backup(String),
}

impl Source {
    /// Its part in the names of the copy and the backups.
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

/// Why a restore did not go on.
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
    /// The restore of a table. `report` gets a line for each step.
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

    /// The time whose state the bus's table was last restored to, if that is known.
    ///
    /// # Errors
    ///
    /// DynamoDB does not answer.
    pub async fn restored_to(&self) -> Result<Option<Millis>, StoreError> {
        self.origin_time(&self.config.table).await
    }

    /// The copy that has replaced a table, if that restore has not ended.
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

    /// Gives both tables what DynamoDB does not restore: time to live, the stack's tags, point-in-time
    /// recovery and deletion protection.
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

    /// Makes a restored registry fit what lies outside its table: the signing keys and the epochs of
    /// stories at once, and the consumers' queues with the next sweeps.
    ///
    /// # Errors
    ///
    /// The table or the secret cannot be reached.
    pub async fn mend_after_restore(&self, now: Millis) -> Result<(), StoreError> {
        let aws = self.in_background();
        aws.reopen().await?;
        aws.secret_keys().mend(now).await?;
        if aws.replacing_copy(Table::Bus).await?.is_some() {
            aws.note_restore(RestoreRecord::new(now, aws.restored_to().await?))
                .await?;
        }
        aws.reapply_settings().await
    }

    /// Notes in every workspace, and in the audit, that the bus has lost messages.
    async fn note_restore(&self, restore: RestoreRecord) -> Result<(), StoreError> {
        for item in self.range(Range::of(keys::WORKSPACES)).await? {
            let mut workspace = workspaces::read(&item)?;
            workspace.note_restore(restore);
            workspace.version += 1;
            // The traffic is stopped, so no request changes a workspace meanwhile.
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
    /// The table's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name of the copy, and of its backup.
    #[must_use]
    pub fn copy(&self) -> &str {
        &self.copy
    }

    /// Whether the table already comes from this source. It waits while one is created or deleted.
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

    /// Checks that the source exists. It changes nothing.
    ///
    /// # Errors
    ///
    /// It does not, or DynamoDB does not answer.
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

    /// Makes the copy and checks it. It does not change the table.
    ///
    /// # Errors
    ///
    /// The copy is no state that the bus can run on, or a call failed.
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

    /// The time whose state the copy has.
    async fn source_time(&self) -> Result<Option<Millis>, StoreError> {
        let arn = match &self.source {
            Source::Time(at) => return Ok(Some(*at)),
            Source::Backup(arn) => arn,
        };
        match self.tables.table_of_backup(arn).await? {
            Some(table) if table == self.name => self.tables.time_of_backup(arn).await,
            // The backup of an earlier restore's copy is younger than its content, so only a mark has the time.
            Some(copy) if self.table_comes_from(&copy).await? => self.aws.origin_time(&self.name).await,
            // If the backup lacks its mark, the time is too early or unknown, so the bus overestimates its loss.
            _ => self.aws.origin_time(&self.copy).await,
        }
    }

    /// Replaces the table with the [prepared](Self::prepare) copy, after it has backed up both.
    ///
    /// # Errors
    ///
    /// The copy was not checked, or a call failed.
    pub async fn replace(&self) -> Result<(), RestoreError> {
        let (name, copy, report) = (&self.name, &self.copy, self.report);
        if self.aws.origin(copy).await?.as_ref() != Some(copy) {
            return Err(RestoreError::Unusable(format!("{copy} was not checked")));
        }
        // Always a new backup: the operator may have corrected the copy since an earlier run.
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
