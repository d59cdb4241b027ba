//! The receiver's table in an SQLite file of its own, for a receiver without an application database.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use storybus_protocol::time::Millis;
use storybus_sender::Outbox;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::{Arg, Row, Session, Sql};

use super::SCHEMA;
use super::message::{Arrival, Incoming};
use super::reply::{Kind, Reply, allowed_url};
use crate::error::Error;
use crate::partner::Partner;
use crate::store::sql;
use crate::store::writer::Writer;

/// Remembers the messages that were received. Concurrent calls share commits.
#[derive(Debug, Clone)]
pub struct Inbox(Writer);

impl Inbox {
    /// Opens the file, or creates it.
    pub async fn open(file: &Path) -> Result<Self, Error> {
        let database = Outbox::open(&file.to_string_lossy())?;
        let mut session = Session::open(&database).await?;
        for script in ["PRAGMA journal_mode = WAL", SCHEMA] {
            session.conn().script(script, script).await?;
        }
        session.close().await;
        Ok(Self(Writer::start(database)))
    }

    /// [`Incoming::record`], and the commit. An asynchronous MDN is not due before [`Self::processed`].
    pub async fn record(&self, message: &Incoming, location: &str) -> Result<(Arrival, Reply), Error> {
        let mut turn = self.0.turn().await?;
        let recorded = message.record(turn.conn(), location).await?;
        if recorded.0 == Arrival::New {
            set_due(&mut turn.conn(), &recorded.1, false).await?;
        }
        turn.commit().await?;
        Ok(recorded)
    }

    /// Notes that a recorded message is completely processed, so that its asynchronous MDN is due.
    /// Call it before answering the request.
    pub async fn processed(&self, reply: &Reply) -> Result<(), Error> {
        self.commit_due(reply, true).await
    }

    /// Whether a message was recorded with this location.
    pub async fn has_location(&self, location: &str) -> Result<bool, Error> {
        let select = sql!("SELECT 1 FROM edi_inbox WHERE location = $1");
        Ok(!self.query(select, &[Arg::Text(location)]).await?.is_empty())
    }

    /// Up to 1,000 asynchronous MDNs that are due and that the partner has not taken, of messages from this period.
    pub async fn unposted(
        &self,
        partner: &Arc<Partner>,
        received: Range<Millis>,
    ) -> Result<Vec<Reply>, Error> {
        let select = sql!(
            "SELECT receipt_url, receipt, wire_id FROM edi_inbox
             WHERE sender = $1 AND recipient = $2 AND receipt_url IS NOT NULL AND received_at >= $3 AND received_at < $4
             ORDER BY received_at DESC LIMIT 1000"
        );
        let (sender, recipient) = partner.agreement.inbox_names();
        let args = [
            Arg::Text(&sender),
            Arg::Text(&recipient),
            Arg::Int(received.start.0),
            Arg::Int(received.end.0),
        ];
        let mut replies = Vec::new();
        for row in self.query(select, &args).await? {
            if let Some(url) = allowed_url(partner, &row.text(0)?) {
                replies.push(Reply(Kind::Asynchronous {
                    mdn: row.bytes(1)?.into(),
                    partner: partner.clone(),
                    url,
                    wire_id: row.text(2)?,
                }));
            }
        }
        Ok(replies)
    }

    /// Notes that the partner has taken an asynchronous MDN.
    pub async fn posted(&self, reply: &Reply) -> Result<(), Error> {
        self.commit_due(reply, false).await
    }

    async fn commit_due(&self, reply: &Reply, is_due: bool) -> Result<(), Error> {
        if reply.is_asynchronous() {
            let mut turn = self.0.turn().await?;
            set_due(&mut turn.conn(), reply, is_due).await?;
            turn.commit().await?;
        }
        Ok(())
    }

    /// Forgets the messages that came before this time. A repetition of one is then a new message.
    pub async fn forget(&self, before: Millis) -> Result<(), Error> {
        let delete = sql!(
            "DELETE FROM edi_inbox
             WHERE rowid IN (SELECT rowid FROM edi_inbox WHERE received_at < $1 LIMIT 500) RETURNING 1"
        );
        while !self.query(delete, &[Arg::Int(before.0)]).await?.is_empty() {}
        Ok(())
    }

    async fn query(&self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<Row>, Error> {
        let mut turn = self.0.turn().await?;
        let rows = turn.conn().rows(sql, args).await?;
        turn.commit().await?;
        Ok(rows)
    }
}

/// A row has a `receipt_url` only while its MDN is due.
async fn set_due(conn: &mut Conn<'_>, reply: &Reply, is_due: bool) -> Result<(), Error> {
    let Kind::Asynchronous {
        mdn,
        partner,
        url,
        wire_id,
    } = &reply.0
    else {
        return Ok(());
    };
    let update = sql!(
        "UPDATE edi_inbox SET receipt_url = $5
         WHERE sender = $1 AND recipient = $2 AND wire_id = $3 AND receipt = $4"
    );
    let (sender, recipient) = partner.agreement.inbox_names();
    let args = [
        Arg::Text(&sender),
        Arg::Text(&recipient),
        Arg::Text(wire_id),
        Arg::Bytes(mdn),
        Arg::TextOrNull(is_due.then_some(url.as_str())),
    ];
    conn.run(update, &args).await?;
    Ok(())
}
