//! Enqueues interchanges with the checks of EDI.

use storybus_sender::Message;
use storybus_sender::outbox::{Conn, Enqueued};

use super::Store;
use super::footprint::Footprint;
use super::own_tables::{open_own_tables, require_own_tables};
use super::references::{Reservation, keep_if_ok, savepoint};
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
        return insert(&mut conn, checks, message, None).await;
    };
    savepoint(&mut conn).await?;
    let result = insert(&mut conn, checks, message, Some(&reservation)).await;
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
    reservation: Option<&Reservation>,
) -> Result<Enqueued, Error> {
    let enqueued = storybus_sender::enqueue(conn.reborrow(), message).await?;
    if let (Enqueued::New { id }, Some(reservation)) = (enqueued, reservation) {
        let (target, key) = (&message.target, message.key.as_str());
        reservation.check_recipient(conn, checks, target).await?;
        reservation.insert(conn, target, id, key).await?;
    }
    Ok(enqueued)
}

/// How many of the first messages have no reference in common: at least one.
fn independent(messages: &[(&Message, Option<Reservation>)]) -> usize {
    let mut all = Footprint::default();
    let reservations = messages.iter().map(|(_, reservation)| reservation);
    reservations
        .take_while(|it| it.as_ref().is_none_or(|it| all.admit(&it.footprint)))
        .count()
}

/// [`insert`] for independent messages, side by side. An error comes with the index of its message.
async fn insert_all(
    conn: &mut Conn<'_>,
    checks: &Checks,
    messages: &[(&Message, Option<Reservation>)],
) -> Result<Vec<Enqueued>, (usize, Error)> {
    // It may be large, and a shared transaction would copy it.
    if let [(message, reservation)] = messages {
        let enqueued = insert(conn, checks, message, reservation.as_ref()).await;
        return Ok(vec![enqueued.map_err(|error| (0, error))?]);
    }
    let (members, rounds) = conn.share(messages.len());
    let mut tasks = Vec::with_capacity(messages.len());
    for (member, (message, reservation)) in members.into_iter().zip(messages) {
        tasks.push(async move { insert(&mut member.conn(), checks, message, reservation.as_ref()).await });
    }
    rounds.run(conn, tasks).await
}

impl Store {
    /// [`enqueue`] for all messages or none, in a separate transaction. An error comes with the
    /// index of its message.
    pub async fn enqueue_together(
        &self,
        checks: &Checks,
        messages: &[Message],
    ) -> Result<Vec<Enqueued>, (usize, Error)> {
        let mut verified = Vec::with_capacity(messages.len());
        for (index, message) in messages.iter().enumerate() {
            verified.push((message, verify(checks, message).map_err(|error| (index, error))?));
        }
        let Some(first) = messages.first() else {
            return Ok(Vec::new());
        };
        let failed = |error| (0, Error::from(error));
        let mut session = open_own_tables(&self.outbox).await.map_err(|error| (0, error))?;
        session.begin_intake(&first.target).await.map_err(failed)?;
        let mut enqueued = Vec::with_capacity(messages.len());
        while enqueued.len() < verified.len() {
            let (start, rest) = (enqueued.len(), &verified[enqueued.len()..]);
            let part = insert_all(&mut session.transaction(), checks, &rest[..independent(rest)]).await;
            enqueued.extend(part.map_err(|(index, error)| (start + index, error))?);
        }
        session.commit().await.map_err(failed)?;
        session.close().await;
        self.outbox.wake();
        Ok(enqueued)
    }
}
