//! Recognises an interchange that a partner repeats under a new message id.

use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use crate::error::Error;
use crate::interchange::{self, Interchange, Standard};
use crate::store::sql;

/// Each costs statements in a transaction that other requests wait for. Further ones count as one.
const MOST: usize = 1000;

/// An interchange, as the receiver remembers it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    sender: String,
    recipient: String,
    pub(super) control: String,
    content_hash: String,
}

/// What the receiver knew of an interchange.
#[derive(Debug)]
pub(super) enum Known {
    Nothing,
    /// It has come before, and is at this location.
    Content(String),
    /// Its control number has come with other content.
    Number,
}

impl Identity {
    /// Empty for another kind of document. Sorted, so that concurrent transactions lock in the same order.
    pub(super) fn all_in(payload: &[u8]) -> Vec<Self> {
        let (mut all, mut rest) = (Vec::new(), payload);
        for part in interchange::split(payload).take(MOST) {
            if Standard::of(part).is_none() {
                break;
            }
            rest = &rest[part.len()..];
            all.push(Self::of(part));
        }
        if !all.is_empty() && !rest.is_empty() {
            all.push(Self::of(rest));
        }
        all.sort();
        all
    }

    /// Only its content identifies an invalid interchange.
    fn of(bytes: &[u8]) -> Self {
        let content_hash = PayloadHash::of(&interchange::content(bytes)).to_string();
        let (sender, recipient, control) = match Interchange::parse(bytes) {
            Ok(found) => (found.sender, found.recipient, found.control),
            Err(_) => (String::new(), String::new(), content_hash.clone()),
        };
        Self {
            sender,
            recipient,
            control,
            content_hash,
        }
    }

    /// Remembers it. A concurrent transaction with the same control number waits here.
    pub(super) async fn record(
        &self,
        conn: &mut Conn<'_>,
        partner: &str,
        location: &str,
        now: i64,
    ) -> Result<Known, Error> {
        let insert = sql!(
            "INSERT INTO edi_inbox_interchanges
                 (partner, sender, recipient, control, content_hash, variant, received_at, location)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING"
        );
        let select = sql!(
            "SELECT location FROM edi_inbox_interchanges
             WHERE partner = $1 AND sender = $2 AND recipient = $3 AND control = $4 AND content_hash = $5
               AND variant IN ('', $5)"
        );
        let args = |variant| {
            [
                Arg::Text(partner),
                Arg::Text(&self.sender),
                Arg::Text(&self.recipient),
                Arg::Text(&self.control),
                Arg::Text(&self.content_hash),
                Arg::Text(variant),
                Arg::Int(now),
                Arg::Text(location),
            ]
        };
        for (variant, if_new) in [("", Known::Nothing), (&self.content_hash, Known::Number)] {
            if let Some(first) = conn.row(select, &args("")[..5]).await? {
                return Ok(Known::Content(first.text(0)?));
            }
            if conn.run(insert, &args(variant)).await? == 1 {
                return Ok(if_new);
            }
        }
        let first = conn.row(select, &args("")[..5]).await?;
        Ok(Known::Content(first.ok_or(sqlx::Error::RowNotFound)?.text(0)?))
    }
}
