//! Matches acknowledgments to the messages that they are about.

use storybus_sender::Target;
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::Conn;

use crate::crypto::offload;
use crate::error::Error;
use crate::interchange::{self, Acknowledgment, Interchange, Reference};
use crate::receipts::Applied;
use crate::rule;
use crate::store::Store;
use crate::store::references::{Holder, holders};
use crate::store::requests::{self, Record};

/// An interchange is stored with each message that it names, up to this many bytes for a file.
const MAX_COPIES: usize = 16 * 1024 * 1024;
/// In one file. Each takes a transaction, or a line of the log.
const MAX_INTERCHANGES: usize = 10_000;

impl Store {
    /// Stores each acknowledgment in a file of interchanges with the message that it names. The result
    /// has an entry for each, which is an error if it matches no message or several. An invalid
    /// interchange next to valid ones has such an entry, too.
    ///
    /// `target` limits the search to the partner that the file came from.
    pub async fn acknowledge(
        &self,
        target: Option<&Target>,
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
        for (number, (length, reply)) in (1_usize..).zip(parsed) {
            let bytes;
            (bytes, rest) = rest.split_at(length);
            match reply {
                Ok(reply) => {
                    let left = room.checked_sub(length.saturating_mul(reply.acknowledgments.len()));
                    room = left.unwrap_or(room);
                    let content = if left.is_some() { bytes } else { &[] };
                    results.extend(
                        self.store_all(target, &reply, PayloadHash::of(bytes), content)
                            .await?,
                    );
                }
                Err(why) => results.push(Err(invalid(&format!("interchange {number}"), why))),
            }
        }
        Ok(results)
    }

    async fn store_all(
        &self,
        target: Option<&Target>,
        reply: &Interchange,
        hash: PayloadHash,
        content: &[u8],
    ) -> Result<Vec<Result<Applied, Error>>, Error> {
        let mut results = Vec::new();
        // Short transactions, since relays wait for them. Repeating a part changes nothing.
        for part in reply.acknowledgments.chunks(100) {
            let mut turn = self.writer.turn().await?;
            let (now, conn) = (turn.now, &mut turn.conn());
            for acknowledgment in part {
                let found = subject(conn, target, reply, acknowledgment).await?;
                if let Ok((id, applied)) = &found {
                    let fingerprint = format!("{hash} {}", results.len());
                    let record = Record {
                        kind: &applied.kind,
                        fingerprint: &fingerprint,
                        result: applied.result,
                        detail: &applied.detail,
                        content,
                    };
                    record.insert(conn, (*id, 0), now).await?;
                    requests::acknowledged(conn, *id).await?;
                }
                results.push(found.map(|(_, applied)| applied));
            }
            turn.commit().await?;
        }
        Ok(results)
    }
}

/// The message that an acknowledgment is about. The outer error is the database's.
async fn subject(
    conn: &mut Conn<'_>,
    target: Option<&Target>,
    reply: &Interchange,
    acknowledgment: &Acknowledgment,
) -> Result<Result<(i64, Applied), Error>, Error> {
    let mut faults = Vec::new();
    // One number may be meant as a control number or as a document number. Only one message may have it.
    for readings in acknowledgment
        .subjects
        .chunk_by(|one, other| one.value == other.value)
    {
        let mut found: Vec<(&Reference, Holder)> = Vec::new();
        for reading in readings {
            let holders = holders(conn, target, reply, reading).await?;
            found.extend(holders.into_iter().map(|holder| (reading, holder)));
        }
        let Some((reading, holder)) = found.first() else {
            let missing = |it: &Reference| format!("no sent message has {} {}", it.name, it.value);
            faults.extend(readings.iter().map(missing));
            continue;
        };
        let Some((_, other)) = found.iter().find(|(_, other)| other.id != holder.id) else {
            return Ok(Ok((holder.id, applied(acknowledgment, reading, holder))));
        };
        faults.push(format!(
            "both {} and {} have the number {}",
            holder.key, other.key, reading.value
        ));
    }
    if faults.is_empty() {
        faults.push("it has no reference to a document or an interchange".to_owned());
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
