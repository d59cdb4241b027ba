//! Matches acknowledgments to the messages that they are about.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use storybus_sender::Target;
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::extension::Arg;
use storybus_sender::outbox::{ArrivalStatus, Conn, State};

use crate::crypto::offload;
use crate::error::Error;
use crate::interchange::document::without_zeros;
use crate::interchange::element::is_document_number;
use crate::interchange::{self, Acknowledgment, Interchange, Reference, Status};
use crate::receipts::Applied;
use crate::receiver::Incoming;
use crate::rule;
use crate::store::references::{Holder, holders};
use crate::store::requests::{self, NO_PROOF, PROOF, Record};
use crate::store::targets::TargetSet;
use crate::store::unmatched::ReceivedRejection;
use crate::store::writer::share_of_turn;
use crate::store::{Store, documents, doubts, release, sql};

/// An interchange is stored with each message that it names, up to this many bytes for a file.
const MAX_COPIES: usize = 16 * 1024 * 1024;
/// In one file. Each takes a transaction, or a line of the log.
const MAX_INTERCHANGES: usize = 10_000;

impl Store {
    /// Stores each acknowledgment in a file of interchanges with the message that it names. The result
    /// has an entry for each, which is an error if it matches no message or several. An invalid
    /// interchange next to valid ones has such an entry, too. A pending or parked message whose
    /// arrival an acknowledgment proves is delivered. A rejection without a message is
    /// [kept](Self::unmatched_rejections).
    ///
    /// `target` limits the search to one name. For a message of a receiver, call
    /// [`acknowledge_incoming`](Self::acknowledge_incoming), since a partner may have several names.
    pub async fn acknowledge(
        &self,
        target: Option<&Target>,
        file: &[u8],
    ) -> Result<Vec<Result<Applied, Error>>, Error> {
        self.acknowledge_among(target, &TargetSet::from_iter(target), file)
            .await
    }

    /// [`acknowledge`](Self::acknowledge) for a message that a receiver has opened. It searches the messages
    /// to all of the receiver's partners that have the same parties, and trust the key that has signed.
    pub async fn acknowledge_incoming(
        &self,
        message: &Incoming,
    ) -> Result<Vec<Result<Applied, Error>>, Error> {
        let targets = std::iter::once(message.partner())
            .chain(&message.other_targets)
            .collect();
        self.acknowledge_among(Some(message.partner()), &targets, &message.payload)
            .await
    }

    /// An unmatched rejection is kept under the name `source`.
    async fn acknowledge_among(
        &self,
        source: Option<&Target>,
        targets: &TargetSet,
        file: &[u8],
    ) -> Result<Vec<Result<Applied, Error>>, Error> {
        let copy = file.to_vec();
        let parsed = offload(move || {
            let parse = |bytes: &[u8]| (bytes.len(), Interchange::parse(bytes));
            interchange::split(&copy)
                .take(MAX_INTERCHANGES + 1)
                .map(parse)
                .collect::<Vec<_>>()
        })
        .await;
        let invalid =
            |which: &str, why| Error::refused(rule::MALFORMED, format!("{which} is invalid: {why}"));
        if parsed.len() > MAX_INTERCHANGES {
            return Err(Error::refused(
                rule::MALFORMED,
                "the file has more than 10,000 interchanges; divide it",
            ));
        }
        if let [(_, Err(why))] = &parsed[..] {
            return Err(invalid("the interchange", why.clone()));
        }
        let (mut results, mut rest, mut room) = (Vec::new(), file, MAX_COPIES);
        let mut has_searched = false;
        for (number, (length, reply)) in (1_usize..).zip(parsed) {
            let bytes;
            (bytes, rest) = rest.split_at(length);
            match reply {
                Ok(reply) => {
                    let left = room.checked_sub(length.saturating_mul(reply.acknowledgments.len()));
                    room = left.unwrap_or(room);
                    let content = if left.is_some() { bytes } else { &[] };
                    let hash = PayloadHash::of(bytes);
                    let mut stored = self.store_all(source, targets, &reply, hash, content).await?;
                    if stored.iter().any(Result::is_err)
                        && !std::mem::replace(&mut has_searched, true)
                        && self.lost_attempts.reserve_for(targets).await?
                    {
                        stored = self.store_all(source, targets, &reply, hash, content).await?;
                    }
                    results.extend(stored);
                }
                Err(why) => results.push(Err(invalid(&format!("interchange {number}"), why))),
            }
        }
        self.outbox.wake();
        Ok(results)
    }

    async fn store_all(
        &self,
        source: Option<&Target>,
        targets: &TargetSet,
        reply: &Interchange,
        hash: PayloadHash,
        content: &[u8],
    ) -> Result<Vec<Result<Applied, Error>>, Error> {
        let (mut results, mut latest) = (Vec::new(), BTreeMap::new());
        let mut sent = SentValues::default();
        // Short transactions, since relays wait for them. Repeating a part changes nothing.
        let mut left = reply.acknowledgments.iter();
        while left.len() > 0 {
            let mut turn = self.writer.turn().await?;
            let (now, conn) = (turn.now, &mut turn.conn());
            for acknowledgment in share_of_turn(&mut left) {
                let fingerprint = format!("{hash} {}", results.len());
                let mut found =
                    subject(conn, targets, reply, acknowledgment, &fingerprint, &mut sent).await?;
                if matches!(acknowledgment.status, Status::Rejected | Status::MessagesRejected) {
                    let rejection = ReceivedRejection {
                        target: source,
                        reply,
                        kind: &acknowledgment.kind,
                        fingerprint: &fingerprint,
                    };
                    match &found {
                        Err(Error::Refused { detail, .. }) => {
                            rejection.note_unmatched(conn, detail, now).await?
                        }
                        _ => rejection.note_matched(conn).await?,
                    }
                }
                if let Ok(AcknowledgedMessage {
                    id,
                    revision,
                    applied,
                }) = &mut found
                {
                    if *revision == PROOF && doubts::undo_release(conn, *id).await? {
                        applied.detail += "; WARNING: it was dropped and released, but has arrived. Its numbers are reserved again, unless a replacement has them: then tell the partner";
                    }
                    let record = Record {
                        kind: &applied.kind,
                        fingerprint: &fingerprint,
                        result: applied.result,
                        detail: &applied.detail,
                        content,
                    };
                    record.insert(conn, (*id, *revision), now).await?;
                    requests::acknowledged(conn, *id).await?;
                    if doubts::settle(conn, *id, (&applied.target, &applied.key), now).await? {
                        applied.state = Some(State::Delivered);
                    }
                    latest.insert(*id, results.len());
                }
                results.push(found.map(|found| found.applied));
            }
            turn.commit().await?;
        }
        let mut left = latest.iter();
        while left.len() > 0 {
            let mut turn = self.writer.turn().await?;
            for (id, index) in share_of_turn(&mut left) {
                let Ok(applied) = &mut results[*index] else {
                    continue;
                };
                let all = release::follow_rejections(&mut turn.conn(), *id, (&applied.target, &applied.key))
                    .await?;
                for (arrival, label) in [
                    (ArrivalStatus::Rejected, "rejected"),
                    (ArrivalStatus::MayHaveArrived, "ask the partner about"),
                ] {
                    let numbers = documents::numbers(all.iter().filter(|it| it.arrival == arrival));
                    if applied.result == Status::MessagesRejected.as_str() && !numbers.is_empty() {
                        applied.detail += &format!("; {label}: {numbers}");
                    }
                }
            }
            turn.commit().await?;
        }
        Ok(results)
    }
}

/// The message that an acknowledgment is stored with.
struct AcknowledgedMessage {
    id: i64,
    /// [`PROOF`] or [`NO_PROOF`].
    revision: i64,
    applied: Applied,
}

/// A message that has the number that an acknowledgment names.
struct NumberedMessage<'a> {
    reading: &'a Reference,
    holder: Holder,
    /// The revision under which it has this very acknowledgment already.
    stored_as: Option<i64>,

    /// How many copies may have arrived.
    arrivals: i64,
}

async fn candidates<'a>(
    conn: &mut Conn<'_>,
    targets: &TargetSet,
    reply: &Interchange,
    reading: &'a Reference,
    (kind, fingerprint): (&str, &str),
) -> Result<Vec<NumberedMessage<'a>>, Error> {
    let select = sql!(
        "SELECT (SELECT max(revision) FROM edi_evidence
                WHERE message_id = $1 AND revision IN (0, -1) AND kind = $2 AND fingerprint = $3),
            (SELECT CAST(sum(arrivals) AS BIGINT) FROM edi_requests WHERE message_id = $1), unsure_since
        FROM sender_log WHERE id = $1"
    );

    let mut found = holders(conn, targets, reply, reading).await?;
    if found.is_empty()
        && let Some(wider) = reading.widened()
    {
        found = holders(conn, targets, reply, &wider).await?;
    }
    let mut all = Vec::new();
    for holder in found {
        let args = [Arg::Int(holder.id), Arg::Text(kind), Arg::Text(fingerprint)];
        let Some(row) = conn.row(select, &args).await? else {
            continue;
        };
        all.push(NumberedMessage {
            reading,
            stored_as: row.int_or_null(0)?,

            arrivals: row
                .int_or_null(1)?
                .unwrap_or(0)
                .max(row.int_or_null(2)?.is_some().into()),
            holder,
        });
    }
    Ok(all)
}

/// The values of the message that was read last. An 824 often has many results for one message.
#[derive(Default)]
struct SentValues {
    id: Option<i64>,
    values: BTreeSet<String>,
}

/// Whether an 824 has only the group number of a message, and names something that the message lacks.
/// Another system with the same ids counts its groups by itself.
async fn names_other_document(
    conn: &mut Conn<'_>,
    acknowledgment: &Acknowledgment,
    found: &NumberedMessage<'_>,
    sent: &mut SentValues,
) -> Result<bool, Error> {
    let Some(quoted) = acknowledgment
        .quoted
        .as_ref()
        .filter(|_| found.reading.name == "GS06")
    else {
        return Ok(false);
    };
    if sent.id != Some(found.holder.id) {
        let payload = documents::payload(conn, found.holder.id).await?;
        sent.values = offload(move || interchange::x12_values(&payload)).await;
        sent.id = Some(found.holder.id);
    }
    Ok(!sent.values.contains(without_zeros(&quoted.value)))
}

/// The message that an acknowledgment is about. The outer error is the database's.
async fn subject(
    conn: &mut Conn<'_>,
    targets: &TargetSet,
    reply: &Interchange,
    acknowledgment: &Acknowledgment,
    fingerprint: &str,
    sent: &mut SentValues,
) -> Result<Result<AcknowledgedMessage, Error>, Error> {
    let mut faults = Vec::new();
    // One number may be meant as a control number or as a document number. Only one message may have it.
    for readings in acknowledgment
        .subjects
        .chunk_by(|one, other| one.value == other.value)
    {
        let mut found = Vec::new();
        for reading in readings {
            found.extend(
                candidates(conn, targets, reply, reading, (&acknowledgment.kind, fingerprint)).await?,
            );
        }
        // A correction has taken over the number of its original, which may still get acknowledgments.
        if found.len() > 1
            && readings.iter().all(|it| is_document_number(&it.name))
            && let Some(interchange) = &acknowledgment.interchange
        {
            let named = holders(conn, targets, reply, interchange).await?;
            let is_named = |it: &NumberedMessage<'_>| named.iter().any(|holder| holder.id == it.holder.id);
            if found.iter().any(is_named) {
                found.retain(is_named);
            }
        }
        let rank = |it: &NumberedMessage<'_>| {
            let latest_correction = Reverse(it.holder.is_correction.then_some(it.holder.id));
            (
                it.stored_as.is_none(),
                it.arrivals == 0,
                !it.holder.is_reserved,
                latest_correction,
            )
        };
        found.sort_by_key(rank);
        let Some(best) = found.first() else {
            let missing = |it: &Reference| format!("no sent message has {} {}", it.name, it.value);
            // An 824 without a type has a reading for each kind of invoice.
            let shown = if readings.len() > 2 { 1 } else { readings.len() };
            faults.extend(readings[..shown].iter().map(missing));
            continue;
        };
        let mut others = found.iter().filter(|other| other.holder.id != best.holder.id);
        if let Some(other) = others.clone().find(|other| rank(other) == rank(best)) {
            faults.push(ambiguity(&best.holder, &other.holder, &best.reading.value));
            continue;
        }
        let is_about_other = names_other_document(conn, acknowledgment, best, sent).await?;
        // The "duplicate" of a single copy means that another interchange has used the number.
        let is_proof = !is_about_other
            && best.arrivals > i64::from(acknowledgment.status == Status::Duplicate)
            && !acknowledgment.guesses.contains(&best.reading.value)
            && others.all(|other| other.arrivals == 0);
        let revision = best.stored_as.unwrap_or(if is_proof { PROOF } else { NO_PROOF });
        let mut applied = applied(acknowledgment, best.reading, &best.holder);
        if revision == NO_PROOF {
            applied.detail += "; it may be about another message";
        }
        return Ok(Ok(AcknowledgedMessage {
            id: best.holder.id,
            revision,
            applied,
        }));
    }
    if faults.is_empty() {
        faults.push(match &acknowledgment.quoted {
            Some(Reference { name, value, .. }) => {
                format!("it names only {name} {value}, and no invoice number or group number")
            }
            None => "it has no reference to a document or an interchange".to_owned(),
        });
    }
    let detail = format!(
        "cannot match the {} from {} to {}: {}",
        acknowledgment.kind,
        reply.sender,
        reply.recipient,
        faults.join("; ")
    );
    Ok(Err(Error::refused(rule::UNMATCHED, detail)))
}

fn ambiguity(one: &Holder, other: &Holder, number: &str) -> String {
    if one.target == other.target {
        return format!("both {} and {} have the number {number}", one.key, other.key);
    }
    format!(
        "both {} for {} and {} for {} have the number {number}, so neither is settled: find out which one is meant, \
         and give the file to `storybus outbox receipt --target NAME`",
        one.key, one.target, other.key, other.target
    )
}

fn applied(acknowledgment: &Acknowledgment, subject: &Reference, holder: &Holder) -> Applied {
    let result = acknowledgment.status.as_str();
    let mut detail = format!("{result} {} {}", subject.name, subject.value);
    if !acknowledgment.errors.is_empty() {
        detail += &format!("; error codes: {}", acknowledgment.errors.join(", "));
    }
    Applied {
        target: holder.target.clone(),
        key: holder.key.clone(),
        kind: acknowledgment.kind.clone(),
        result,
        detail,
        state: None,
    }
}
