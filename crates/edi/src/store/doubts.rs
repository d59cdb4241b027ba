//! Settles messages that are in doubt by their acknowledgments.

use storybus_sender::answer::{About, Answer, Left, Outcome};
use storybus_sender::outbox::extension::{Arg, Conclusion, conclude};
use storybus_sender::outbox::{Conn, Entry};
use storybus_sender::{Key, Target};

use super::Store;
use crate::decision::rejection;
use crate::error::Error;

/// The answer in place of a receipt, if an acknowledgment proves that an unfinished message has arrived.
pub(crate) async fn proof_of_arrival(conn: &mut Conn<'_>, id: i64) -> Result<Option<Answer>, Error> {
    let select = sql!(
        "SELECT kind, detail FROM sender_log CROSS JOIN edi_evidence
        WHERE id = $1 AND state IN ('pending', 'parked') AND message_id = id AND revision = 0 LIMIT 1"
    );
    let Some(row) = conn.row(select, &[Arg::Int(id)]).await? else {
        return Ok(None);
    };
    let detail = format!(
        "the partner's {} shows that it arrived: {}",
        row.text(0)?,
        row.text(1)?
    );
    Ok(Some(Answer {
        outcome: Outcome::Accepted,
        rule: None,
        ..rejection("", &detail, About::Message, Left::Maybe)
    }))
}

/// Delivers a message that has a [`proof_of_arrival`]. Returns whether it did.
pub(crate) async fn settle(
    conn: &mut Conn<'_>,
    id: i64,
    (target, key): (&str, &str),
    now: i64,
) -> Result<bool, Error> {
    let (Some(answer), Ok(target), Ok(key)) = (
        proof_of_arrival(conn, id).await?,
        Target::new(target),
        Key::new(key),
    ) else {
        return Ok(false);
    };
    conclude(conn, (&target, &key), Conclusion::Delivered, &answer, now).await?;
    let end_wait = sql!("UPDATE edi_requests SET receipt_due_at = NULL WHERE message_id = $1");
    conn.run(end_wait, &[Arg::Int(id)]).await?;
    Ok(true)
}

/// Call it before a proof of arrival is stored. If that is the first one of a dropped message, its
/// release was a mistake. Returns whether it was.
pub(crate) async fn undo_release(conn: &mut Conn<'_>, id: i64) -> Result<bool, Error> {
    let select = sql!(
        "SELECT key FROM sender_log WHERE id = $1 AND state = 'refused'
            AND EXISTS (SELECT 1 FROM edi_evidence WHERE message_id = id AND kind IN ('release', 'operator'))
            AND NOT EXISTS (SELECT 1 FROM edi_evidence WHERE message_id = id AND revision = 0 AND kind <> 'release')"
);
    let update = sql!(
        "UPDATE edi_references AS own SET released = 0 WHERE message_key = $2 AND message_id = $1
            AND NOT EXISTS (SELECT 1 FROM edi_references AS r
                WHERE (r.reference, r.name, r.sender, r.recipient, r.target, r.series, r.released)
                    = (own.reference, own.name, own.sender, own.recipient, own.target, own.series, 0))"
    );
    let Some(row) = conn.row(select, &[Arg::Int(id)]).await? else {
        return Ok(false);
    };
    conn.run(update, &[Arg::Int(id), Arg::Text(&row.text(0)?)])
        .await?;
    Ok(true)
}

impl Store {
    /// Call it before an operator resends, drops or confirms a message. It delivers the message if a
    /// stored acknowledgment proves its arrival, and returns whether it did. Otherwise it makes sure
    /// that the numbers of a message in doubt are reserved.
    pub async fn reconcile(&self, entry: &Entry) -> Result<bool, Error> {
        let mut turn = self.writer.turn().await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        if entry.unsure_since.is_some() {
            self.lost_attempts.reserve(conn, entry.id).await?;
        }
        let is_delivered = settle(conn, entry.id, (&entry.target, &entry.key), now).await?;
        turn.commit().await?;
        Ok(is_delivered)
    }
}
