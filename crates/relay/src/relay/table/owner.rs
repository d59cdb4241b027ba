//! Only one outbox may take the table's rows, and only one of its relays at a time.
//!
//! A relay holds two named locks of the server: one for its outbox, and one for the table. The row in
//! `storybus_outgoing_owner` outlasts them, and says which outbox has the unfinished rows.

use std::time::Duration;

use storybus_sender::outbox::{OutboxIdentity, State};
use storybus_sender::ports::Clock as _;

use super::pace::Lock;
use super::report::TableState;
use super::server::{
    BY_ID, BY_STATE, HexLiteral, IS_READ_ONLY, SESSION_TIMEOUT, TableConnection, column, list,
};
use super::{BATCH, TableError, TableReader};

const LOOK: Duration = Duration::from_secs(1);
/// The server frees the lock of a relay whose machine has gone.
const LONGEST_WAIT: Duration = SESSION_TIMEOUT.saturating_add(Duration::from_secs(5));
/// How often another outbox must have seen the table free. Its owner's relay connects again after a second.
const FREE_LOOKS: u32 = 4;

/// The name of a lock for this database. A server's locks are shared by all its databases.
fn lock_name(outbox: &str) -> String {
    let outbox = HexLiteral(outbox.as_bytes());
    format!("CONCAT('storybus:', LEFT(SHA2(CONCAT(HEX(DATABASE()), '/', HEX({outbox})), 256), 48))")
}

impl TableReader {
    /// Waits until this relay alone may take rows. Returns false if it ends before that.
    pub(super) async fn acquire(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        require_innodb(server).await?;
        let own_id = self.context.outbox.identity().await?.id;
        let (own_lock, table_lock) = (lock_name(&own_id), lock_name(""));
        let (mut waiting_since, mut free_looks) = (None, 0);
        while !self.is_ending() {
            let is_own = owner(server).await?.map(|owner| owner.id == own_id);
            if server.holds(IS_READ_ONLY).await? {
                self.allow_sending_if(is_own == Some(true));
                return Err(TableError::read_only());
            }
            if waiting_since.is_some() || server.holds(&format!("GET_LOCK({own_lock}, 0)")).await? {
                let is_free = server.holds(&format!("IS_FREE_LOCK({table_lock})")).await?;
                free_looks = if is_free { free_looks + 1 } else { 0 };
                let may_lock = is_own != Some(false) || free_looks >= FREE_LOOKS;
                if may_lock && server.holds(&format!("GET_LOCK({table_lock}, 0)")).await? {
                    return Ok(true);
                }
                let now = self.clock.elapsed();
                if !is_free && now >= *waiting_since.get_or_insert(now) + LONGEST_WAIT {
                    return Err(TableError::Unsafe(
                        "a relay with another outbox takes this table's rows, and two outboxes could send a message \
                         twice: stop that relay first, or give both the same --outbox"
                            .to_owned(),
                    ));
                }
                if !is_free && waiting_since == Some(now) {
                    tracing::warn!(
                        "a relay with another outbox has the table; waiting to see whether it has gone"
                    );
                }
                waiting_since.get_or_insert(now);
                self.report.state(TableState::Waiting);
            } else {
                self.allow_sending_if(is_own == Some(true));
                self.report.state(TableState::Standby);
            }
            self.pause(LOOK).await;
        }
        Ok(false)
    }

    /// Notes that this outbox has the table's rows from now on.
    pub(super) async fn become_owner(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        let outbox = &self.context.outbox;
        let (own, former) = (outbox.identity().await?, owner(server).await?);
        if former.as_ref() == Some(&own) {
            return Ok(());
        }
        if former.is_some_and(|former| former.id != own.id) {
            let counts = outbox.stats().await?.counts.into_iter();
            let unfinished = counts.filter(|it| matches!(it.state, State::Pending | State::Parked));
            if let unfinished @ 1.. = unfinished.map(|it| it.count).sum::<u64>() {
                return Err(TableError::Unsafe(format!(
                    "another outbox has had this table last, and may have sent the {unfinished} unfinished messages of \
                     the outbox {}. Use that other outbox, or settle these messages with `storybus outbox confirm` or \
                     `drop`. If none of them is from this table, run: DELETE FROM storybus_outgoing_owner",
                    outbox.address()
                )));
            }
            tracing::warn!("another outbox has had this table: its unfinished rows may have arrived");
        }
        self.put_taking_in_doubt(server).await?;
        let (id, generation) = (
            HexLiteral(own.id.as_bytes()),
            HexLiteral(own.generation.as_bytes()),
        );
        let change = format!(
            "REPLACE INTO storybus_outgoing_owner (id, outbox, generation) VALUES (1, {id}, {generation})"
        );
        server.query(change).await.map(drop)
    }

    /// A row in `taking` may have reached the former outbox, and may have been sent from there.
    async fn put_taking_in_doubt(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        let select = format!("SELECT id FROM {BY_STATE} WHERE state = 'taking' ORDER BY id LIMIT {BATCH}");
        loop {
            let ids = server.numbers(select.clone()).await?;
            if ids.is_empty() {
                return Ok(());
            }
            let sizes = self
                .lookahead
                .measure(server, &mut self.limit, ids.iter().copied(), Lock::None)
                .await?;
            let ids = list(&ids[..sizes.len()]);
            let update =
                format!("UPDATE {BY_ID} SET state = 'pending' WHERE id IN ({ids}) AND state = 'taking'");
            server.query(update).await?;
        }
    }
}

async fn owner(server: &mut TableConnection) -> Result<Option<OutboxIdentity>, TableError> {
    let select = "SELECT outbox, generation FROM storybus_outgoing_owner WHERE id = 1";
    let Some(row) = server.query(select.to_owned()).await?.pop() else {
        return Ok(None);
    };
    Ok(Some(OutboxIdentity {
        id: column(&row, 0)?,
        generation: column(&row, 1)?,
    }))
}

async fn require_innodb(server: &mut TableConnection) -> Result<(), TableError> {
    let select = "SELECT table_name, engine FROM information_schema.tables WHERE table_schema = DATABASE()
        AND table_name IN ('storybus_outgoing', 'storybus_outgoing_owner', 'storybus_saves') AND engine <> 'InnoDB'";
    let Some(row) = server.query(select.to_owned()).await?.pop() else {
        return Ok(());
    };
    let (table, engine): (String, String) = (column(&row, 0)?, column(&row, 1)?);
    Err(TableError::Unsafe(format!(
        "{table} has the engine {engine}, which keeps rows that were rolled back: check its rows, and run \
         ALTER TABLE {table} ENGINE=InnoDB"
    )))
}
