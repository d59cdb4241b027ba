//! An operator's word about the documents of a finished message: release their numbers, or confirm them.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use storybus_client::text::clean;
use storybus_sender::message::PayloadHash;
use storybus_sender::outbox::extension::Arg;
use storybus_sender::outbox::{ArrivalStatus, Conn, OperatorError};
use storybus_sender::{Key, Target};

use super::documents::{self, CONFIRMED, RELEASED, SentDocument, numbers};
use super::requests::{NO_PROOF, OPERATOR, Record};
use super::{Store, rejections};
use crate::error::Error;
use crate::interchange::Interchange;
use crate::interchange::document::DocumentStatus;
use crate::interchange::element::Element;
use crate::rule;

/// Which documents of a message to release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReleaseScope<'a> {
    /// Those that acknowledgments have rejected. If they single out none, the whole message.
    Rejected,
    /// Those with these numbers, or at positions such as `#2`, whatever the evidence says.
    Documents(&'a [String]),
    /// The whole message, whatever the evidence says.
    All,
}

/// What a release has freed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReleasedNumbers {
    /// How many references.
    pub references: u64,
    /// The numbers of the documents. Empty for a purged message.
    pub documents: Vec<String>,
    /// How many documents keep their numbers.
    pub kept: usize,
}

fn positions(documents: &[SentDocument], fits: impl Fn(&SentDocument) -> bool) -> BTreeSet<usize> {
    (0..documents.len())
        .filter(|position| fits(&documents[*position]))
        .collect()
}

/// The positions of the documents to release, or why the evidence does not tell.
fn choose(documents: &[SentDocument], scope: ReleaseScope<'_>) -> Result<BTreeSet<usize>, String> {
    let with = |status| positions(documents, |it| it.statuses.values().any(|said| *said == status));
    let named = |name: &String| {
        let mut found = positions(documents, |it| it.reference.value == *name);
        let position = name
            .strip_prefix('#')
            .and_then(|digits| digits.parse::<usize>().ok()?.checked_sub(1));
        match (found.pop_first(), found.first()) {
            (Some(one), Some(other)) => Err(format!(
                "has several documents {name}; name one by its position, such as #{} or #{}",
                one + 1,
                other + 1
            )),
            (only, _) => only
                .or(position.filter(|it| *it < documents.len()))
                .ok_or_else(|| format!("has no document {name}; it has {}", numbers(documents))),
        }
    };
    match scope {
        ReleaseScope::Documents(names) => names.iter().map(named).collect(),
        ReleaseScope::All => Ok((0..documents.len()).collect()),
        ReleaseScope::Rejected => {
            let rejected = &with(DocumentStatus::Rejected) | &positions(documents, |it| it.is_released);
            if !rejected.is_empty() {
                Ok(rejected)
            } else if !with(DocumentStatus::Unclear).is_empty()
                || !with(DocumentStatus::InPartialGroup).is_empty()
            {
                Err(
                    "has an acknowledgment that leaves open which documents are rejected; ask the partner"
                        .to_owned(),
                )
            } else if documents.len() > 1 && !with(DocumentStatus::Accepted).is_empty() {
                Err("has several documents, and the partner has accepted them".to_owned())
            } else {
                choose(documents, ReleaseScope::All)
            }
        }
    }
}

/// The sent interchange, with every reference that it has reserved.
async fn sent(conn: &mut Conn<'_>, id: i64, key: &str) -> Result<Option<Interchange>, Error> {
    let select = sql!("SELECT DISTINCT name FROM edi_references WHERE message_key = $1 AND message_id = $2");
    let rows = conn.rows(select, &[Arg::Text(key), Arg::Int(id)]).await?;
    let names = rows
        .iter()
        .map(|row| row.text(0))
        .collect::<Result<Vec<_>, _>>()?;
    let wanted: Vec<_> = names.iter().filter_map(|name| Element::named(name)).collect();
    Ok(Interchange::parse_with(&documents::payload(conn, id).await?, &wanted).ok())
}

/// The references that only the chosen documents have, as a JSON array of value, name and series.
fn own_references(
    sent: &Interchange,
    documents: &[SentDocument],
    is_chosen: impl Fn(&SentDocument) -> bool,
) -> String {
    let references = |chosen| -> BTreeSet<[&str; 3]> {
        let all = sent.documents.iter().zip(documents);
        all.filter(|(_, it)| is_chosen(it) == chosen)
            .flat_map(|(it, _)| {
                sent.references[it.references.clone()]
                    .iter()
                    .chain(&it.former_number)
            })
            .flat_map(|it| {
                [it.series.as_str(), it.original_series()].map(|series| [it.value.as_str(), &it.name, series])
            })
            .collect()
    };
    json!(&references(true) - &references(false)).to_string()
}

/// Frees the numbers of released and clearly rejected documents. The envelope's numbers stay: the
/// partner has seen them.
async fn free_documents(
    conn: &mut Conn<'_>,
    (id, target): (i64, &str),
    sent: &Interchange,
    documents: &[SentDocument],
) -> Result<u64, Error> {
    let update = sql!(
        "UPDATE edi_references SET released = message_id
        WHERE (reference, name, sender, recipient, target, series, released) IN (
            SELECT value ->> 0, value ->> 1, $3, $4, $5, value ->> 2, 0 FROM {rows}) AND message_id = $2"
    );
    let rows = own_references(sent, documents, |it| {
        it.is_released || it.arrival == ArrivalStatus::Rejected
    });
    let args = [
        Arg::Text(&rows),
        Arg::Int(id),
        Arg::Text(&sent.sender),
        Arg::Text(&sent.recipient),
        Arg::Text(target),
    ];
    Ok(conn.run(update, &args).await?)
}

/// Lets the reserved numbers of a message follow its acknowledgments: a clear rejection frees a
/// number, and a contradiction reserves it again unless a correction has it by then. Returns the
/// documents, or none if nothing of the message was ever rejected.
pub(crate) async fn follow_rejections(
    conn: &mut Conn<'_>,
    id: i64,
    (target, key): (&str, &str),
) -> Result<Vec<SentDocument>, Error> {
    let is_rejected = sql!(
        "SELECT 1 FROM edi_evidence WHERE message_id = $1 AND result IN ('rejected', 'messages_rejected') LIMIT 1"
    );
    let reserve = sql!(
        "UPDATE edi_references AS own SET released = 0 WHERE message_key = $3 AND message_id = $2 AND released = $2
            AND (reference, name, series) IN (SELECT value ->> 0, value ->> 1, value ->> 2 FROM {rows})
            AND NOT EXISTS (SELECT 1 FROM edi_references AS r
                WHERE (r.reference, r.name, r.sender, r.recipient, r.target, r.series, r.released)
                    = (own.reference, own.name, own.sender, own.recipient, own.target, own.series, 0))"
    );
    if conn.row(is_rejected, &[Arg::Int(id)]).await?.is_none() {
        return Ok(Vec::new());
    }
    let Some(sent) = sent(conn, id, key).await? else {
        return Ok(Vec::new());
    };
    let documents = documents::report(conn, id, Vec::new(), Some(&sent))
        .await?
        .documents;
    free_documents(conn, (id, target), &sent, &documents).await?;
    let doubtful = own_references(&sent, &documents, |it| {
        !it.is_released && it.arrival == ArrivalStatus::MayHaveArrived
    });
    conn.run(reserve, &[Arg::Text(&doubtful), Arg::Int(id), Arg::Text(key)])
        .await?;
    Ok(documents)
}

/// All references of the key, or those with this number.
async fn free_message(
    conn: &mut Conn<'_>,
    target: &Target,
    key: &Key,
    number: Option<&str>,
) -> Result<u64, Error> {
    let update = sql!(
        "UPDATE edi_references SET released = message_id
        WHERE target = $1 AND message_key = $2 AND released = 0 AND reference = COALESCE($3, reference)
            AND NOT EXISTS (SELECT 1 FROM sender_log WHERE id = message_id AND state IN ('pending', 'parked'))"
    );
    Ok(conn
        .run(
            update,
            &[
                Arg::Text(target.as_str()),
                Arg::Text(key.as_str()),
                Arg::TextOrNull(number),
            ],
        )
        .await?)
}

/// Stores what an operator has stated about the documents at these positions.
async fn record(
    conn: &mut Conn<'_>,
    id: i64,
    (result, detail): (&str, &str),
    about: &BTreeSet<usize>,
    now: i64,
) -> Result<(), Error> {
    let content = about.iter().copied().collect::<Value>().to_string();
    let record = Record {
        kind: OPERATOR,
        fingerprint: &format!("{now} {result} {}", PayloadHash::of(content.as_bytes())),
        result,
        detail: &clean(&format!("{result} {detail}")),
        content: content.as_bytes(),
    };
    record.insert(conn, (id, NO_PROOF), now).await
}

impl Store {
    /// [`release_documents`](Self::release_documents) for [`ReleaseScope::Rejected`]. Returns how many
    /// references it has freed.
    pub async fn release(&self, target: &Target, key: &Key) -> Result<u64, Error> {
        Ok(self
            .release_documents(target, key, ReleaseScope::Rejected)
            .await?
            .references)
    }

    /// Lets other messages use numbers of a delivered, refused or purged message, as the correction of
    /// a rejected invoice must. Its rejection is settled once every document is accepted or released.
    pub async fn release_documents(
        &self,
        target: &Target,
        key: &Key,
        scope: ReleaseScope<'_>,
    ) -> Result<ReleasedNumbers, Error> {
        let entry = match self.outbox.show(target, key).await {
            Ok(entry) if !entry.state.is_final() => return Ok(ReleasedNumbers::default()),
            Err(OperatorError::NotFound { .. }) => return self.release_purged(target, key, scope).await,
            shown => shown?,
        };
        let mut turn = self.writer.turn().await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        let sent = sent(conn, entry.id, &entry.key).await?;
        let mut documents = documents::report(conn, entry.id, entry.findings(), sent.as_ref())
            .await?
            .documents;
        let mut chosen = match choose(&documents, scope) {
            Ok(chosen) => chosen,
            Err(why) => {
                turn.commit().await?;
                return Err(Error::refused(rule::RELEASE_UNCLEAR, format!("{key} {why}")));
            }
        };
        chosen.retain(|position| !std::mem::replace(&mut documents[*position].is_released, true));
        let kept = documents.iter().filter(|it| !it.is_released).count();
        let references = match &sent {
            Some(sent) if kept > 0 => {
                free_documents(conn, (entry.id, &entry.target), sent, &documents).await?
            }
            _ => free_message(conn, target, key, None).await?,
        };
        let released = || chosen.iter().map(|position| &documents[*position]);
        if !chosen.is_empty() {
            record(conn, entry.id, (RELEASED, &numbers(released())), &chosen, now).await?;
        }
        if documents
            .iter()
            .all(|it| it.is_released || it.arrival == ArrivalStatus::Accepted)
        {
            rejections::settle(conn, target, key, now).await?;
        }
        turn.commit().await?;
        // The number of a rejected document counts, although its rejection has freed it before.
        let rejected = released().filter(|it| it.arrival == ArrivalStatus::Rejected);
        Ok(ReleasedNumbers {
            references: references.max(rejected.count() as u64),
            documents: released().map(|it| it.reference.value.clone()).collect(),
            kept,
        })
    }

    /// Its evidence is gone, so only the operator can choose among its documents.
    async fn release_purged(
        &self,
        target: &Target,
        key: &Key,
        scope: ReleaseScope<'_>,
    ) -> Result<ReleasedNumbers, Error> {
        let numbers = match scope {
            ReleaseScope::Documents(numbers) => numbers.iter().map(|it| Some(it.as_str())).collect(),
            ReleaseScope::Rejected | ReleaseScope::All => vec![None],
        };
        let (mut turn, mut released) = (self.writer.turn().await?, ReleasedNumbers::default());
        for number in numbers {
            released.references += free_message(&mut turn.conn(), target, key, number).await?;
        }
        turn.commit().await?;
        Ok(released)
    }

    /// Notes that the partner has accepted what the evidence of a finished message leaves in doubt.
    /// Returns whether anything was in doubt.
    pub async fn confirm_documents(
        &self,
        target: &Target,
        key: &Key,
        note: Option<&str>,
    ) -> Result<bool, Error> {
        let entry = self.outbox.show(target, key).await?;
        let report = self.arrival(&entry).await?;
        let doubtful = positions(&report.documents, |it| {
            it.arrival == ArrivalStatus::MayHaveArrived
        });
        // An 824 may accept a group in part, and then each of its documents.
        let is_rejected_in_name = report.arrival == ArrivalStatus::Accepted
            && self.rejections().await?.iter().any(|it| it.id == entry.id);
        let is_open =
            !doubtful.is_empty() || report.arrival == ArrivalStatus::MayHaveArrived || is_rejected_in_name;
        if !entry.state.is_final() || !is_open {
            return Ok(false);
        }
        let mut detail = numbers(doubtful.iter().map(|position| &report.documents[*position]));
        detail.extend(note.map(|note| format!(": {note}")));
        let mut turn = self.writer.turn().await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        record(conn, entry.id, (CONFIRMED, &detail), &doubtful, now).await?;
        if report
            .documents
            .iter()
            .all(|it| it.is_released || it.arrival != ArrivalStatus::Rejected)
        {
            rejections::settle(conn, target, key, now).await?;
        }
        turn.commit().await?;
        Ok(true)
    }
}
