//! Rejections that match no message. Their document stays accepted, so nothing else shows them.
//!
//! `edi_evidence` needs a message for each row. So they are in `edi_references`, where a relay's role may
//! write them without a migration. No message has such a row's id or key:
//!
//! | column | has |
//! |---|---|
//! | `reference` | [`UNMATCHED`] |
//! | `name` | the acknowledgment's fingerprint |
//! | `series` | its kind |
//! | `message_id` | the time at which it came, negated |
//! | `message_key` | the reason, which has spaces |
//! | `released` | 0 until it is released or matched |

use storybus_protocol::time::Millis;
use storybus_sender::Target;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use super::Store;
use crate::error::Error;
use crate::interchange::Interchange;
use crate::store::own_tables::open_own_tables;

const UNMATCHED: &str = "unmatched rejection";
/// The column has an index, whose entries PostgreSQL limits to 2,704 bytes.
const MAX_DETAIL_CHARS: usize = 500;

/// An acknowledgment that rejects something, and matches no message or several.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnmatchedRejection {
    /// The partner. Empty if the file was given without one.
    pub target: String,
    /// Such as `824` or `APERAK`.
    pub kind: String,
    /// The numbers that the rejection names, and the control number of its interchange.
    pub detail: String,
    /// When it first came.
    pub received_at: Millis,
}

/// One acknowledgment in an interchange.
pub(crate) struct ReceivedRejection<'a> {
    pub(crate) target: Option<&'a Target>,
    pub(crate) reply: &'a Interchange,
    pub(crate) kind: &'a str,
    pub(crate) fingerprint: &'a str,
}

impl ReceivedRejection<'_> {
    /// A repetition changes nothing, even after a release.
    pub(crate) async fn note_unmatched(&self, conn: &mut Conn<'_>, why: &str, now: i64) -> Result<(), Error> {
        let insert = sql!(
            "INSERT INTO edi_references
                (reference, name, target, sender, recipient, series, message_id, message_key, released)
            SELECT $1, $2, $3, $4, $5, $6, $7, $8, 0
            WHERE NOT EXISTS (SELECT 1 FROM edi_references WHERE reference = $1 AND name = $2)"
        );
        let detail = format!("interchange {}: {why:.MAX_DETAIL_CHARS$}", self.reply.control);
        let args = [
            Arg::Text(UNMATCHED),
            Arg::Text(self.fingerprint),
            Arg::Text(self.target.map_or("", Target::as_str)),
            Arg::Text(&self.reply.recipient),
            Arg::Text(&self.reply.sender),
            Arg::Text(self.kind),
            Arg::Int(-now),
            Arg::Text(&detail),
        ];
        conn.run(insert, &args).await?;
        Ok(())
    }

    /// It may have come before its message could be found.
    pub(crate) async fn note_matched(&self, conn: &mut Conn<'_>) -> Result<(), Error> {
        let update =
            sql!("UPDATE edi_references SET released = message_id WHERE reference = $1 AND name = $2");
        conn.run(update, &[Arg::Text(UNMATCHED), Arg::Text(self.fingerprint)])
            .await?;
        Ok(())
    }
}

impl Store {
    /// Those that no operator has [released](Self::release_unmatched), oldest first.
    pub async fn unmatched_rejections(&self) -> Result<Vec<UnmatchedRejection>, Error> {
        let select = sql!(
            "SELECT target, series, message_key, message_id FROM edi_references
            WHERE reference = $1 AND message_id < 0 AND released = 0 ORDER BY message_id DESC, message_key"
        );
        let mut session = open_own_tables(&self.outbox).await?;
        let rows = session.conn().rows(select, &[Arg::Text(UNMATCHED)]).await;
        session.close().await;
        let mut all = Vec::new();
        for row in rows? {
            all.push(UnmatchedRejection {
                target: row.text(0)?,
                kind: row.text(1)?,
                detail: row.text(2)?,
                received_at: Millis(-row.int(3)?),
            });
        }
        Ok(all)
    }

    /// Notes that an operator has dealt with the unmatched rejections of a partner, and with those that
    /// have no partner. Returns how many there were.
    pub async fn release_unmatched(&self, target: &Target) -> Result<u64, Error> {
        let update = sql!(
            "UPDATE edi_references SET released = message_id
            WHERE reference = $1 AND message_id < 0 AND released = 0 AND target IN ('', $2)"
        );
        let mut turn = self.writer.turn().await?;
        let released = turn
            .conn()
            .run(update, &[Arg::Text(UNMATCHED), Arg::Text(target.as_str())])
            .await?;
        turn.commit().await?;
        Ok(released)
    }
}
