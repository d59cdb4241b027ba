//! A verified message, and its record in the receiver's table.

use std::fmt;

use bytes::Bytes;
use storybus_sender::Target;
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;
use url::Url;

use super::interchanges::{Identity, Known};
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
    /// The request as it came, with the header fields of MIME and AS2. Its signature proves the origin.
    pub request: Bytes,
    /// The partner's further names in the configuration, as for other kinds of documents.
    pub(crate) other_targets: Vec<Target>,
    pub(super) interchanges: Vec<Identity>,
    pub(super) hash: PayloadHash,
    /// Equal bytes from or for other parties, or for another purpose, are no copy. Empty in AS2.
    pub(super) addressing: String,
    pub(super) receipt: Bytes,
    pub(super) origin: Origin,
}

/// Whether a message, or its interchanges, have come before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recognition {
    /// No: process it in this transaction.
    New,
    /// Yes: its id with the same payload, or all its interchanges under another id.
    Repeated {
        /// What was recorded with it the first time.
        location: String,
    },
    /// In part: a control number has come with other content, or only some of its interchanges are
    /// new. Or another kind of document repeats its bytes within `hold_copies`.
    ///
    /// The reply is a receipt, so keep the payload in this transaction, for a person to decide.
    Held {
        /// Why, for people.
        reason: String,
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

    /// Whether the partner's settings have `keep_file_names`.
    #[must_use]
    pub fn keeps_file_name(&self) -> bool {
        self.origin.partner.keeps_file_names
    }

    /// `as2` or `as4`.
    #[must_use]
    pub fn protocol(&self) -> &'static str {
        self.origin.partner.protocol()
    }

    /// The AS2 names or AS4 party ids: the partner's, and ours.
    #[must_use]
    pub fn names(&self) -> (&str, &str) {
        self.origin.partner.agreement.names()
    }

    /// The `Message-ID` without angle brackets, or the `eb:MessageId`.
    #[must_use]
    pub fn wire_id(&self) -> &str {
        &self.origin.wire_id
    }

    /// Records both names, the id, the interchanges and the receipt in the caller's transaction.
    /// Send the reply only after the commit. A concurrent copy waits here until then.
    ///
    /// `location` notes where the application keeps the payload.
    pub async fn recognise<'c>(
        &self,
        transaction: impl Into<Conn<'c>>,
        location: &str,
    ) -> Result<(Recognition, Reply), Error> {
        let (mut conn, now) = (transaction.into().in_transaction(), self.origin.partner.now().0);
        let (arrival, reply, _) = self.record_at(&mut conn, location, now).await?;
        Ok((arrival, reply))
    }

    /// Also says whether its id is new.
    pub(super) async fn record_at(
        &self,
        conn: &mut Conn<'_>,
        location: &str,
        now: i64,
    ) -> Result<(Recognition, Reply, bool), Error> {
        let insert = sql!(
            "INSERT INTO edi_inbox (sender, recipient, wire_id, payload_hash, received_at, location, receipt_url, receipt)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING"
        );
        let select = sql!(
            "SELECT payload_hash, location, receipt FROM edi_inbox
             WHERE sender = $1 AND recipient = $2 AND wire_id = $3"
        );
        let relocate =
            sql!("UPDATE edi_inbox SET location = $4 WHERE sender = $1 AND recipient = $2 AND wire_id = $3");
        let origin = &self.origin;
        let (sender, recipient) = origin.partner.agreement.inbox_names();
        let args = [
            Arg::Text(&sender),
            Arg::Text(&recipient),
            Arg::Text(&origin.wire_id),
            Arg::Bytes(&self.hash.0),
            Arg::Int(now),
            Arg::Text(location),
            Arg::TextOrNull(origin.receipt_url.as_ref().map(Url::as_str)),
            Arg::Bytes(&self.receipt),
        ];
        if conn.run(insert, &args).await? == 1 {
            let arrival = self.record_interchanges(conn, &args[..4], location, now).await?;
            if let Recognition::Repeated { location } = &arrival {
                conn.run(relocate, &[args[0], args[1], args[2], Arg::Text(location)])
                    .await?;
            }
            return Ok((arrival, origin.reply(self.receipt.clone()), true));
        }
        let first = conn
            .row(select, &args[..3])
            .await?
            .ok_or(sqlx::Error::RowNotFound)?;
        if first.bytes(0)? != self.hash.0 {
            return Ok((Recognition::Conflict, origin.conflict(), false));
        }
        let stored = Bytes::from(first.bytes(2)?);
        let receipt = if stored.is_empty() {
            self.receipt.clone()
        } else {
            stored
        };
        Ok((
            Recognition::Repeated {
                location: first.text(1)?,
            },
            origin.reply(receipt),
            false,
        ))
    }

    /// A document without control numbers is known only by its bytes, which a partner may repeat on purpose.
    async fn record_bytes(
        &self,
        conn: &mut Conn<'_>,
        location: &str,
        now: i64,
    ) -> Result<Recognition, Error> {
        // A concurrent copy waits for this row.
        let insert = sql!(
            "INSERT INTO edi_inbox_interchanges AS known
                (partner, sender, recipient, control, variant, content_hash, received_at, location)
            VALUES ($1, '', $2, $3, '', $3, $4, $5)
            ON CONFLICT (partner, sender, recipient, control, variant)
            DO UPDATE SET received_at = $4, location = $5 WHERE known.received_at <= $6"
        );
        let select = sql!(
            "SELECT location FROM edi_inbox_interchanges
            WHERE partner = $1 AND sender = '' AND recipient = $2 AND control = $3"
        );
        let (window, (partner, ours), hash) = (
            self.origin.partner.hold_copies,
            self.names(),
            format!("{}{}", self.hash, self.addressing),
        );
        let args = [
            Arg::Text(partner),
            Arg::Text(ours),
            Arg::Text(&hash),
            Arg::Int(now),
            Arg::Text(location),
            Arg::Int(now.saturating_sub(crate::millis(window))),
        ];
        if window.is_zero() || conn.run(insert, &args).await? == 1 {
            return Ok(Recognition::New);
        }
        let first = conn
            .row(select, &args[..3])
            .await?
            .ok_or(sqlx::Error::RowNotFound)?
            .text(0)?;
        Ok(Recognition::Held {
            reason: format!("the same bytes have come under another id, as {first}"),
        })
    }

    /// `message` has both names, the id and the payload's hash.
    async fn record_interchanges(
        &self,
        conn: &mut Conn<'_>,
        message: &[Arg<'_>],
        location: &str,
        now: i64,
    ) -> Result<Recognition, Error> {
        let same_payload = sql!(
            "SELECT location FROM edi_inbox
             WHERE payload_hash = $4 AND sender = $1 AND recipient = $2 AND wire_id <> $3 LIMIT 1"
        );
        if self.interchanges.is_empty() {
            return self.record_bytes(conn, location, now).await;
        }
        // This also finds what was received before interchanges were recorded.
        if let Some(first) = conn.row(same_payload, message).await? {
            return Ok(Recognition::Repeated {
                location: first.text(0)?,
            });
        }
        let (mut repeated, mut reused, mut has_new) = (None, None, false);
        for interchange in &self.interchanges {
            let known = interchange.record(conn, self.names().0, location, now).await?;
            has_new |= !matches!(known, Known::Content(_));
            match known {
                Known::Content(location) => repeated = Some((&interchange.control, location)),
                Known::Number if !self.origin.partner.reuses_control_numbers => {
                    reused = Some(&interchange.control)
                }
                Known::Number | Known::Nothing => {}
            }
        }
        Ok(match (reused, repeated) {
            (Some(control), _) => Recognition::Held {
                reason: format!("the control number {control} has come before, with other content"),
            },
            (None, Some((control, _))) if has_new => Recognition::Held {
                reason: format!("it has new interchanges, and repeats the interchange {control:.14}"),
            },
            (None, Some((_, location))) => Recognition::Repeated { location },
            (None, None) => Recognition::New,
        })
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
