//! The outbox: the table `sender_log` in the producer's own database.
//!
//! A producer calls [`enqueue`] with its own connection, inside the transaction of its own business write. An [`Outbox`] is the other
//! side: it makes the table, hands messages to [relays](crate::relay), and is what operators look into.
//!
//! States are drawn in [`State`]: a message is pending until it is delivered, refused or parked; what is parked goes back to pending when an
//! operator resends it, or is refused when one drops it; delivered and refused are final. Every write of a state takes the relays' lock and
//! names the claim it belongs to, so that whoever lost its lease changes nothing.
//!
//! A program in any language can enqueue too, by a plain `INSERT`: the comments in `migrations/` say how.

mod additions;
mod address;
mod arrival;
mod availability;
mod byte_limit;
pub mod cause;
mod conn;
mod enqueue;
mod enqueue_many;
mod entry;
mod error;
pub(crate) mod evidence;
pub mod extension;
mod failover;
mod identity;
pub(crate) mod lock;
mod migrate;
#[cfg(test)]
mod model;
mod operator;
mod place;
#[cfg(test)]
mod plans;
pub(crate) mod resends;
#[cfg(feature = "postgres")]
mod rotation;
mod row_security;
mod saves;
mod state;
mod status;
pub(crate) mod step;
pub(crate) mod story_tables;
#[cfg(feature = "postgres")]
mod tls_failure;
pub(crate) mod trace;
pub(crate) mod write;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use storybus_protocol::restore::NewestRestore;
use storybus_protocol::time::Millis;
use tokio::sync::{Mutex, Notify};

#[cfg(feature = "postgres")]
pub use address::server;
pub use arrival::{ArrivalEvidence, ArrivalStatus};
pub use availability::GatewayOutage;
pub(crate) use availability::{GATEWAY_FAILURES_TO_PROBE, GATEWAY_STATUSES, MESSAGES_OF_CERTAIN_OUTAGE};
pub use conn::Conn;
pub use enqueue::{Enqueued, enqueue};
pub use enqueue_many::EnqueueOptions;
pub(crate) use enqueue_many::enqueue_each;
pub use entry::{
    AWAITING_ORIGINAL, AWAITING_RECEIPT, Confirmed, Count, DATABASE_CHANGED, Entry, Filter, LastAnswer,
    MAY_REPEAT, Stats,
};
pub use error::{EnqueueError, OperatorError, OutboxError, Trouble};
pub use evidence::{EvidenceRecord, PartnerResponse};
pub use identity::OutboxIdentity;
pub(crate) use migrate::require_complete;
pub use migrate::{Database, Migrated, schema, upgrade_schema};
pub(crate) use place::OwnedConnection;
pub use saves::{CopiedSave, SaveCount, SaveResult, SaveState};
pub use state::State;
pub use status::{
    Action, BUS, Cause, DocumentEvidence, MessageStatus, OpenAction, ResendRisk, Situation, UNCLEAR_RECEIPTS,
};
pub use story_tables::PurgeReport;

use crate::message::{Key, Message, Target};
use address::Address;
use place::Place;
use resends::{BusRecord, LostMessage, LostPage};
use story_tables::{StoryPosition, StoryTable};

/// How long a bus remembers a key: what may have arrived longer ago is resent only with an operator's confirmation, and nothing that is final is
/// purged earlier.
pub const MEMORY: Duration = Duration::from_secs(7 * 24 * 3600);

/// No lease ends further ahead than this, and no pause of a relay's either, unless its policy has longer ones. What is due later was written before the
/// database's clock was set back, and counts as due.
pub(crate) const FAR: Duration = Duration::from_secs(3600);

const UNATTENDED_STATEMENT_LIMIT: Duration = Duration::from_secs(60);

/// An outbox, from the relays' and the operators' side. Clones are the same outbox.
///
/// It holds one connection to the database for everything but relaying; a relay holds another. Connections are made when they are needed, and made
/// anew after a failure.
#[derive(Clone)]
pub struct Outbox {
    shared: Arc<Inner>,
    statement_limit: Option<Duration>,
}

struct Inner {
    place: Place,
    /// What its owner should know of the address.
    warnings: Vec<String>,
    desk: Mutex<Option<OwnedConnection>>,
    woken: Notify,
    saves_woken: Notify,
    offset: AtomicI64,
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Outbox").field(&self.shared.place).finish()
    }
}

/// Runs a piece of work on the desk's connection, and keeps that only if it went well.
macro_rules! at_desk {
    ($self:expr, $conn:ident => $work:expr) => {{
        let mut desk = $self.shared.desk.lock().await;
        let mut own = $self.connection(&mut desk).await?;
        let $conn = $self.limited(&mut own);
        let result = $work.await;
        if result.is_ok() {
            *desk = Some(own);
        }
        result
    }};
}

/// The changes of one row that an operator's actions end in. They obey the row's [`MessageStatus`], but know no
/// EDI acknowledgments. So programs call `OutboxAdmin` of the crate `storybus-outbox-admin`, which applies those first.
#[derive(Debug, Clone, Copy)]
pub struct RowChanges<'a>(pub &'a Outbox);

impl RowChanges<'_> {
    /// Makes a parked message pending again, with all its rounds. A pending one becomes due, and goes on in its round.
    pub async fn resend(
        self,
        target: &Target,
        key: &Key,
        confirmed: Option<Confirmed>,
    ) -> Result<(), OperatorError> {
        at_desk!(self.0, conn => operator::resend(conn, target, key, confirmed, self.0.offset()))?;
        self.0.wake();
        Ok(())
    }

    /// Marks a parked or pending message as delivered.
    pub async fn confirm(self, target: &Target, key: &Key, note: Option<&str>) -> Result<(), OperatorError> {
        at_desk!(self.0, conn => operator::confirm(conn, target, key, note, self.0.offset()))?;
        self.0.wake();
        Ok(())
    }

    /// Marks a parked or pending message as refused.
    pub async fn drop(self, target: &Target, key: &Key) -> Result<(), OperatorError> {
        at_desk!(self.0, conn => operator::drop(conn, target, key, self.0.offset()))?;
        self.0.wake();
        Ok(())
    }
}

/// The table `storybus_saves`, into which a program inserts a story's state.
impl Outbox {
    /// Whether the outbox has the tables for saves, and this role can write them.
    pub async fn has_save_tables(&self) -> Result<bool, OutboxError> {
        Ok(at_desk!(self, conn => additions::has_save_tables(&mut { conn }))?)
    }

    /// Adds saves from another database, in their order, unless their keys are known. Returns the key of the
    /// outbox's newest save.
    pub async fn copy_saves(&self, saves: &[CopiedSave]) -> Result<Option<String>, OutboxError> {
        let newest = at_desk!(self, conn => saves::copy(conn, saves))?;
        self.wake_saves();
        Ok(newest)
    }

    /// The saves with these keys that the outbox has.
    pub async fn save_results(&self, keys: &[&str]) -> Result<Vec<SaveResult>, OutboxError> {
        at_desk!(self, conn => saves::results(conn, keys))
    }

    /// Deletes what the relay knows of a story, so that its next save is a first one. False for an unknown story.
    pub async fn forget_story(&self, target: &Target, story_id: &str) -> Result<bool, OutboxError> {
        at_desk!(self, conn => saves::forget(conn, target, story_id))
    }

    /// Deletes some of the saves that have been finished for [`MEMORY`]. Returns whether more may wait.
    pub async fn purge_saves(&self) -> Result<bool, OutboxError> {
        at_desk!(self, conn => saves::purge(conn, self.offset()))
    }

    /// Ends the wait of [`saves_woken`](Self::saves_woken).
    pub fn wake_saves(&self) {
        self.shared.saves_woken.notify_one();
    }

    /// Returns when this process has copied saves, or has called [`wake_saves`](Self::wake_saves).
    pub async fn saves_woken(&self) {
        self.shared.saves_woken.notified().await;
    }

    pub(crate) async fn has_unfinished_saves(&self, target: &Target) -> Result<bool, OutboxError> {
        at_desk!(self, conn => saves::has_unfinished(conn, target))
    }

    /// See [`failover::generation_sql`].
    pub(crate) async fn generation_sql(&self) -> Result<String, OutboxError> {
        Ok(at_desk!(self, conn => failover::generation_sql(&mut { conn }, self.file()))?)
    }
}

impl Outbox {
    /// An outbox at `postgres://USER@HOST/DATABASE`, at `sqlite:PATH`, or at a bare path, which is one on SQLite. Nothing is opened yet.
    pub fn open(address: &str) -> Result<Self, OutboxError> {
        let Address { place, warnings } = Address::parse(address)?;
        let shared = Arc::new(Inner {
            place,
            warnings,
            desk: Mutex::new(None),
            woken: Notify::new(),
            saves_woken: Notify::new(),
            offset: AtomicI64::new(0),
        });
        Ok(Self {
            shared,
            statement_limit: None,
        })
    }

    /// The same outbox for a process that runs unattended. Through it and its clones, a call fails when
    /// PostgreSQL has not answered one of its statements within a minute, and the next call connects again.
    /// A call with many statements may take longer. A [`Relay`](crate::Relay) does this by itself.
    #[must_use]
    pub fn unattended(self) -> Self {
        Self {
            statement_limit: Some(UNATTENDED_STATEMENT_LIMIT),
            ..self
        }
    }

    /// Where it lies, for people: without the password.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{:?}", self.shared.place)
    }

    /// What is wrong with its address without keeping it from working: settings that have no effect, a server on another machine whose certificate is not
    /// verified. Sentences for people, without the password.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.shared.warnings
    }

    /// The file of an outbox on SQLite.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        match &self.shared.place {
            #[cfg(feature = "sqlite")]
            Place::Sqlite(options) => Some(options.get_filename()),
            #[cfg(feature = "postgres")]
            Place::Postgres { .. } => None,
        }
    }

    /// Makes the table, or brings it up to date. Does nothing where it is; several programs may call it at the same moment. On SQLite it makes the file too, and
    /// sets it to write-ahead logging when it makes the table.
    pub async fn migrate(&self) -> Result<Migrated, OutboxError> {
        let migrated = at_desk!(self, conn => migrate::migrate(conn))?;
        if migrated != Migrated::UpToDate {
            self.notice_failover().await?;
        }
        Ok(migrated)
    }

    /// The names of the tables, triggers and columns that [`migrate`](Self::migrate) would add. It leaves them out
    /// if this role may not create them. A program can enqueue without them.
    pub async fn missing_parts(&self) -> Result<Vec<String>, OutboxError> {
        Ok(at_desk!(self, conn => additions::missing(&mut { conn }))?)
    }

    /// A sentence for people if PostgreSQL's row-level security may hide messages from this role. No call
    /// fails because of that: the outbox only looks empty.
    pub async fn row_security_warning(&self) -> Result<Option<String>, OutboxError> {
        Ok(at_desk!(self, conn => row_security::warning(conn))?)
    }

    /// If the outbox is on another server or in another file than before, does what
    /// [`mark_restored`](Self::mark_restored) does to the messages from before. Relays do that by themselves.
    pub async fn notice_failover(&self) -> Result<u64, OutboxError> {
        at_desk!(self, conn => failover::check_once(conn, self.file(), false))
    }

    /// Notes that the database may have lost attempts: every pending or parked message may have arrived.
    /// Returns how many were not in doubt before.
    pub async fn mark_restored(&self) -> Result<u64, OutboxError> {
        at_desk!(self, conn => migrate::require_complete(&mut { conn }))?;
        at_desk!(self, conn => identity::note_restore(conn))?;
        at_desk!(self, conn => failover::check_once(conn, self.file(), true))
    }

    /// Which outbox this is. It [notices a failover](Self::notice_failover) first.
    pub async fn identity(&self) -> Result<OutboxIdentity, OutboxError> {
        at_desk!(self, conn => migrate::require_complete(&mut { conn }))?;
        self.notice_failover().await?;
        at_desk!(self, conn => identity::read(conn))
    }

    /// The partner's answers to the message with this number, and what operators did, oldest first. Of the
    /// answers it has the first and the latest nine. Those of a bus are not kept.
    pub async fn evidence(&self, id: i64) -> Result<Vec<EvidenceRecord>, OutboxError> {
        match at_desk!(self, conn => evidence::list(conn, id)).map_err(OutboxError::from) {
            Err(OutboxError::Absent | OutboxError::Forbidden(_)) => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Looks whether a relay can work here: the table is there, and this program may read and write it. Changes nothing.
    pub async fn probe(&self) -> Result<(), OutboxError> {
        at_desk!(self, conn => operator::probe(conn))
    }

    /// Enqueues in a transaction of its own, for callers that have no business write to go with it. Wakes the relays of this process.
    pub async fn enqueue(&self, message: &Message) -> Result<Enqueued, EnqueueError> {
        let enqueued = at_desk!(self, conn => enqueue::alone(conn, message))?;
        self.wake();
        Ok(enqueued)
    }

    /// Enqueues all of them in one transaction, in their order, or none. An error comes with the place of the message that it is about.
    pub async fn enqueue_together(
        &self,
        messages: &[Message],
    ) -> Result<Vec<Enqueued>, (usize, EnqueueError)> {
        self.enqueue_with(messages, &[]).await
    }

    /// [`enqueue_together`](Self::enqueue_together) with options for each message, in the same order.
    pub async fn enqueue_with(
        &self,
        messages: &[Message],
        options: &[EnqueueOptions],
    ) -> Result<Vec<Enqueued>, (usize, EnqueueError)> {
        let mut desk = self.shared.desk.lock().await;
        let mut own = self
            .connection(&mut desk)
            .await
            .map_err(|error| (0, error.into()))?;
        // A connection on which this fails is dropped, and with it what it has written.
        let enqueued = enqueue_many::together(self.limited(&mut own), messages, options).await?;
        *desk = Some(own);
        drop(desk);
        self.wake();
        Ok(enqueued)
    }

    /// Lets the relays of this process look at once, instead of at their next poll: call it after a commit.
    pub fn wake(&self) {
        self.shared.woken.notify_one();
    }

    /// At most `limit` (1–1,000) messages, oldest first unless the filter says otherwise. The last one's number continues the list.
    pub async fn list(&self, filter: &Filter, limit: usize) -> Result<Vec<Entry>, OutboxError> {
        at_desk!(self, conn => operator::list(conn, filter, limit, self.offset()))
    }

    /// The next messages that were delivered to a bus at or after `since`. `after` is 0, or the number of the last
    /// message of the previous page.
    pub(crate) async fn delivered_since(
        &self,
        target: &str,
        since: Millis,
        after: i64,
    ) -> Result<Vec<LostMessage>, OutboxError> {
        at_desk!(self, conn => resends::delivered_since(conn, target, since, after, self.offset()))
    }

    pub(crate) async fn bus_record(&self, target: &str) -> Result<BusRecord, OutboxError> {
        Ok(at_desk!(self, conn => resends::record(&mut { conn }, target))?)
    }

    pub(crate) async fn next_lost_page(
        &self,
        target: &str,
        newest: &NewestRestore,
    ) -> Result<LostPage, OutboxError> {
        Ok(at_desk!(self, conn => resends::next_page(conn, target, newest, self.offset()))?)
    }

    pub(crate) async fn note_resent(
        &self,
        target: &str,
        page: &LostPage,
        not_resent: u64,
    ) -> Result<(), OutboxError> {
        Ok(at_desk!(self, conn => resends::note_sent(conn, target, page, not_resent, self.offset()))?)
    }

    /// One message.
    pub async fn show(&self, target: &Target, key: &Key) -> Result<Entry, OperatorError> {
        at_desk!(self, conn => operator::show(conn, target, key, self.offset()))
    }

    /// The messages with these keys that the outbox has, by their keys. A row that cannot be read has its own error.
    pub async fn show_all(
        &self,
        target: &Target,
        keys: &[&Key],
    ) -> Result<BTreeMap<String, Result<Entry, OutboxError>>, OutboxError> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        at_desk!(self, conn => operator::show_all(conn, target, keys, self.offset()))
    }

    /// One message's exact bytes.
    pub async fn payload(&self, target: &Target, key: &Key) -> Result<Vec<u8>, OperatorError> {
        at_desk!(self, conn => operator::payload(conn, target, key))
    }

    /// Refuses a pending message that cannot have arrived. Returns whether it was still such a message.
    #[cfg(feature = "relay")]
    pub(crate) async fn refuse_unsent(
        &self,
        target: &Target,
        key: &Key,
        rule: &str,
        detail: &str,
    ) -> Result<bool, OperatorError> {
        at_desk!(self, conn => operator::refuse_unsent(conn, (target, key), rule, detail, self.offset()))
    }

    /// How the outbox stands. It counts every row, so ask every few seconds rather than for every message.
    pub async fn stats(&self) -> Result<Stats, OutboxError> {
        at_desk!(self, conn => operator::stats(conn, self.offset()))
    }

    /// Whether any relay has delivered a message to the target within this time.
    pub(crate) async fn has_delivered(&self, target: &str, within: Duration) -> Result<bool, OutboxError> {
        at_desk!(self, conn => availability::has_delivered(conn, target, within, self.offset()))
    }

    /// The targets whose latest attempts have failed at a gateway. Relays probe such a target, and its messages wait.
    pub async fn gateway_outages(&self) -> Result<Vec<GatewayOutage>, OutboxError> {
        at_desk!(self, conn => availability::gateway_outages(conn, self.offset()))
    }

    /// Deletes what has been delivered or refused for longer than `older`, and at least for [`MEMORY`]: until then a key that comes again is recognised.
    /// It goes in short transactions. How many were deleted.
    pub async fn purge(&self, older: Duration) -> Result<u64, OutboxError> {
        let purged = self.purge_with_warnings(older).await?;
        for warning in &purged.warnings {
            tracing::warn!("{warning}");
        }
        Ok(purged.messages)
    }

    /// Like [`purge`](Self::purge), but it returns its warnings instead of logging them.
    ///
    /// Both also delete the old snapshots of [saved stories](crate::stories). They keep all refused messages if they may not write
    /// the refusals into the stories' table.
    pub async fn purge_with_warnings(&self, older: Duration) -> Result<PurgeReport, OutboxError> {
        let older = older.max(MEMORY);
        let mut purged = PurgeReport::default();
        let mut states: &[State] = &[State::Delivered, State::Refused];
        for table in at_desk!(self, conn => story_tables::find(conn))? {
            let name = &table.name;
            match at_desk!(self, conn => table.keep_refusals(conn)) {
                Ok(true) => {}
                Ok(false) | Err(OutboxError::Forbidden(_)) => {
                    states = &[State::Delivered];
                    purged.warnings.push(format!(
                        "refused messages are kept, since this role may not change all rows of {name}: grant it USAGE on \
                         the schema, and SELECT, UPDATE and DELETE on the table"
                    ));
                    continue;
                }
                Err(error) => return Err(error),
            }
            match self.delete_old_snapshots(&table).await {
                Err(OutboxError::Forbidden(_)) => purged.warnings.push(format!(
                    "old snapshots are kept, since this role may not delete from {name}: grant it DELETE"
                )),
                result => result?,
            }
        }
        for &state in states {
            loop {
                let now = at_desk!(self, conn => operator::purge(conn, state, older, self.offset()))?;
                purged.messages += now;
                if now == 0 {
                    break;
                }
            }
        }
        at_desk!(self, conn => resends::purge_epochs(conn))?;
        Ok(purged)
    }

    async fn delete_old_snapshots(&self, table: &StoryTable) -> Result<(), OutboxError> {
        let mut after = StoryPosition::default();
        while let Some(last) = at_desk!(self, conn => table.delete_old_snapshots(conn, &after))? {
            after = last;
        }
        Ok(())
    }

    /// Ends the connection in good order.
    pub async fn close(&self) {
        if let Some(own) = self.shared.desk.lock().await.take() {
            own.close().await;
        }
    }

    /// Moves the outbox's time forward, for tests: what it reads from the database's clock is so much later.
    #[doc(hidden)]
    pub fn advance(&self, by: Duration) {
        let by = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.shared.offset.fetch_add(by, Ordering::SeqCst);
        self.wake();
    }

    /// How far a test has moved the outbox's time.
    pub(crate) fn clock_offset(&self) -> Duration {
        Duration::from_millis(self.offset().unsigned_abs())
    }

    pub(crate) fn offset(&self) -> i64 {
        self.shared.offset.load(Ordering::SeqCst)
    }

    /// Comes back when somebody has woken the relays.
    pub(crate) async fn woken(&self) {
        self.shared.woken.notified().await;
    }

    /// A connection for a relay.
    pub(crate) async fn connect(&self) -> Result<OwnedConnection, OutboxError> {
        let mut own = self.shared.place.connect().await?;
        migrate::suits(&mut self.limited(&mut own)).await?;
        migrate::knows(&mut self.limited(&mut own)).await?;
        Ok(own)
    }

    /// The connection for everything but relaying.
    async fn connection(&self, desk: &mut Option<OwnedConnection>) -> Result<OwnedConnection, OutboxError> {
        if let Some(mut own) = desk.take()
            && own.is_alive().await
        {
            return Ok(own);
        }
        let mut own = self.shared.place.connect().await?;
        migrate::knows(&mut self.limited(&mut own)).await?;
        Ok(own)
    }

    fn limited<'c>(&self, own: &'c mut OwnedConnection) -> Conn<'c> {
        own.conn().with_time_limit(self.statement_limit)
    }
}
