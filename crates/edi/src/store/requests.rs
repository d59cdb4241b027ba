//! The stored requests of a message, and the evidence that belongs to them.

use std::time::Duration;

use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::{Arg, Row, Sql};

use crate::decision::{Decision, Disposition, Expected, Progress, Receipt, Rules};
use crate::error::Error;
use crate::millis;
use crate::protocol::Protocol;

/// The kinds of evidence, apart from those of receipts and acknowledgments.
pub(crate) const REQUEST: &str = "request";
pub(super) const SIGNED: &str = "signed";

pub(super) const OPERATOR: &str = "operator";
/// In place of a revision: an acknowledgment that proves the message's arrival,
pub(crate) const PROOF: i64 = 0;
/// and one that may be about another message, or an operator's statement.
pub(crate) const NO_PROOF: i64 = -1;
/// The result of evidence that is a [`Signed::Head`].
pub(super) const HEAD: &str = "head";

/// A value of `unconfirmed` above every limit on resends.
const NO_RESENDS: i64 = 1 << 32;

const SELECT: &str =
    "SELECT message_id, revision, target, key, rounds_since, wire_id, mics, is_signed, is_async,
        arrivals, is_doubtful, is_spent, verdict, detail, decided_in, unconfirmed, receipt_due_at,
        ack_within, ack_due_at
    FROM edi_requests CROSS JOIN sender_log WHERE id = message_id";

/// A complete request that is not stored yet.
#[derive(Debug)]
pub(crate) struct NewRequest {
    pub(crate) protocol: Protocol,
    /// Header and body.
    pub(crate) content: Vec<u8>,
    pub(crate) expected: Expected,
    pub(crate) signed: Option<Signed>,
}

/// The bytes that the MIC covers. They link the payload to the receipt, since only the partner can
/// decrypt the request.
#[derive(Debug)]
pub(crate) enum Signed {
    /// These bytes, followed by the payload.
    Head(Vec<u8>),
    Whole(Vec<u8>),
}

/// A row of `edi_requests`, whose schema describes the columns.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) message_id: i64,
    pub(crate) revision: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    /// When the attempts began. An operator's resend of a parked message changes it.
    pub(crate) round: Option<i64>,
    pub(crate) expected: Expected,
    pub(crate) progress: Progress,
    decided_in: Option<i64>,
    pub(crate) unconfirmed: i64,
    pub(crate) receipt_due_at: Option<i64>,
    ack_within: Option<i64>,
    pub(crate) ack_due_at: Option<i64>,
}

impl Request {
    fn read(row: &Row) -> Result<Self, Error> {
        let decision = row.text_or_null(12)?.zip(row.text_or_null(13)?);
        Ok(Self {
            message_id: row.int(0)?,
            revision: row.int(1)?,
            target: row.text(2)?,
            key: row.text(3)?,
            round: row.int_or_null(4)?,
            expected: Expected {
                wire_id: row.text(5)?,
                mics: row.text(6)?.split(' ').map(str::to_owned).collect(),
                is_signed: row.int(7)? != 0,
                is_async: row.int(8)? != 0,
            },
            progress: Progress {
                arrivals: row.int(9)?,
                rejections: row.int(10)?,
                is_spent: row.int(11)? != 0,
                decision: decision.and_then(|(name, detail)| Decision::named(&name, detail)),
            },
            decided_in: row.int_or_null(14)?,
            unconfirmed: row.int(15)?,
            receipt_due_at: row.int_or_null(16)?,
            ack_within: row.int_or_null(17)?,
            ack_due_at: row.int_or_null(18)?,
        })
    }

    pub(crate) async fn latest(conn: &mut Conn<'_>, id: i64) -> Result<Option<Self>, Error> {
        let select = sql!(&format!(
            "{SELECT} AND message_id = $1 ORDER BY revision DESC LIMIT 1"
        ));
        conn.row(select, &[Arg::Int(id)])
            .await?
            .as_ref()
            .map(Self::read)
            .transpose()
    }

    /// Several, if partners with the same domain got the same key.
    pub(crate) async fn with_wire_id(conn: &mut Conn<'_>, wire_id: &str) -> Result<Vec<Self>, Error> {
        let select = sql!(&format!("{SELECT} AND wire_id = $1"));
        conn.rows(select, &[Arg::Text(wire_id)])
            .await?
            .iter()
            .map(Self::read)
            .collect()
    }

    /// Stores a request whose first attempt follows.
    pub(crate) async fn insert(
        conn: &mut Conn<'_>,
        (id, revision): (i64, i64),
        NewRequest {
            protocol,
            content,
            expected,
            signed,
        }: &NewRequest,
        settings_hash: &str,
        ack_within: Option<Duration>,
        now: i64,
    ) -> Result<(), Error> {
        let insert = sql!(
            "INSERT INTO edi_requests (message_id, revision, wire_id, mics, is_signed, is_async, ack_within)
             VALUES ($1, $2, $3, $4, $5, $6, $7)"
        );
        let mics = expected.mics.join(" ");
        let args = [
            Arg::Int(id),
            Arg::Int(revision),
            Arg::Text(&expected.wire_id),
            Arg::Text(&mics),
            Arg::Int(expected.is_signed.into()),
            Arg::Int(expected.is_async.into()),
            Arg::IntOrNull(ack_within.map(millis)),
        ];
        let signed = signed.as_ref().map(|signed| {
            let (result, content) = match signed {
                Signed::Head(head) => (HEAD, head),
                Signed::Whole(whole) => ("whole", whole),
            };
            let record = Record {
                kind: SIGNED,
                fingerprint: settings_hash,
                result,
                detail: "",
                content,
            };
            record.args((id, revision), now)
        });
        let detail = format!(
            "<{}>, {} {}",
            expected.wire_id,
            protocol.terms().digest,
            expected.mics.join(" or ")
        );
        let record = Record {
            kind: REQUEST,
            fingerprint: settings_hash,
            result: "stored",
            detail: &detail,
            content,
        };
        let request = record.args((id, revision), now);
        let mut statements = vec![(insert, &args[..])];
        statements.extend(signed.as_ref().map(|signed| (Record::insert_sql(), &signed[..])));
        statements.push((Record::insert_sql(), &request[..]));
        conn.batch(&statements).await?;
        Ok(())
    }

    /// The hash of the settings that it was built with. `None`: a release up to 0.5.0 has stored it.
    pub(crate) async fn settings_hash(&self, conn: &mut Conn<'_>) -> Result<Option<String>, Error> {
        let select = sql!(
            "SELECT fingerprint FROM edi_evidence WHERE message_id = $1 AND revision = $2 AND kind = $3"
        );
        let args = [
            Arg::Int(self.message_id),
            Arg::Int(self.revision),
            Arg::Text(REQUEST),
        ];
        let hash = conn
            .row(select, &args)
            .await?
            .map(|row| row.text(0))
            .transpose()?;
        Ok(hash.filter(|hash| !hash.is_empty()))
    }

    /// The stored header and body.
    pub(crate) async fn content(&self, conn: &mut Conn<'_>) -> Result<Vec<u8>, Error> {
        let select =
            sql!("SELECT content FROM edi_evidence WHERE message_id = $1 AND revision = $2 AND kind = $3");
        let args = [
            Arg::Int(self.message_id),
            Arg::Int(self.revision),
            Arg::Text(REQUEST),
        ];
        Ok(conn
            .row(select, &args)
            .await?
            .ok_or(sqlx::Error::RowNotFound)?
            .bytes(0)?)
    }

    pub(crate) async fn save(&self, conn: &mut Conn<'_>) -> Result<(), Error> {
        let update = sql!(
            "UPDATE edi_requests SET arrivals = $3, is_doubtful = $4, is_spent = $5, verdict = $6, detail = $7,
                 decided_in = $8, unconfirmed = $9, receipt_due_at = $10, ack_due_at = $11
             WHERE message_id = $1 AND revision = $2"
        );
        let (progress, decision) = (&self.progress, self.progress.decision.as_ref());
        let args = [
            Arg::Int(self.message_id),
            Arg::Int(self.revision),
            Arg::Int(progress.arrivals),
            Arg::Int(progress.rejections),
            Arg::Int(progress.is_spent.into()),
            Arg::TextOrNull(decision.map(Decision::name)),
            Arg::TextOrNull(decision.map(|decision| decision.detail.as_str())),
            Arg::IntOrNull(self.decided_in),
            Arg::Int(self.unconfirmed),
            Arg::IntOrNull(self.receipt_due_at),
            Arg::IntOrNull(self.ack_due_at),
        ];
        conn.run(update, &args).await?;
        Ok(())
    }

    /// Decides on a receipt and keeps it as evidence. [`save`](Self::save) must follow.
    pub(crate) async fn receive(
        &mut self,
        conn: &mut Conn<'_>,
        receipt: &mut Receipt,
        rules: Rules,
        now: i64,
    ) -> Result<Decision, Error> {
        if receipt.disposition == Disposition::SenderRejected
            && self.has_paused_enough(receipt.protocol, rules)
        {
            receipt.disposition = Disposition::Failed;
        }
        let decision = self.progress.decide(&self.expected, receipt, rules.requires_mic);
        let verdict = decision.verdict;
        if verdict.counts() {
            (self.decided_in, self.receipt_due_at, self.unconfirmed) = (self.round, None, 0);
            self.ack_due_at = self
                .ack_within
                .filter(|_| verdict.delivers())
                .map(|within| now.saturating_add(within));
        }
        // Strangers can post receipts and vary their unsigned bytes. So of those that say and mean the
        // same, only the first is kept.
        let fingerprint = format!("{:?} {}", receipt.disposition, decision.name());
        let record = Record {
            kind: receipt.protocol.terms().answer,
            fingerprint: &fingerprint,
            result: decision.name(),
            detail: &decision.detail,
            content: &receipt.content,
        };
        record.insert(conn, (self.message_id, self.revision), now).await?;
        Ok(decision)
    }

    /// Whether a receipt has reported an error and none a success, verified or not. A "duplicate" is
    /// neither: some partners remember the ids of failed messages.
    pub(crate) async fn has_error_receipt(&self, conn: &mut Conn<'_>) -> Result<bool, Error> {
        if !self.progress.is_doubtful() {
            return Ok(false);
        }
        let errors = [Disposition::SenderRejected, Disposition::Failed];
        Ok(self.has_receipt(conn, &errors).await?
            && !self.has_receipt(conn, &[Disposition::Processed]).await?)
    }

    /// Whether a receipt, verified or not, has one of these dispositions.
    pub(crate) async fn has_receipt(
        &self,
        conn: &mut Conn<'_>,
        dispositions: &[Disposition],
    ) -> Result<bool, Error> {
        let select = sql!("SELECT fingerprint FROM edi_evidence WHERE message_id = $1 AND revision = $2");
        let rows = conn
            .rows(select, &[Arg::Int(self.message_id), Arg::Int(self.revision)])
            .await?;
        // `receive` begins a fingerprint with the disposition.
        Ok(dispositions.iter().any(|disposition| {
            let start = format!("{disposition:?} ");
            rows.iter()
                .any(|row| row.text(0).is_ok_and(|it| it.starts_with(&start)))
        }))
    }

    /// An error about the sender may be about this message after all. Its pauses hold back every other
    /// message, so they must end.
    fn has_paused_enough(&self, protocol: Protocol, rules: Rules) -> bool {
        match protocol {
            Protocol::As2 => self.revision > rules.resends,
            // It repeats the same request, which only a partner that deduplicates may get.
            Protocol::As4 => self.unconfirmed >= rules.resends || !rules.dedupes,
        }
    }

    /// The partner has the message, but no valid receipt says so. When that is overdue, the message is parked.
    pub(crate) fn stop_resends(&mut self) {
        self.unconfirmed = NO_RESENDS;
    }

    pub(crate) fn has_stopped_resends(&self) -> bool {
        self.unconfirmed >= NO_RESENDS
    }

    /// A decision that a relay stored, but did not live to write into the outbox.
    pub(crate) fn unsettled(&self) -> Option<&Decision> {
        let decision = self.progress.decision.as_ref()?;
        let is_resent = self.decided_in != self.round;
        (decision.verdict.delivers() || (decision.verdict.parks() && !is_resent)).then_some(decision)
    }
}

/// A new row of `edi_evidence`.
#[derive(Debug)]
pub(crate) struct Record<'a> {
    pub(crate) kind: &'a str,
    pub(crate) fingerprint: &'a str,
    pub(crate) result: &'a str,
    pub(crate) detail: &'a str,
    pub(crate) content: &'a [u8],
}

impl<'a> Record<'a> {
    pub(crate) async fn insert(
        &self,
        conn: &mut Conn<'_>,
        request: (i64, i64),
        now: i64,
    ) -> Result<(), Error> {
        conn.run(Self::insert_sql(), &self.args(request, now)).await?;
        Ok(())
    }

    fn insert_sql() -> &'static Sql {
        sql!(
            "INSERT INTO edi_evidence (message_id, revision, kind, fingerprint, recorded_at, result, detail, content)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING"
        )
    }

    fn args(&self, (id, revision): (i64, i64), now: i64) -> [Arg<'a>; 8] {
        [
            Arg::Int(id),
            Arg::Int(revision),
            Arg::Text(self.kind),
            Arg::Text(self.fingerprint),
            Arg::Int(now),
            Arg::Text(self.result),
            Arg::Text(self.detail),
            Arg::Bytes(self.content),
        ]
    }
}

/// Whether a relay's claim is still valid.
pub(crate) async fn is_claimed(conn: &mut Conn<'_>, id: i64, fence: i64) -> Result<bool, Error> {
    let select = sql!("SELECT 1 FROM sender_log WHERE id = $1 AND fence = $2");
    Ok(conn
        .row(select, &[Arg::Int(id), Arg::Int(fence)])
        .await?
        .is_some())
}

/// Ends the wait for an acknowledgment, also if it overtook the receipt.
pub(crate) async fn acknowledged(conn: &mut Conn<'_>, id: i64) -> Result<(), Error> {
    let update = sql!("UPDATE edi_requests SET ack_within = NULL, ack_due_at = NULL WHERE message_id = $1");
    conn.run(update, &[Arg::Int(id)]).await?;
    Ok(())
}
