//! The idempotent receiver: each message is processed once, and each repetition gets the same receipt.
//!
//! An application records a message in the transaction that processes it, and answers after the
//! commit. A rollback leaves the message's id unused. [`SCHEMA`] creates the tables.
//!
//! ```no_run
//! use sqlx::{Connection, PgConnection};
//! use storybus_edi::receiver::{Recognition, Receiver, Reply};
//!
//! # async fn book(_: &mut PgConnection, _: &[u8]) {}
//! # async fn hold(_: &mut PgConnection, _: &[u8], _: &str) {}
//! async fn handle(
//!     receiver: &Receiver,
//!     database: &mut PgConnection,
//!     request: http::Request<bytes::Bytes>,
//! ) -> Result<Reply, Box<dyn std::error::Error>> {
//!     let message = match receiver.open(request.headers(), request.body().clone()).await {
//!         Ok(message) => message,
//!         Err(rejected) => return Ok(rejected.reply),
//!     };
//!     let mut transaction = database.begin().await?;
//!     let (arrival, reply) = message.recognise(&mut *transaction, "orders").await?;
//!     match arrival {
//!         Recognition::New => book(&mut transaction, &message.payload).await,
//!         Recognition::Held { reason } => hold(&mut transaction, &message.payload, &reason).await,
//!         Recognition::Repeated { .. } | Recognition::Conflict => {}
//!     }
//!     transaction.commit().await?;
//!     // Answer with `reply.response()`, then call `reply.post()` for an asynchronous MDN.
//!     Ok(reply)
//! }
//! ```

mod inbox;
mod interchanges;
mod message;
mod open;
mod origin;
mod reply;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

pub use self::inbox::{HELD, Inbox, Recorded};
pub use self::message::{Incoming, Recognition};
pub use self::reply::{Rejected, Reply};
pub use crate::as2::incoming::MAX_REQUEST;
use crate::as2::names;
use crate::crypto::offload;
use crate::error::ConfigError;
pub use crate::format::soap::ebms::Collaboration;
use crate::format::soap::package::{RELATED, SOAP_XML};
use crate::http_entity::entity;
use crate::partner::Partner;

/// The SQL that creates the receiver's tables or brings them up to date, on SQLite and on PostgreSQL.
pub const SCHEMA: &str = concat!(
    include_str!("../../migrations/0001_receiver.sql"),
    include_str!("../../migrations/0002_receiver.sql"),
);

/// Verifies and decrypts the messages of known partners.
#[derive(Debug)]
pub struct Receiver {
    /// By the partner's AS2 name and ours.
    partners: BTreeMap<(String, String), Arc<Partner>>,
    all: Arc<[Arc<Partner>]>,
}

impl Receiver {
    /// Fails if two partners have the same pair of AS2 names.
    pub fn new(all: &[Arc<Partner>]) -> Result<Self, ConfigError> {
        let mut partners = BTreeMap::new();
        for partner in all.iter().filter(|it| it.agreement.as2().is_some()) {
            if let Some(other) = partners.insert(partner.agreement.inbox_names(), partner.clone()) {
                let why = format!(
                    "{} and {} have the same AS2 names, so a receiver cannot tell them apart: \
                     agree on different names, or give it a file with only one of them",
                    other.target, partner.target
                );
                return Err(ConfigError::new("as2.to", why));
            }
        }
        Ok(Self {
            partners,
            all: all.into(),
        })
    }

    /// Refuses what the headers alone show to be from a stranger. Call it before reading a large body.
    /// `None`: the request looks like AS4, which names its sender only in the body.
    pub fn admit(&self, headers: &HeaderMap) -> Result<Option<&Arc<Partner>>, Box<Rejected>> {
        let head = entity(headers, &[]);
        if head.header("as2-from").is_some() || !matches!(head.media_type().as_str(), RELATED | SOAP_XML) {
            return self.partner(headers).map(Some);
        }
        if self.all.iter().all(|it| it.agreement.as4().is_none()) {
            return Err(Rejected::http(
                StatusCode::FORBIDDEN,
                "no AS4 partner is configured",
            ));
        }
        Ok(None)
    }

    /// The AS2 partner that a request claims to come from.
    pub fn partner(&self, headers: &HeaderMap) -> Result<&Arc<Partner>, Box<Rejected>> {
        let name = |header| Some(names::unquote(headers.get(header)?.to_str().ok()?.trim()));
        let Some(names) = name("as2-from").zip(name("as2-to")) else {
            return Err(Rejected::http(
                StatusCode::BAD_REQUEST,
                "this is not an AS2 message, since AS2-From or AS2-To is missing, and not AS4 with SOAP 1.2",
            ));
        };
        self.partners.get(&names).ok_or_else(|| {
            let why = format!(
                "no partner is configured for AS2 messages from {:.130} to {:.130}; names are case-sensitive",
                names.0, names.1
            );
            Rejected::http(StatusCode::FORBIDDEN, &why)
        })
    }

    /// Decrypts and verifies a request. It stores nothing.
    pub async fn open(&self, headers: &HeaderMap, body: Bytes) -> Result<Incoming, Box<Rejected>> {
        let (partner, headers) = (self.admit(headers)?.cloned(), headers.clone());
        if body.len() > MAX_REQUEST {
            return Err(Rejected::http(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the request is larger than 24 MiB",
            ));
        }
        let all = self.all.clone();
        offload(move || match partner {
            Some(partner) => open::as2(&all, &partner, &entity(&headers, &body)),
            None => open::as4(&all, &entity(&headers, &body)),
        })
        .await
    }
}
