//! The tables `sender_buses` and `sender_story_epochs`: what a relay needs after a restore of the bus.
//!
//! A resend leaves delivered messages as they are. It reads them in their order, a page at a time, and
//! notes how far it is. Any relay can continue it, and a page that is sent twice does no harm.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use serde::Serialize;
use storybus_client::resend::{KnownRestore, PublishReceipt};
use storybus_protocol::batch::MAX_LINES;
use storybus_protocol::restore::{NewestRestore, RESEND_MARGIN, RESEND_REACH};
use storybus_protocol::time::Millis;
use storybus_protocol::trace_context::TraceContext;

use super::additions::unusable;
use super::conn::{Arg, Conn, Row, Sql};
use super::entry::RULE_CONFIRMED;
use super::error::OutboxError;
use super::lock::{self, Lock};
use super::migrate::require_complete;
use super::trace;
use super::write::rows;
use crate::message::PayloadHash;

/// How many epochs a purge looks at in one statement.
const PURGED_AT_ONCE: i64 = 5_000;

/// An outbox without a row may have deliveries of an earlier release, which count as this workspace's.
static ADOPT_WORKSPACE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "INSERT INTO sender_buses (target, workspace, workspace_since) VALUES ($1, $2, 0)
         ON CONFLICT (target) DO UPDATE SET workspace = $2, workspace_since = $3, known_restore = 0, resend_restore = 0,
            resend_at = 0, not_resent = 0
         WHERE sender_buses.workspace <> $2",
    )
});

static KEEP_EPOCHS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "INSERT INTO sender_story_epochs (target, key, story_epoch)
         SELECT l.target, l.key, CAST(value ->> 'epoch' AS BIGINT)
         FROM {rows} CROSS JOIN sender_log AS l WHERE l.id = CAST(value ->> 'id' AS BIGINT)
         ON CONFLICT (target, key) DO UPDATE SET story_epoch = excluded.story_epoch",
    )
});

/// A resend that is not over before the new backup's time may be lost too, so the new one begins where that one did.
static BEGIN: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "UPDATE sender_buses SET resend_restore = $2, resend_after_id = 0, not_resent = 0, resend_at = $4,
            resend_since = CASE WHEN resend_at >= $3 AND resend_since < $3 THEN resend_since ELSE $3 END
         WHERE target = $1 AND resend_restore <> $2",
    )
});

/// The bus may have accepted such a message before the restore, while its relay has yet to write that
/// down. The resend would pass it by, so it must be sent again as a pending one. That holds for the later
/// messages of a run too, which are not first in their group.
static END_CLAIMS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "UPDATE sender_log SET fence = fence + 1, lease_owner = NULL, lease_until = NULL, due_at = $2
         WHERE target = $1 AND state = 'pending' AND lease_owner IS NOT NULL",
    )
});

/// The next deliveries to the bus `$1` since the time `$2`, after the id `$3`, for which `condition` holds. The sixth
/// column says whether one is within the reach of a resend, which `$4` adds to the database's time.
async fn deliveries(
    conn: &mut Conn<'_>,
    condition: &str,
    args: &[Arg<'_>],
) -> Result<Vec<LostMessage>, sqlx::Error> {
    let trace = trace::selected(trace::can_read(conn).await?);
    let select = Sql::new(&format!(
        "SELECT l.id, l.key, l.payload, l.payload_hash, e.story_epoch,
            CAST(CASE WHEN COALESCE(l.unsure_since, l.finished_at) > {{now}} + $4 THEN 1 ELSE 0 END AS BIGINT), {trace}
         FROM sender_log AS l LEFT JOIN sender_story_epochs AS e ON e.target = l.target AND e.key = l.key
         WHERE l.id IN (SELECT c.id FROM sender_log AS c
            WHERE c.state = 'delivered' AND c.id > $3 AND c.target || '' = $1 AND c.finished_at >= $2 {condition}
            ORDER BY c.id LIMIT {MAX_LINES})
         ORDER BY l.id"
    ));
    let rows = conn.rows(&select.bound(), args).await?;
    rows.iter().map(LostMessage::read).collect()
}

/// The condition for what a relay resends by itself.
static LOST: LazyLock<String> = LazyLock::new(|| {
    format!(
        "AND COALESCE(c.unsure_since, c.finished_at) > {{now}} + $4 AND COALESCE(c.last_rule, '') <> '{RULE_CONFIRMED}'"
    )
});

/// The deliveries of the lost period that [`LOST`] leaves out. Those beyond the reach of a resend are not among them,
/// because the bus knows when its backup is that old.
static LEFT_OUT: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT count(*) FROM sender_buses AS b CROSS JOIN sender_log AS c
         WHERE b.target = $1 AND c.state = 'delivered' AND c.target || '' = $1
           AND c.finished_at >= b.resend_since AND c.finished_at > {{now}} + $2
           AND (c.finished_at < b.workspace_since OR c.unsure_since <= {{now}} + $2 OR c.last_rule = '{RULE_CONFIRMED}')"
    ))
});

/// The outbox's record of a bus and its restores.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BusRecord {
    pub(crate) known: KnownRestore,
    /// How many messages its latest resend could not send.
    pub(crate) not_resent: u64,
    resend_restore: u64,
    resend_since: i64,
    resend_after_id: i64,
}

/// A delivered message that the bus may have lost.
pub(crate) struct LostMessage {
    pub(crate) id: i64,
    pub(crate) key: String,
    /// Its bytes, or why it must not be resent.
    pub(crate) envelope: Result<Vec<u8>, &'static str>,
    pub(crate) story_epoch: Option<u64>,
    pub(crate) trace: Option<TraceContext>,
}

impl LostMessage {
    /// Reads a row of [`deliveries`].
    fn read(row: &Row) -> Result<Self, sqlx::Error> {
        let (payload, hash) = (row.bytes(2)?, row.bytes_or_null(3)?);
        let envelope = if row.int(5)? == 0 {
            Err("it may have arrived more than 7 days ago, so the bus would not know it")
        } else if hash.is_some_and(|hash| hash != PayloadHash::of(&payload).0) {
            Err("the stored payload does not have its SHA-256; check the database's disk")
        } else {
            Ok(payload)
        };
        Ok(Self {
            id: row.int(0)?,
            key: row.text(1)?,
            envelope,
            story_epoch: row.int_or_null(4)?.map(i64::unsigned_abs),
            trace: trace::read(row, 6)?,
        })
    }
}

/// The next messages of a resend. Without any, the resend is complete.
pub(crate) struct LostPage {
    pub(crate) record: BusRecord,
    pub(crate) messages: Vec<LostMessage>,
    /// On the page that completes a resend: how many deliveries of the lost period it has left out.
    pub(crate) left_out: u64,
}

/// The bus's receipt for a message that a step settles.
#[derive(Debug, Clone)]
pub(crate) struct StoredReceipt {
    pub(crate) target: String,
    pub(crate) receipt: PublishReceipt,
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}

/// The known restore of each target that has one.
pub(crate) async fn known_restores(
    conn: &mut Conn<'_>,
) -> Result<BTreeMap<String, KnownRestore>, sqlx::Error> {
    let select = Sql::new("SELECT target, workspace, known_restore FROM sender_buses");
    let mut known = BTreeMap::new();
    for row in conn.rows(&select, &[]).await? {
        known.insert(
            row.text(0)?,
            KnownRestore::new(row.text(1)?, row.int(2)?.unsigned_abs()),
        );
    }
    Ok(known)
}

/// Stores the receipts of these messages, in the transaction that settles them.
pub(super) async fn keep_receipts(
    conn: &mut Conn<'_>,
    receipts: &[(i64, &StoredReceipt)],
    now: i64,
) -> Result<(), sqlx::Error> {
    #[derive(Serialize)]
    struct Epoch {
        id: i64,
        epoch: i64,
    }
    let mut epochs = Vec::new();
    let mut workspaces = BTreeMap::new();
    for &(id, StoredReceipt { target, receipt }) in receipts {
        epochs.extend(receipt.story_epoch.map(signed).map(|epoch| Epoch { id, epoch }));
        workspaces.extend(
            receipt
                .other_workspace
                .as_ref()
                .map(|workspace| (target, workspace)),
        );
    }
    for (target, workspace) in workspaces {
        conn.defer(
            &ADOPT_WORKSPACE,
            &[Arg::Text(target), Arg::Text(workspace), Arg::Int(now)],
        )
        .await?;
    }
    if !epochs.is_empty() {
        conn.defer(&KEEP_EPOCHS, &[Arg::Text(&rows(&epochs))]).await?;
    }
    Ok(())
}

pub(super) async fn record(conn: &mut Conn<'_>, target: &str) -> Result<BusRecord, sqlx::Error> {
    let select = Sql::new(
        "SELECT workspace, known_restore, not_resent, resend_restore,
            CASE WHEN resend_since > workspace_since THEN resend_since ELSE workspace_since END, resend_after_id
         FROM sender_buses WHERE target = $1",
    );
    let Some(row) = conn.row(&select, &[Arg::Text(target)]).await? else {
        return Ok(BusRecord::default());
    };
    Ok(BusRecord {
        known: KnownRestore::new(row.text(0)?, row.int(1)?.unsigned_abs()),
        not_resent: row.int(2)?.unsigned_abs(),
        resend_restore: row.int(3)?.unsigned_abs(),
        resend_since: row.int(4)?,
        resend_after_id: row.int(5)?,
    })
}

/// Begins the resend for this restore, unless it has begun, and reads its next messages.
pub(super) async fn next_page(
    mut conn: Conn<'_>,
    target: &str,
    newest: &NewestRestore,
    offset: i64,
) -> Result<LostPage, sqlx::Error> {
    let name = Arg::Text(target);
    let now = lock::begin(&mut conn, Lock::Relays).await? + offset;
    conn.run(
        &ADOPT_WORKSPACE,
        &[name, Arg::Text(newest.tenant.as_str()), Arg::Int(now)],
    )
    .await?;
    let lost = newest.lost_seconds.map(Duration::from_secs);
    let since = lost.map_or(i64::MAX, |lost| {
        now.saturating_sub(millis(lost.saturating_add(RESEND_MARGIN)))
    });
    let begin = [
        name,
        Arg::Int(signed(newest.restore)),
        Arg::Int(since),
        Arg::Int(now),
    ];
    if conn.run(&BEGIN, &begin).await? > 0 && lost.is_some() {
        conn.run(&END_CLAIMS, &[name, Arg::Int(now)]).await?;
    }
    let record = record(&mut conn, target).await?;
    conn.commit().await?;

    let mut messages = Vec::new();
    let mut left_out = 0;
    if lost.is_some() {
        let reach = Arg::Int(offset - millis(RESEND_REACH));
        let args = [
            name,
            Arg::Int(record.resend_since),
            Arg::Int(record.resend_after_id),
            reach,
        ];
        messages = deliveries(&mut conn, &LOST, &args).await?;
        // Another relay that has completed the resend has counted them.
        if messages.is_empty()
            && record.known.restore != newest.restore
            && let Some(row) = conn.row(&LEFT_OUT, &[name, reach]).await?
        {
            left_out = row.int(0)?.unsigned_abs();
        }
    }
    Ok(LostPage {
        record,
        messages,
        left_out,
    })
}

/// Notes that a page is sent, unless another relay has done so. A page without messages ends the resend.
pub(super) async fn note_sent(
    mut conn: Conn<'_>,
    target: &str,
    page: &LostPage,
    not_resent: u64,
    offset: i64,
) -> Result<(), sqlx::Error> {
    let update = Sql::new(
        "UPDATE sender_buses SET resend_after_id = $4, not_resent = not_resent + $5, resend_at = $6,
            known_restore = CASE WHEN $4 = $3 THEN resend_restore ELSE known_restore END
         WHERE target = $1 AND resend_restore = $2 AND resend_after_id = $3",
    );
    let after_id = page.record.resend_after_id;
    let now = lock::begin(&mut conn, Lock::Relays).await? + offset;
    let args = [
        Arg::Text(target),
        Arg::Int(signed(page.record.resend_restore)),
        Arg::Int(after_id),
        Arg::Int(page.messages.last().map_or(after_id, |last| last.id)),
        Arg::Int(signed(not_resent)),
        Arg::Int(now),
    ];
    conn.run(&update, &args).await?;
    conn.commit().await
}

/// The next page of an operator's resend, which keeps no record of how far it is.
pub(super) async fn delivered_since(
    mut conn: Conn<'_>,
    target: &str,
    since: Millis,
    after_id: i64,
    offset: i64,
) -> Result<Vec<LostMessage>, OutboxError> {
    require_complete(&mut conn).await?;
    let reach = Arg::Int(offset - millis(RESEND_REACH));
    let args = [Arg::Text(target), Arg::Int(since.0), Arg::Int(after_id), reach];
    Ok(deliveries(&mut conn, "", &args).await?)
}

/// Deletes the epochs of messages that are gone. It reads the table once, in short statements.
pub(super) async fn purge_epochs(mut conn: Conn<'_>) -> Result<(), sqlx::Error> {
    // A purge also works on an outbox that no relay of this release has completed.
    if unusable(&mut conn)
        .await?
        .iter()
        .any(|name| name == "sender_story_epochs")
    {
        return Ok(());
    }
    let next = format!(
        "SELECT target, key FROM sender_story_epochs WHERE (target, key) > ($1, $2) ORDER BY target, key LIMIT {PURGED_AT_ONCE}"
    );
    let last_of_next = Sql::new(&format!(
        "SELECT * FROM ({next}) AS part ORDER BY target DESC, key DESC LIMIT 1"
    ));
    let delete = Sql::new(
        "DELETE FROM sender_story_epochs WHERE (target, key) > ($1, $2) AND (target, key) <= ($3, $4)
           AND NOT EXISTS (SELECT 1 FROM sender_log AS l
                           WHERE l.target = sender_story_epochs.target AND l.key = sender_story_epochs.key)",
    );
    let mut after = [String::new(), String::new()];
    while let Some(row) = conn
        .row(&last_of_next, &after.each_ref().map(|it| Arg::Text(it)))
        .await?
    {
        let last = [row.text(0)?, row.text(1)?];
        let range = Vec::from_iter(after.iter().chain(&last).map(|it| Arg::Text(it)));
        conn.run(&delete, &range).await?;
        after = last;
    }
    Ok(())
}
