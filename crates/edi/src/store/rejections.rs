//! Messages that an acknowledgment has rejected. They stay delivered, so nothing else shows them.

use storybus_protocol::time::Millis;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;
use storybus_sender::{Key, Target};

use super::Store;
use crate::error::Error;
use crate::store::own_tables::open_own_tables;

/// A message that a CONTRL, APERAK, 824, 997, 999 or TA1 has rejected, whole or in part.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rejection {
    /// The message's number in the outbox.
    pub id: i64,
    /// The partner.
    pub target: String,
    /// The message's key.
    pub key: String,
    /// When its latest rejection was stored.
    pub rejected_at: Millis,
}

impl Store {
    /// The rejected messages that no operator has [released](Self::release) since, by their numbers.
    pub async fn rejections(&self) -> Result<Vec<Rejection>, Error> {
        let select = sql!(
            "SELECT id, target, key, max(e.recorded_at) FROM edi_evidence AS e CROSS JOIN sender_log
             WHERE id = e.message_id AND e.result IN ('rejected', 'messages_rejected') AND NOT EXISTS
                 (SELECT 1 FROM edi_evidence AS r
                  WHERE r.message_id = e.message_id AND r.revision = 0 AND r.kind = 'release'
                    AND r.recorded_at >= e.recorded_at)
             GROUP BY id, target, key"
        );
        let mut session = open_own_tables(&self.outbox).await?;
        let rows = session.conn().rows(select, &[]).await;
        session.close().await;
        let mut all = Vec::new();
        for row in rows? {
            all.push(Rejection {
                id: row.int(0)?,
                target: row.text(1)?,
                key: row.text(2)?,
                rejected_at: Millis(row.int(3)?),
            });
        }
        all.sort_by_key(|rejection| rejection.id);
        Ok(all)
    }
}

/// Notes that an operator has dealt with the rejections that a finished message has by now.
pub(super) async fn settle(conn: &mut Conn<'_>, target: &Target, key: &Key, now: i64) -> Result<(), Error> {
    let insert = sql!(
        "INSERT INTO edi_evidence (message_id, revision, kind, fingerprint, recorded_at, result, detail, content)
         SELECT id, 0, 'release', $3,
            COALESCE((SELECT max(recorded_at) FROM edi_evidence WHERE message_id = id AND recorded_at > $4), $4),
            '', '', $5 FROM sender_log
         WHERE target = $1 AND key = $2 AND state IN ('delivered', 'refused') ON CONFLICT DO NOTHING"
    );
    let fingerprint = now.to_string();
    let args = [
        Arg::Text(target.as_str()),
        Arg::Text(key.as_str()),
        Arg::Text(&fingerprint),
        Arg::Int(now),
        Arg::Bytes(&[]),
    ];
    conn.run(insert, &args).await?;
    Ok(())
}
