//! What the partner has of each document of a message, by all stored evidence.
//!
//! The acknowledgments are read again from their stored bytes, so nothing else has to agree with them.

use std::collections::BTreeMap;

use storybus_sender::outbox::extension::{Arg, Row};
use storybus_sender::outbox::{ArrivalEvidence, ArrivalStatus, Conn, DocumentEvidence, Entry};

use super::Store;
use super::requests::{OPERATOR, PROOF};
use crate::error::Error;
use crate::interchange::document::{DocumentIndex, DocumentStatus};
use crate::interchange::{Acknowledgment, Interchange, Reference, Status};
use crate::protocol::MDN;
use crate::store::own_tables::open_own_tables;

/// The results of an operator's statements. Their content has the positions of the documents.
pub(super) const RELEASED: &str = "released";
pub(super) const CONFIRMED: &str = "confirmed";

/// One EDIFACT message or X12 transaction set of a sent interchange.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SentDocument {
    /// Its document number, or else its control number.
    pub reference: Reference,
    /// What the partner has.
    pub arrival: ArrivalStatus,
    /// Whether an operator has released its numbers.
    pub is_released: bool,
    /// What each kind of acknowledgment says.
    pub(super) statuses: BTreeMap<String, DocumentStatus>,
}

/// What the partner has of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArrivalReport {
    /// Of the whole message. It is rejected if one of its documents is.
    pub arrival: ArrivalStatus,
    /// Empty if the message is no interchange.
    pub documents: Vec<SentDocument>,
}

impl ArrivalReport {
    /// What it adds to the status of its message.
    #[must_use]
    pub fn evidence(&self) -> DocumentEvidence {
        let unreleased = self.documents.iter().filter(|it| !it.is_released);
        DocumentEvidence {
            arrival: self.arrival,
            unreleased: unreleased.map(|it| it.arrival).collect(),
        }
    }
}

impl SentDocument {
    fn note(&mut self, kind: &str, status: DocumentStatus) {
        let known = self.statuses.entry(kind.to_owned()).or_insert(status);
        *known = match (*known, status) {
            (DocumentStatus::Received, other) | (other, DocumentStatus::Received) => other,
            (DocumentStatus::InPartialGroup, other) | (other, DocumentStatus::InPartialGroup) => other,
            (one, other) if one == other => one,
            // One of the two may be about a copy.
            _ => DocumentStatus::Unclear,
        };
    }

    fn findings(&self, of_message: &[ArrivalEvidence]) -> Vec<ArrivalEvidence> {
        let own = self.statuses.values().filter_map(|status| match status {
            DocumentStatus::Received | DocumentStatus::Accepted => None,
            DocumentStatus::Rejected => Some(ArrivalEvidence::RejectedContent),
            DocumentStatus::Unclear | DocumentStatus::InPartialGroup => {
                Some(ArrivalEvidence::UnclearRejection)
            }
        });
        // A release is the operator's word that the partner has not booked it.
        let is_withdrawn = self.is_released && of_message.contains(&ArrivalEvidence::ProofOfArrival);
        own.chain(is_withdrawn.then_some(ArrivalEvidence::RejectedContent))
            .chain(of_message.iter().copied())
            .collect()
    }
}

/// A row's acknowledgment and the subject that matched. `parsed` has the replies by their hashes.
/// Without the stored bytes, only the row's own result is known.
fn stored_acknowledgment(
    row: &Row,
    parsed: &mut BTreeMap<String, Vec<Acknowledgment>>,
) -> Result<(Acknowledgment, Reference), Error> {
    let (kind, fingerprint, detail, content) = (row.text(0)?, row.text(2)?, row.text(3)?, row.bytes(4)?);
    let status = Status::from_name(&row.text(1)?).unwrap_or(Status::Received);
    // `RESULT NAME VALUE; …` and `HASH INDEX`.
    let mut words = detail
        .split("; ")
        .next()
        .unwrap_or_default()
        .splitn(3, ' ')
        .skip(1);
    let (name, value) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let (hash, index) = fingerprint.split_once(' ').unwrap_or_default();
    let all = parsed.entry(hash.to_owned()).or_insert_with(|| {
        Interchange::parse(&content)
            .map(|reply| reply.acknowledgments)
            .unwrap_or_default()
    });
    let found = index
        .parse()
        .ok()
        .and_then(|index: usize| all.get(index))
        .filter(|it| it.status == status)
        .and_then(|it| {
            let subject = it
                .subjects
                .iter()
                .find(|it| it.name == name && it.value == value)?;
            Some((it.clone(), subject.clone()))
        });
    Ok(found.unwrap_or_else(|| {
        (
            Acknowledgment::new(&kind, status),
            Reference {
                name: name.to_owned(),
                value: value.to_owned(),
                series: String::new(),
            },
        )
    }))
}

pub(crate) async fn payload(conn: &mut Conn<'_>, id: i64) -> Result<Vec<u8>, Error> {
    let row = conn
        .row(
            &sql!("SELECT payload FROM sender_log WHERE id = $1").bound(),
            &[Arg::Int(id)],
        )
        .await?;
    Ok(row.ok_or(sqlx::Error::RowNotFound)?.bytes(0)?)
}

/// `findings` are those of the message's attempts.
pub(super) async fn report(
    conn: &mut Conn<'_>,
    id: i64,
    mut findings: Vec<ArrivalEvidence>,
    sent: Option<&Interchange>,
) -> Result<ArrivalReport, Error> {
    let select = sql!(
        "SELECT kind, result, fingerprint, detail, content, revision FROM edi_evidence
        WHERE message_id = $1
            AND (revision <= 0 OR result IN ('as2.contradicted', 'delivered', 'duplicate'))
        ORDER BY recorded_at, kind = 'operator'"
    );
    let labels = sent
        .iter()
        .flat_map(|sent| sent.documents.iter().map(|it| sent.label(it)));
    let mut documents: Vec<_> = labels
        .map(|label| SentDocument {
            reference: label.clone(),
            arrival: ArrivalStatus::NotArrived,
            is_released: false,
            statuses: BTreeMap::new(),
        })
        .collect();
    let (index, mut parsed) = (sent.map(DocumentIndex::new), BTreeMap::new());
    let (mut has_receipt, mut is_contradicted, mut is_acknowledged) = (false, false, false);
    let (mut has_release, mut has_statement) = (false, false);
    for row in conn.rows(select, &[Arg::Int(id)]).await? {
        let (kind, result, revision) = (row.text(0)?, row.text(1)?, row.int(5)?);
        if kind == "release" {
            has_release = true;
        } else if kind == OPERATOR {
            has_statement = true;
            is_acknowledged |= result == CONFIRMED;
            for position in serde_json::from_slice::<Vec<usize>>(&row.bytes(4)?).unwrap_or_default() {
                match documents.get_mut(position) {
                    Some(document) if result == RELEASED => document.is_released = true,
                    Some(document) => document.statuses = [(kind.clone(), DocumentStatus::Accepted)].into(),
                    None => {}
                }
            }
        } else if revision > PROOF {
            has_receipt = true;
            is_contradicted |= kind == MDN && result == crate::rule::CONTRADICTED;
        } else if let Some(index) = &index {
            // The first proof that a dropped message has arrived undoes its release.
            if revision == PROOF && !is_acknowledged && !findings.contains(&ArrivalEvidence::ProofOfArrival) {
                has_release = false;
                documents.iter_mut().for_each(|it| it.is_released = false);
            }
            is_acknowledged |= revision == PROOF;
            let (acknowledgment, subject) = stored_acknowledgment(&row, &mut parsed)?;
            for (position, status) in index.statuses(&acknowledgment, &subject) {
                if revision == PROOF || status == DocumentStatus::InPartialGroup {
                    documents[position].note(&kind, status);
                } else if acknowledgment.status == Status::Duplicate
                    || matches!(status, DocumentStatus::Rejected | DocumentStatus::Unclear)
                {
                    documents[position].note(&kind, DocumentStatus::Unclear);
                }
            }
        }
    }
    findings.extend((has_receipt || is_acknowledged).then_some(ArrivalEvidence::ProofOfArrival));
    findings.extend((is_contradicted && !is_acknowledged).then_some(ArrivalEvidence::UnclearRejection));
    let mut all = findings.clone();
    for document in &mut documents {
        let own = document.findings(&findings);
        document.arrival = ArrivalStatus::from_findings(&own);
        all.extend(own);
        // Earlier versions released whole messages, and stored no statement.
        document.is_released |= has_release && !has_statement;
    }
    Ok(ArrivalReport {
        arrival: ArrivalStatus::from_findings(&all),
        documents,
    })
}

/// Up to 20 of the documents' numbers, for people.
pub(crate) fn numbers<'a>(documents: impl IntoIterator<Item = &'a SentDocument>) -> String {
    let mut all = documents.into_iter().map(|it| it.reference.value.as_str());
    let shown = all.by_ref().take(20).collect::<Vec<_>>().join(", ");
    match all.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

impl Store {
    /// What the partner has of a message and of each document in it.
    pub async fn arrival(&self, entry: &Entry) -> Result<ArrivalReport, Error> {
        let (id, findings) = (entry.id, entry.findings());
        let mut session = open_own_tables(&self.outbox).await?;
        let sent = Interchange::parse(&payload(&mut session.conn(), id).await?).ok();
        let report = report(&mut session.conn(), id, findings, sent.as_ref()).await;
        session.close().await;
        report
    }
}
