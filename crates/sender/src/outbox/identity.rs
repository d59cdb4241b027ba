//! Tells an outbox from all others, and from its own backups.

use uuid::Builder;

use super::OutboxError;
use super::conn::{Arg, Conn, Sql};
use crate::ports::{Random as _, SystemRandom};

/// Which outbox this is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxIdentity {
    /// A random UUID, which survives a failover and a restore.
    pub id: String,
    /// It changes when the outbox may have lost its latest messages, in a failover or a restore.
    pub generation: String,
}

/// Reads it, and gives the outbox an id if it has none.
pub(super) async fn read(mut conn: Conn<'_>) -> Result<OutboxIdentity, OutboxError> {
    let mut random = [0; 16];
    SystemRandom.fill(&mut random);
    let new_id = Builder::from_random_bytes(random).into_uuid().to_string();
    let insert =
        Sql::new("INSERT INTO sender_identity (id, outbox_id) VALUES (1, $1) ON CONFLICT (id) DO NOTHING");
    let select = Sql::new(
        "SELECT outbox_id, restored_at, COALESCE((SELECT identity FROM sender_database), '') FROM sender_identity",
    );
    conn.begin("BEGIN IMMEDIATE", "BEGIN ISOLATION LEVEL READ COMMITTED")
        .await?;
    conn.run(&insert, &[Arg::Text(&new_id)]).await?;
    let row = conn.row(&select, &[]).await?.ok_or(sqlx::Error::RowNotFound)?;
    conn.commit().await?;
    Ok(OutboxIdentity {
        id: row.text(0)?,
        generation: format!("{}/{}", row.text(2)?, row.int(1)?),
    })
}

/// Begins a new generation.
pub(super) async fn note_restore(mut conn: Conn<'_>) -> Result<(), OutboxError> {
    conn.run(&Sql::new("UPDATE sender_identity SET restored_at = {now}"), &[])
        .await?;
    Ok(())
}
