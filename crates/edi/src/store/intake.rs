//! Enqueues interchanges with the checks of EDI.

use std::path::{Path, PathBuf};

use storybus_sender::outbox::{Conn, Enqueued};
use storybus_sender::{Key, Message};

use super::footprint::Footprint;
use super::own_tables::{open_own_tables, require_own_tables};
use super::references::{Reservation, keep_if_ok, savepoint};
use super::{Store, files};
use crate::checks::Checks;
use crate::error::Error;

/// Verifies an interchange, reserves its references and enqueues it, in the caller's transaction.
///
/// It is [`storybus_sender::enqueue`] with the checks of EDI, and needs an open transaction. After
/// [`Error::Refused`] nothing is written, and the transaction can go on.
pub async fn enqueue<'c>(
    transaction: impl Into<Conn<'c>>,
    checks: &Checks,
    message: &Message,
) -> Result<Enqueued, Error> {
    let mut conn = transaction.into().in_transaction();
    require_own_tables(&mut conn).await?;
    let Some(reservation) = verify(checks, message)? else {
        return Ok(files::enqueue(&mut conn, checks, message, None).await?.0);
    };
    savepoint(&mut conn).await?;
    let result = insert(&mut conn, checks, message, &reservation).await;
    keep_if_ok(&mut conn, result).await
}

/// `None`: it is no interchange, and need not be one.
fn verify(checks: &Checks, message: &Message) -> Result<Option<Reservation>, Error> {
    message
        .check()
        .map_err(|invalid| Error::Enqueue(invalid.into()))?;
    if checks.is_other_format(&message.body) {
        return Ok(None);
    }
    let (interchange, _) = checks.verify(&message.target, Some(message.key.as_str()), &message.body)?;
    Ok(Some(Reservation::new(&interchange, checks)))
}

/// A refusal leaves rows that must be undone.
async fn insert(
    conn: &mut Conn<'_>,
    checks: &Checks,
    message: &Message,
    reservation: &Reservation,
) -> Result<Enqueued, Error> {
    let enqueued = storybus_sender::enqueue(conn.reborrow(), message).await?;
    if let Enqueued::New { id } = enqueued {
        let (target, key) = (&message.target, message.key.as_str());
        reservation.check_recipient(conn, checks, target).await?;
        reservation.insert(conn, target, id, key).await?;
    }
    Ok(enqueued)
}

/// A verified message of a batch.
struct Verified<'a> {
    message: &'a Message,
    path: Option<&'a Path>,
    /// `None`: it is no interchange.
    reservation: Option<Reservation>,
    is_known_file: bool,
}

impl Verified<'_> {
    /// Returns its key too, if the outbox has it under another one.
    async fn insert(&self, conn: &mut Conn<'_>, checks: &Checks) -> Result<(Enqueued, Option<Key>), Error> {
        match &self.reservation {
            Some(reservation) => Ok((insert(conn, checks, self.message, reservation).await?, None)),
            None => files::enqueue(conn, checks, self.message, self.path).await,
        }
    }
}

/// How many of the first messages do not depend on each other: at least one.
fn independent(messages: &[Verified<'_>]) -> usize {
    let mut all = Footprint::default();
    let fits = |it: &&Verified<'_>| {
        !it.is_known_file && it.reservation.as_ref().is_none_or(|it| all.admit(&it.footprint))
    };
    messages.iter().take_while(fits).count().max(1)
}

/// Inserts independent messages side by side. An error comes with the index of its message.
async fn insert_all(
    conn: &mut Conn<'_>,
    checks: &Checks,
    messages: &[Verified<'_>],
) -> Result<Vec<(Enqueued, Option<Key>)>, (usize, Error)> {
    // It may be large, and a shared transaction would copy it.
    if let [only] = messages {
        return Ok(vec![only.insert(conn, checks).await.map_err(|error| (0, error))?]);
    }
    let (members, rounds) = conn.share(messages.len());
    let mut tasks = Vec::with_capacity(messages.len());
    for (member, message) in members.into_iter().zip(messages) {
        tasks.push(async move { message.insert(&mut member.conn(), checks).await });
    }
    rounds.run(conn, tasks).await
}

impl Store {
    /// [`enqueue`] for all messages or none, in a separate transaction. An error comes with the
    /// index of its message.
    ///
    /// A file that returns to earlier content has another key in the outbox, which its message then gets.
    pub async fn enqueue_together(
        &self,
        checks: &Checks,
        messages: &mut [Message],
    ) -> Result<Vec<Enqueued>, (usize, Error)> {
        self.enqueue_files(checks, messages, &[]).await
    }

    /// [`enqueue_together`](Self::enqueue_together) with the absolute path of each message's file. A file that
    /// comes again from its path with the same bytes is a repetition, whatever came from other paths meanwhile.
    pub async fn enqueue_files(
        &self,
        checks: &Checks,
        messages: &mut [Message],
        paths: &[Option<PathBuf>],
    ) -> Result<Vec<Enqueued>, (usize, Error)> {
        let mut verified = Vec::with_capacity(messages.len());
        for (index, message) in messages.iter().enumerate() {
            verified.push(Verified {
                message,
                path: paths.get(index).and_then(Option::as_deref),
                reservation: verify(checks, message).map_err(|error| (index, error))?,
                is_known_file: false,
            });
        }
        let Some(first) = messages.first() else {
            return Ok(Vec::new());
        };
        let failed = |error| (0, Error::from(error));
        let mut session = open_own_tables(&self.outbox).await.map_err(|error| (0, error))?;
        session.begin_intake(&first.target).await.map_err(failed)?;
        let known = files::find_known(&mut session.transaction(), checks, messages).await;
        for (message, is_known) in verified.iter_mut().zip(known.map_err(|error| (0, error))?) {
            message.is_known_file = is_known;
        }
        let mut enqueued = Vec::with_capacity(messages.len());
        while enqueued.len() < verified.len() {
            let (start, rest) = (enqueued.len(), &verified[enqueued.len()..]);
            let part = insert_all(&mut session.transaction(), checks, &rest[..independent(rest)]).await;
            enqueued.extend(part.map_err(|(index, error)| (start + index, error))?);
        }
        session.commit().await.map_err(failed)?;
        session.close().await;
        self.outbox.wake();
        let (enqueued, keys): (Vec<_>, Vec<_>) = enqueued.into_iter().unzip();
        for (message, key) in messages.iter_mut().zip(keys) {
            if let Some(key) = key {
                message.key = key;
            }
        }
        Ok(enqueued)
    }
}
