//! The item `#restored`, which names the checked copy that a table is, or comes from.
//!
//! A backup may lack the writes of its last minute, and so the copy's mark. The new table therefore gets
//! the mark when it is ready. Until then the copy has a note, in case the command is interrupted.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_CreateBackup.html>

use aws_sdk_dynamodb::types::TableStatus;
use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_core::ports::StoreError;

use super::tables::Tables;
use crate::Aws;
use crate::dynamodb::item::{Attributes as _, n, s};
use crate::dynamodb::keys;
use crate::dynamodb::writes::Action;

/// The attribute of that note. It has the copy's name, because a later copy can inherit it from a backup.
const REPLACING_COPY: &str = "replacing_copy";
/// The attribute that orders the replacements of a table: the time of the copy's backup, by DynamoDB's clock.
const REPLACED_AT: &str = "replaced_at";

const CANNOT_LIST: &str = "warning: without the permission dynamodb:ListTables, this command may miss that a table was \
    already replaced. If the restore had deleted a table, run it again to its end, so that the producers resend";

impl Aws {
    /// The checked copy that a table is, or comes from.
    pub(super) async fn origin(&self, table: &str) -> Result<Option<String>, StoreError> {
        let mark = self.item_of(table, keys::restored()).await?;
        Ok(mark.and_then(|mark| mark.text("from").map(str::to_owned)))
    }

    /// The time whose state a table was last restored to, if that is known.
    pub(super) async fn origin_time(&self, table: &str) -> Result<Option<Millis>, StoreError> {
        let mark = self.item_of(table, keys::restored()).await?;
        Ok(mark.and_then(|mark| ceil_millis(mark.text("state_of")?).map(Millis)))
    }

    /// Notes that the old table is gone, so that the next table of its name comes from this copy.
    pub(super) async fn note_replacement(&self, copy: &str, at: Millis) -> Result<(), StoreError> {
        let expression = format!("SET {REPLACING_COPY} = :copy, {REPLACED_AT} = :at");
        let note = Action::update(keys::restored(), expression)
            .value(":copy", s(copy))
            .value(":at", n(at.0));
        self.write_one(copy, note).await.map(drop)
    }

    /// If the copy has that note, gives its mark to the new table, and removes the note.
    pub(super) async fn pass_mark_on(
        &self,
        copy: &str,
        table: &str,
        report: &dyn Fn(&str),
    ) -> Result<(), StoreError> {
        let mut mark = self.item_of(copy, keys::restored()).await?.unwrap_or_default();
        if mark.remove(REPLACING_COPY) != Some(s(copy)) {
            return Ok(());
        }
        if Tables::new(self).settled(table, report).await?.is_some() {
            // The note of an abandoned restore can outlive the table that it was meant for.
            let present = self.item_of(table, keys::restored()).await?.unwrap_or_default();
            if present.number::<i64>(REPLACED_AT) <= mark.number(REPLACED_AT) {
                self.write_one(table, Action::put(mark.clone())).await?;
            }
        }
        self.write_one(copy, Action::put(mark)).await.map(drop)
    }

    /// Marks the tables that an interrupted restore has replaced. It waits until they are ready.
    /// A caller that may not list tables looks only at `known_copies`.
    ///
    /// # Errors
    ///
    /// A call failed.
    pub async fn mark_replaced_tables(
        &self,
        known_copies: &[&str],
        report: &dyn Fn(&str),
    ) -> Result<(), StoreError> {
        let aws = self.in_background();
        let tables = Tables::new(&aws);
        let names = tables.names().await?.unwrap_or_else(|| {
            if known_copies.is_empty() {
                report(CANNOT_LIST);
            }
            known_copies.iter().map(ToString::to_string).collect()
        });
        for table in [&self.config.table, &self.config.archive_table] {
            let prefix = format!("{table}-restored-");
            for copy in names.iter().filter(|name| name.starts_with(&prefix)) {
                let status = tables.describe(copy).await?.and_then(|it| it.table_status);
                if matches!(status, Some(TableStatus::Active | TableStatus::Updating)) {
                    aws.pass_mark_on(copy, table, report).await?;
                }
            }
        }
        Ok(())
    }
}
