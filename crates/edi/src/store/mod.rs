//! The EDI tables in the outbox's database. They are optional: an outbox works without them.

/// A statement for both databases, built once.
macro_rules! sql {
    ($text:expr) => {{
        use storybus_sender::outbox::extension::Sql;
        static SQL: std::sync::LazyLock<Sql> = std::sync::LazyLock::new(|| Sql::new($text));
        &*SQL
    }};
}
pub(crate) use sql;

pub(crate) mod documents;
pub(crate) mod doubts;
mod files;
pub(crate) mod footprint;
pub(crate) mod history;
pub(crate) mod intake;
mod lost_attempts;
pub(crate) mod numbers;
pub(crate) mod originals;
pub(crate) mod own_tables;
pub(crate) mod recipients;
pub(crate) mod references;
pub(crate) mod rejections;
pub(crate) mod release;
pub(crate) mod requests;
pub(crate) mod search;
pub(crate) mod targets;
pub(crate) mod unmatched;
pub(crate) mod writer;

use std::sync::Arc;

use storybus_sender::Outbox;
use storybus_sender::outbox::extension::Session;

use crate::error::Error;
use lost_attempts::LostAttempts;
use own_tables::open_own_tables;
use writer::Writer;

/// The SQL that creates the sender's EDI tables, on SQLite and on PostgreSQL.
pub const SCHEMA: &str = concat!(
    include_str!("../../migrations/0001_sender.sql"),
    include_str!("../../migrations/0002_sender.sql"),
    include_str!("../../migrations/0003_sender.sql"),
);

/// Stored requests, receipts, references and control numbers. Clones share one connection.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) outbox: Outbox,
    pub(crate) writer: Writer,
    pub(crate) lost_attempts: Arc<LostAttempts>,
}

impl Store {
    /// The tables next to this outbox. It needs a Tokio runtime, and connects when it is first used.
    #[must_use]
    pub fn new(outbox: Outbox) -> Self {
        let writer = Writer::start(outbox.clone());
        Self {
            lost_attempts: Arc::new(LostAttempts::new(outbox.clone(), writer.clone())),
            writer,
            outbox,
        }
    }

    /// Creates the tables or brings them up to date, and says whether it did. The outbox's table must exist.
    pub async fn migrate(&self) -> Result<bool, Error> {
        let has_tables = match self.probe().await {
            Err(Error::NoTables) => false,
            probed => probed.map(|()| true)?,
        };
        if has_tables && self.has_latest_index().await? {
            return Ok(false);
        }
        let mut session = Session::open(&self.outbox).await?;
        let created = session.create_tables(SCHEMA).await;
        session.close().await;
        match created.map_err(Error::from) {
            // Only the tables' owner may add an index, and they work without it.
            Err(Error::NoTables) if has_tables => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Whether the tables have the index that only their owner can add. They work without it.
    pub async fn has_latest_index(&self) -> Result<bool, Error> {
        let select = match self.outbox.file() {
            Some(_) => sql!("SELECT 1 FROM sqlite_master WHERE name = 'edi_references_recipient'"),
            None => sql!("SELECT 1 WHERE to_regclass('edi_references_recipient') IS NOT NULL"),
        };
        let mut session = Session::open(&self.outbox).await?;
        let found = session.conn().row(select, &[]).await;
        let is_foreign = session.is_of_another_outbox("edi_references_recipient").await;
        session.close().await;
        Ok(found?.is_some() && !is_foreign?)
    }

    /// Checks that the tables of a relay exist, can be read, and belong to this outbox.
    pub async fn probe(&self) -> Result<(), Error> {
        let mut session = open_own_tables(&self.outbox).await?;
        let nothing = sql!("SELECT 1 FROM edi_requests, edi_evidence, edi_references WHERE 1 = 0");
        let probed = session.conn().rows(nothing, &[]).await.map(drop);
        session.close().await;
        Ok(probed?)
    }
}
