//! A verified message, and its record in the receiver's table.

use std::fmt;

use bytes::Bytes;
use storybus_sender::Target;
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;
use url::Url;

use super::origin::Origin;
use super::reply::Reply;
use crate::error::Error;
use crate::format::soap::ebms::Collaboration;
use crate::store::sql;

/// A message that was decrypted and verified.
pub struct Incoming {
    /// The document, byte for byte.
    pub payload: Bytes,
    /// Its media type, in lower case.
    pub content_type: String,
    /// The name that the partner gave it. Never use it as a path.
    pub file_name: Option<String>,
    /// The partner asked for its MDN at a server that its configuration does not name. The MDN is
    /// in the HTTP answer instead.
    pub has_unknown_receipt_url: bool,
    /// What an AS4 message is for.
    pub collaboration: Option<Collaboration>,
    pub(super) hash: PayloadHash,
    pub(super) receipt: Bytes,
    pub(super) origin: Origin,
}

/// Whether a message has come before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Arrival {
    /// No: process it in this transaction.
    New,
    /// Yes, with the same payload.
    Repeated {
        /// What was recorded with it the first time.
        location: String,
    },
    /// Its id has come with another payload. The reply is an error.
    Conflict,
}

impl Incoming {
    /// The partner's name in the configuration.
    #[must_use]
    pub fn partner(&self) -> &Target {
        &self.origin.partner.target
    }

    /// The `Message-ID` without angle brackets, or the `eb:MessageId`.
    #[must_use]
    pub fn wire_id(&self) -> &str {
        &self.origin.wire_id
    }

    /// Records both names, the id, the payload's hash and the receipt in the caller's transaction.
    /// Send the reply only after the commit. A concurrent copy waits here until then.
    ///
    /// `location` notes where the application keeps the payload.
    pub async fn record<'c>(
        &self,
        transaction: impl Into<Conn<'c>>,
        location: &str,
    ) -> Result<(Arrival, Reply), Error> {
        let insert = sql!(
            "INSERT INTO edi_inbox (sender, recipient, wire_id, payload_hash, received_at, location, receipt_url, receipt)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING"
        );
        let select = sql!(
            "SELECT payload_hash, location, receipt FROM edi_inbox
             WHERE sender = $1 AND recipient = $2 AND wire_id = $3"
        );
        let (origin, mut conn) = (&self.origin, transaction.into().in_transaction());
        let (sender, recipient) = origin.partner.agreement.inbox_names();
        let args = [
            Arg::Text(&sender),
            Arg::Text(&recipient),
            Arg::Text(&origin.wire_id),
            Arg::Bytes(&self.hash.0),
            Arg::Int(origin.partner.now().0),
            Arg::Text(location),
            Arg::TextOrNull(origin.receipt_url.as_ref().map(Url::as_str)),
            Arg::Bytes(&self.receipt),
        ];
        if conn.run(insert, &args).await? == 1 {
            return Ok((Arrival::New, origin.reply(self.receipt.clone())));
        }
        let first = conn
            .row(select, &args[..3])
            .await?
            .ok_or(sqlx::Error::RowNotFound)?;
        if first.bytes(0)? != self.hash.0 {
            return Ok((Arrival::Conflict, origin.conflict()));
        }
        let stored = Bytes::from(first.bytes(2)?);
        let receipt = if stored.is_empty() {
            self.receipt.clone()
        } else {
            stored
        };
        Ok((
            Arrival::Repeated {
                location: first.text(1)?,
            },
            origin.reply(receipt),
        ))
    }
}

/// Without the payload, which must not reach a log.
impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Incoming")
            .field(self.partner())
            .field(&self.wire_id())
            .finish()
    }
}
