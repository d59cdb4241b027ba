//! Notices a failover or a restore. The database may then lack attempts that were made, so every
//! unfinished message from before the change may have arrived.
//!
//! A PostgreSQL database is identified by its cluster, its timeline and the table's object id, and
//! an SQLite file by its inode and creation time. A running relay also notices that its last claim
//! is undone.

use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use super::byte_limit::{SIZE, has_reached_limit, within_byte_limit};
use super::conn::{Arg, Conn, Row, Sql};
use super::entry::{DATABASE_CHANGED, DATABASE_CHANGED_DETAIL};
use super::lock::{self, Lock};
use super::{OutboxError, evidence, write};

/// Keeps a transaction short, whatever the backlog.
const MARKED_AT_ONCE: i64 = 5_000;

/// A file's creation time is coarse, and a backup reads its rows after it has created the file.
const CREATION_MARGIN: Duration = Duration::from_secs(1);

/// A hosted server may lack these functions, or forbid them. `pg_control_checkpoint` would show a
/// promotion only after the next checkpoint. The trigger `sender_log_database` has the same parts.
const SERVER_PARTS: [&str; 2] = [
    "(SELECT system_identifier FROM pg_control_system())",
    "left(pg_walfile_name(pg_current_wal_lsn()), 8)",
];

/// Puts the unfinished messages in doubt for which `is_older` holds.
fn mark(is_older: &str) -> Sql {
    let [pending, parked] = ["pending", "parked"].map(|state| {
        format!(
            "SELECT id FROM (SELECT id FROM sender_log WHERE state = '{state}' AND id > $4
                AND unsure_since IS NULL AND ({is_older}) ORDER BY id LIMIT $3) AS {state}_ones"
        )
    });
    let ids = within_byte_limit(&format!("{pending} UNION ALL {parked} ORDER BY id LIMIT $3"));
    Sql::new(&format!(
        "UPDATE sender_log SET unsure_since = COALESCE(last_attempt_at, enqueued_at),
            last_rule = CASE state WHEN 'pending' THEN $1 ELSE last_rule END,
            last_detail = CASE state WHEN 'pending' THEN $2 ELSE last_detail END
        WHERE id IN ({ids}) RETURNING {SIZE}, id"
    ))
}

/// Puts messages in doubt that have just been enqueued. Each has its id, and since when it may have arrived.
pub(super) async fn put_in_doubt(conn: &mut Conn<'_>, messages: &[[i64; 2]]) -> Result<(), sqlx::Error> {
    if messages.is_empty() {
        return Ok(());
    }
    let update = Sql::new(
        "UPDATE sender_log SET unsure_since = v.since, last_rule = $2, last_detail = $3
         FROM (SELECT CAST(value ->> 0 AS BIGINT) AS of_id, CAST(value ->> 1 AS BIGINT) AS since FROM {rows}) AS v
         WHERE id = v.of_id",
    );
    let rows = write::rows(messages);
    let args = [rows.as_str(), DATABASE_CHANGED, DATABASE_CHANGED_DETAIL].map(Arg::Text);
    conn.run(&update, &args).await.map(drop)
}

static HAS_ORIGINS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT 1 WHERE false",
        "SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass('sender_log') AND attname = 'enqueued_on'",
    )
});

static STORE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new("INSERT INTO sender_database VALUES (1, $1) ON CONFLICT (id) DO UPDATE SET identity = $1")
});

/// What one process knows of its database. It outlives connections.
#[derive(Debug, Default)]
pub(crate) struct FailoverWatch {
    /// Reads the present identity, the stored one, and whether a claim is undone.
    select: Option<Sql>,
    /// Of an SQLite file, since 1970.
    created: Option<Duration>,
    seen: Option<String>,
    /// The id and fence of the latest committed claim.
    claim: (i64, i64),
    /// The id after which an unfinished marking goes on.
    marked_until: i64,
}

/// What a transaction has found. It holds once that has committed.
#[derive(Debug, Default)]
pub(super) struct FailoverCheck {
    identity: String,
    has_changed: bool,
    /// It has changed since this process last looked, even if another one has marked the messages.
    pub(super) is_new_to_process: bool,
    /// A claim is lost, although the identity is the same.
    is_undone: bool,
    needs_storing: bool,
    marked_until: i64,
    /// After a change: how many messages it has put in doubt.
    pub(super) marked: Option<u64>,
    has_more_to_mark: bool,
}

impl FailoverCheck {
    /// Until then, nothing may be claimed.
    pub(super) fn is_complete(&self) -> bool {
        !self.has_more_to_mark
    }
}

impl FailoverWatch {
    /// Finds out what this connection can read. Call it outside of a transaction.
    pub(crate) async fn connect(
        &mut self,
        conn: &mut Conn<'_>,
        file: Option<&Path>,
    ) -> Result<(), OutboxError> {
        let identity = match file.map(file_identity) {
            Some((identity, created)) => {
                self.created = created;
                format!("'{identity}'")
            }
            None => server_identity(conn).await?,
        };
        self.marked_until = 0;
        self.select = Some(Sql::new(&format!(
            "SELECT {identity}, (SELECT identity FROM sender_database WHERE id = 1),
                (SELECT count(*) FROM sender_log WHERE id = $1 AND fence < $2)"
        )));
        Ok(())
    }

    /// Begins a transaction under the relays' lock. Returns the database's time, and how the database compares to
    /// what is known of it. Each transaction compares: a pooler keeps connections over a failover.
    pub(super) async fn begin(&self, conn: &mut Conn<'_>) -> Result<(i64, FailoverCheck), sqlx::Error> {
        let args = self.last_claim();
        let select = self.select.as_ref().map(|select| (select, &args[..]));
        let (now, replies) = lock::begin_with(conn, Lock::Relays, select.as_slice()).await?;
        let check = replies.first().map(|reply| self.compare(&reply.rows));
        Ok((now, check.transpose()?.unwrap_or_default()))
    }

    fn last_claim(&self) -> [Arg<'static>; 2] {
        [Arg::Int(self.claim.0), Arg::Int(self.claim.1)]
    }

    fn compare(&self, rows: &[Row]) -> Result<FailoverCheck, sqlx::Error> {
        let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
        let (identity, stored) = (row.text(0)?, row.text_or_null(1)?);
        let differs = |known: &String| {
            let mut parts = known.split('/').zip(identity.split('/'));
            parts.any(|(was, is)| was != is && !was.is_empty() && !is.is_empty())
        };
        // With a new identity, the stored one tells whether another process has dealt with it.
        let has_new_identity = self.seen.as_ref().is_some_and(differs);
        let is_undone = row.int(2)? > 0 && !has_new_identity;
        let has_changed = is_undone || stored.as_ref().or(self.seen.as_ref()).is_some_and(differs);
        Ok(FailoverCheck {
            needs_storing: has_changed || stored.is_none(),
            has_changed,
            is_new_to_process: has_changed || has_new_identity,
            is_undone,
            identity,
            marked: None,
            has_more_to_mark: false,
            marked_until: 0,
        })
    }

    /// Puts messages in doubt if the database has changed, in the transaction of [`begin`](Self::begin).
    pub(super) async fn mark(
        &self,
        conn: &mut Conn<'_>,
        mut check: FailoverCheck,
        is_restored: bool,
    ) -> Result<FailoverCheck, sqlx::Error> {
        if check.has_changed || is_restored {
            let args = [
                Arg::Text(DATABASE_CHANGED),
                Arg::Text(DATABASE_CHANGED_DETAIL),
                Arg::Int(MARKED_AT_ONCE),
                Arg::Int(self.marked_until),
            ];
            let is_older = match is_restored || check.is_undone {
                true => None,
                false => self.older_rows(conn, &check.identity).await?,
            };
            let rows = conn
                .rows(&mark(is_older.as_deref().unwrap_or("true")), &args)
                .await?;
            check.marked = Some(rows.len() as u64);
            check.has_more_to_mark = has_reached_limit(&rows, MARKED_AT_ONCE)?;
            for row in rows {
                check.marked_until = check.marked_until.max(row.int(1)?);
            }
        }
        if check.needs_storing && check.is_complete() {
            conn.run(&STORE, &[Arg::Text(&check.identity)]).await?;
        }
        Ok(check)
    }

    /// An SQL condition for the messages that another server or file may have had. `None`: all.
    async fn older_rows(&self, conn: &mut Conn<'_>, identity: &str) -> Result<Option<String>, sqlx::Error> {
        if let Some(created) = self.created {
            // A backup that overwrites its predecessor keeps that one's creation time. Later attempts
            // show it: every relay stores the new identity before it makes one.
            let since = (created + CREATION_MARGIN).as_millis();
            return Ok(Some(format!(
                "enqueued_at <= {since} OR EXISTS (SELECT 1 FROM sender_log AS a WHERE a.last_attempt_at > {since})"
            )));
        }
        // The identity has only digits, hexadecimal ones and slashes.
        let has_origins = conn.row(&HAS_ORIGINS, &[]).await?.is_some();
        Ok(has_origins.then(|| format!("enqueued_on IS DISTINCT FROM '{identity}'")))
    }

    pub(super) fn committed(&mut self, check: FailoverCheck, claim: Option<(i64, i64)>) {
        self.marked_until = if check.is_complete() {
            0
        } else {
            check.marked_until
        };
        if check.is_complete() {
            let identity = Some(check.identity);
            if check.has_changed || self.seen != identity {
                self.claim = (0, 0);
            }
            (self.seen, self.claim) = (identity, claim.unwrap_or(self.claim));
        }
    }
}

/// A whole check outside of a relay. It takes no lock unless there is something to write.
pub(super) async fn check_once(
    mut conn: Conn<'_>,
    file: Option<&Path>,
    is_restored: bool,
) -> Result<u64, OutboxError> {
    // A command can read an outbox of an early release, which has stored no identity to compare with.
    if !evidence::is_usable(&mut conn).await? {
        return Ok(0);
    }
    let (mut watch, mut marked) = (FailoverWatch::default(), 0);
    watch.connect(&mut conn, file).await?;
    let mut is_complete = match &watch.select {
        Some(select) if !is_restored => {
            let rows = conn.rows(select, &watch.last_claim()).await?;
            !watch.compare(&rows)?.needs_storing
        }
        _ => false,
    };
    while !is_complete {
        let (_, check) = watch.begin(&mut conn).await?;
        let check = watch.mark(&mut conn, check, is_restored).await?;
        conn.commit().await?;
        marked += check.marked.unwrap_or(0);
        is_complete = check.is_complete();
        watch.committed(check, None);
    }
    Ok(marked)
}

/// An SQL expression for a text that changes with each failover and restore, even before a relay has noticed it.
/// Call it outside of a transaction.
pub(super) async fn generation_sql(conn: &mut Conn<'_>, file: Option<&Path>) -> Result<String, sqlx::Error> {
    let identity = match file {
        Some(file) => format!("'{}'", file_identity(file).0),
        None => server_identity(conn).await?,
    };
    Ok(format!(
        "{identity} || '/' || COALESCE((SELECT restored_at FROM sender_identity), 0)"
    ))
}

/// An SQL expression. A part that this role cannot read is empty.
async fn server_identity(conn: &mut Conn<'_>) -> Result<String, sqlx::Error> {
    let in_recovery = Sql::new("SELECT 1 WHERE pg_is_in_recovery()");
    let is_standby = conn.row(&in_recovery, &[]).await?.is_some();
    let mut parts = vec!["CAST(to_regclass('sender_log') AS oid)"];
    for part in SERVER_PARTS {
        match conn.row(&Sql::new(&format!("SELECT {part}")), &[]).await {
            Ok(_) => parts.push(part),
            Err(sqlx::Error::Database(_)) => {
                conn.roll_back_if_open().await?;
                // A standby tells its timeline once it is promoted.
                parts.push(if is_standby { part } else { "''" });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(format!(
        "CASE WHEN pg_is_in_recovery() THEN '' ELSE concat_ws('/', {}) END",
        parts.join(", ")
    ))
}

/// A new file often gets the inode of a deleted one, so its creation time counts too.
fn file_identity(file: &Path) -> (String, Option<Duration>) {
    let Ok(metadata) = std::fs::metadata(file) else {
        return (String::new(), None);
    };
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
    #[cfg(not(unix))]
    let inode = "";
    let created = metadata
        .created()
        .ok()
        .and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    let nanoseconds = created.map(|at| at.subsec_nanos().to_string());
    // Some file systems answer with 0 for a time that they do not keep.
    let created = created.filter(|at| !at.is_zero());
    (format!("{inode}/{}", nanoseconds.unwrap_or_default()), created)
}
