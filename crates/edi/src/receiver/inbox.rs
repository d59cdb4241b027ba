//! The receiver's table in an SQLite file of its own, for a receiver without an application database.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use storybus_protocol::time::Millis;
use storybus_sender::Outbox;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::{Arg, Row, Session, Sql};

use super::SCHEMA;
use super::message::{Incoming, Recognition};
use super::reply::{Kind, Reply, allowed_url};
use crate::error::Error;
use crate::partner::Partner;
use crate::store::sql;
use crate::store::writer::Writer;

/// What the location of an [`Recognition::Held`] begins with.
pub const HELD: &str = ".held/";

/// A message that an inbox remembers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recorded {
    /// When it came.
    pub received_at: Millis,
    /// The partner's AS2 name or AS4 party id.
    pub from: String,
    /// Ours.
    pub to: String,
    /// Its `Message-ID` or `eb:MessageId`.
    pub wire_id: String,
    /// Where its payload was put.
    pub location: String,
    /// Whether an earlier message had the same interchanges. The location is that one's.
    pub is_repetition: bool,
}

/// Remembers the messages that were received. Concurrent calls share commits.
#[derive(Debug, Clone)]
pub struct Inbox(Writer);

impl Inbox {
    /// Where `storybus receive` keeps the file in its directory.
    pub const FILE: &str = ".storybus/inbox.db";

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

    /// [`Incoming::recognise`], and the commit. An asynchronous MDN is not due before [`Self::processed`].
    /// A held message is recorded with [`HELD`] before its location.
    pub async fn recognise(&self, message: &Incoming, location: &str) -> Result<(Recognition, Reply), Error> {
        let mut turn = self.0.turn().await?;
        let (now, conn) = (message.origin.partner.now().0, &mut turn.conn());
        let (arrival, reply, has_new_id) = message.record_at(conn, location, now).await?;
        if has_new_id {
            set_due(conn, &reply, false).await?;
        }
        if matches!(arrival, Recognition::Held { .. }) {
            for update in [
                sql!(
                    "UPDATE edi_inbox SET location = $3 || location WHERE location = $1 AND received_at = $2"
                ),
                sql!(
                    "UPDATE edi_inbox_interchanges SET location = $3 || location WHERE location = $1 AND received_at = $2"
                ),
            ] {
                conn.run(update, &[Arg::Text(location), Arg::Int(now), Arg::Text(HELD)])
                    .await?;
            }
        }
        turn.commit().await?;
        Ok((arrival, reply))
    }

    /// Notes that a recorded message is completely processed, so that its asynchronous MDN is due.
    /// Call it before answering the request.
    pub async fn processed(&self, reply: &Reply) -> Result<(), Error> {
        self.commit_due(reply, true).await
    }

    /// The latest messages in an inbox's file, the newest first. A receiver may be running.
    pub async fn list(file: &Path, limit: u32) -> Result<Vec<Recorded>, Error> {
        let select = sql!(
            "SELECT received_at, sender, recipient, wire_id, location,
                 (SELECT count(*) FROM edi_inbox AS first WHERE first.location = i.location AND first.rowid < i.rowid)
             FROM edi_inbox AS i ORDER BY received_at DESC, rowid DESC LIMIT $1"
        );
        let mut session = Session::open(&Outbox::open(&file.to_string_lossy())?).await?;
        let rows = session.conn().rows(select, &[Arg::Int(limit.into())]).await;
        session.close().await;
        // An AS4 party id is stored after its type.
        let bare = |name: String| name.rsplit('\t').next().unwrap_or_default().to_owned();
        let read = |row: &Row| {
            Ok(Recorded {
                received_at: Millis(row.int(0)?),
                from: bare(row.text(1)?),
                to: bare(row.text(2)?),
                wire_id: row.text(3)?,
                location: row.text(4)?,
                is_repetition: row.int(5)? > 0,
            })
        };
        rows?.iter().map(read).collect()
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
        let mut turn = self.0.turn().await?;
        // A connection that only reads leaves SQLite's log empty. A cleanup of empty files would delete that
        // log, and with it the next messages' records.
        turn.conn().run(sql!("PRAGMA user_version = 0"), &[]).await?;
        let rows = turn.conn().rows(select, &args).await?;
        turn.commit().await?;
        let mut replies = Vec::new();
        for row in rows {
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
        let messages = sql!(
            "DELETE FROM edi_inbox
             WHERE rowid IN (SELECT rowid FROM edi_inbox WHERE received_at < $1 LIMIT 500) RETURNING 1"
        );
        let interchanges = sql!(
            "DELETE FROM edi_inbox_interchanges
             WHERE rowid IN (SELECT rowid FROM edi_inbox_interchanges WHERE received_at < $1 LIMIT 500) RETURNING 1"
        );
        for delete in [messages, interchanges] {
            while !self.query(delete, &[Arg::Int(before.0)]).await?.is_empty() {}
        }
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
