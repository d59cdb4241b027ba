//! What operators read: the history of a message, and what is overdue.

use std::time::Duration;

use storybus_protocol::time::Millis;
use storybus_sender::outbox::extension::Arg;

use super::Store;
use super::requests::{HEAD, OPERATOR, REQUEST, Request, SIGNED};
use crate::error::Error;
use crate::protocol::{MDN, SIGNAL};
use crate::store::own_tables::open_own_tables;

/// How long a missing acknowledgment is reported. Some never come, and an alarm must end.
const ACK_REPORTED: Duration = Duration::from_hours(7 * 24);

/// What was sent and received for a message.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct History {
    /// The `Message-ID` or `eb:MessageId` of the latest request, without angle brackets. Empty if a
    /// failover has lost the request.
    pub wire_id: String,
    /// Whether the partner reported an error, so that a resend gets a new wire id.
    pub needs_new_id: bool,
    /// When the receipt is or was due, while it is missing.
    pub receipt_due_at: Option<Millis>,
    /// When an acknowledgment is or was due, while it is missing.
    pub ack_due_at: Option<Millis>,
    /// Oldest first.
    pub evidence: Vec<Evidence>,
}

/// A request, a receipt or an acknowledgment. [`Store::content`] has its bytes.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Evidence {
    /// `request`, `MDN`, `signal` (an AS4 receipt or error), `operator`, or the kind of an acknowledgment.
    pub kind: String,
    /// When it was stored.
    pub recorded_at: Millis,
    /// What it meant, as a word or a rule.
    pub result: String,
    /// For people.
    pub detail: String,
    id: (i64, i64, String),
}

impl Evidence {
    /// Whether its content is an interchange. Otherwise it is a MIME header and body.
    #[must_use]
    pub fn is_acknowledgment(&self) -> bool {
        !matches!(self.kind.as_str(), REQUEST | MDN | SIGNAL | OPERATOR)
    }
}

/// What a message waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// An asynchronous MDN.
    Receipt,
    /// A CONTRL, APERAK, 824, 997, 999 or TA1.
    Acknowledgment,
}

/// The messages of one partner that wait for the same thing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overdue {
    /// The partner.
    pub target: String,
    /// What they wait for.
    pub wait: Wait,
    /// How many wait, including the overdue ones.
    pub waiting: i64,
    /// How many have waited too long.
    pub overdue: i64,
    /// The key of one of those.
    pub example: Option<String>,
}

impl Store {
    /// The history of the message with this number. `None`: nothing is stored for it.
    pub async fn history(&self, id: i64) -> Result<Option<History>, Error> {
        let select = sql!(
            "SELECT kind, recorded_at, result, detail, revision, fingerprint FROM edi_evidence
             WHERE message_id = $1 AND kind NOT IN ('signed', 'release')
             ORDER BY recorded_at, revision, kind <> 'request', kind"
        );
        let mut session = open_own_tables(&self.outbox).await?;
        let latest = Request::latest(&mut session.conn(), id).await?;
        let needs_new_id = match &latest {
            Some(it) => it.progress.is_spent || it.has_error_receipt(&mut session.conn()).await?,
            None => false,
        };
        let mut evidence = Vec::new();
        for row in session.conn().rows(select, &[Arg::Int(id)]).await? {
            evidence.push(Evidence {
                kind: row.text(0)?,
                recorded_at: Millis(row.int(1)?),
                result: row.text(2)?,
                detail: row.text(3)?,
                id: (id, row.int(4)?, row.text(5)?),
            });
        }
        session.close().await;
        let latest = latest.as_ref();
        Ok((!evidence.is_empty()).then(|| History {
            wire_id: latest.map(|it| it.expected.wire_id.clone()).unwrap_or_default(),
            needs_new_id,
            receipt_due_at: latest.and_then(|it| it.receipt_due_at).map(Millis),
            ack_due_at: latest.and_then(|it| it.ack_due_at).map(Millis),
            evidence,
        }))
    }

    /// The exact bytes of a piece of evidence.
    pub async fn content(&self, evidence: &Evidence) -> Result<Vec<u8>, Error> {
        Ok(self
            .read(evidence, &evidence.kind)
            .await?
            .ok_or(sqlx::Error::RowNotFound)?
            .0)
    }

    /// Of a signed request with this payload: the bytes whose digest the receipt confirms. For AS4
    /// they are the payload in gzip form.
    pub async fn signed_content(&self, request: &Evidence, payload: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let stored = self.read(request, SIGNED).await?;
        Ok(stored.map(|(content, result)| {
            if result == HEAD {
                [&content, payload].concat()
            } else {
                content
            }
        }))
    }

    async fn read(&self, evidence: &Evidence, kind: &str) -> Result<Option<(Vec<u8>, String)>, Error> {
        let select = sql!(
            "SELECT content, result FROM edi_evidence
             WHERE message_id = $1 AND revision = $2 AND kind = $3 AND fingerprint = $4"
        );
        let (id, revision, fingerprint) = &evidence.id;
        let args = [
            Arg::Int(*id),
            Arg::Int(*revision),
            Arg::Text(kind),
            Arg::Text(fingerprint),
        ];
        let mut session = open_own_tables(&self.outbox).await?;
        let row = session.conn().row(&select.bound(), &args).await?;
        session.close().await;
        row.map(|row| Ok((row.bytes(0)?, row.text(1)?))).transpose()
    }

    /// Counts the missing receipts and acknowledgments of each partner. An acknowledgment counts
    /// until it is 7 days overdue.
    pub async fn overdue(&self, now: Millis) -> Result<Vec<Overdue>, Error> {
        let select = sql!(
            "SELECT target, kind, count(*), count(late), min(late) FROM (
                 SELECT target, 'receipt' AS kind, CASE WHEN receipt_due_at <= $1 THEN key END AS late
                 FROM edi_requests CROSS JOIN sender_log
                 WHERE id = message_id AND receipt_due_at > 0 AND state IN ('pending', 'parked')
                 UNION ALL
                 SELECT target, 'ack', CASE WHEN ack_due_at <= $1 THEN key END
                 FROM edi_requests CROSS JOIN sender_log WHERE id = message_id AND ack_due_at > $2
             ) AS waiting GROUP BY target, kind ORDER BY target, kind DESC"
        );
        let mut session = open_own_tables(&self.outbox).await?;
        let rows = session
            .conn()
            .rows(select, &[Arg::Int(now.0), Arg::Int(now.minus(ACK_REPORTED).0)])
            .await;
        session.close().await;
        let mut all = Vec::new();
        for row in rows? {
            all.push(Overdue {
                target: row.text(0)?,
                wait: if row.text(1)? == "ack" {
                    Wait::Acknowledgment
                } else {
                    Wait::Receipt
                },
                waiting: row.int(2)?,
                overdue: row.int(3)?,
                example: row.text_or_null(4)?,
            });
        }
        Ok(all)
    }
}
