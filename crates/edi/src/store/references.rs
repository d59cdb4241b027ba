//! Reserves the references of an interchange for its key, and finds messages by them.

use std::collections::BTreeSet;

use serde::Serialize;
use storybus_sender::Target;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use super::documents::payload;
use super::footprint::Footprint;
use super::recipients::TEST_MARK;
use super::targets::TargetSet;
use crate::checks::{Checks, is_identifying};
use crate::error::Error;
use crate::interchange::document::without_zeros;
use crate::interchange::element::is_document_number;
use crate::interchange::{CORRECTION, Interchange, Reference, is_change};
use crate::rule;

/// How many of the latest corrections of a document are read again to recognise a rebuilt one.
const CORRECTIONS_COMPARED: usize = 8;

/// The references of one interchange that are stored.
#[derive(Debug)]
pub(crate) struct Reservation {
    sender: String,
    recipient: String,
    is_test: bool,
    /// A JSON array of [`Stored`].
    rows: String,
    count: u64,
    /// The numbers of its documents that only one key may use.
    numbers: BTreeSet<Reference>,
    /// Those of its corrections, as earlier releases have stored them.
    former_numbers: BTreeSet<Reference>,
    /// The references that only one key may use, in any series.
    pub(crate) footprint: Footprint,
}

/// Another message has one of the references.
#[derive(Debug)]
pub(crate) struct Conflict {
    pub(crate) refusal: Error,
    /// Some others are stored, and must be undone. Only a transaction that has committed just then causes that.
    pub(crate) has_left_rows: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Stored<'a> {
    name: &'a str,
    reference: &'a str,
    series: &'a str,
    shared: u8,
}

/// As it is stored.
fn comparable(reference: &Reference) -> &str {
    match reference.name.as_str() {
        "GS06" => without_zeros(&reference.value),
        _ => &reference.value,
    }
}

/// A JSON array with each `reference` that is the same control number. `UNB.0020` has up to 14 characters.
pub(super) fn spellings(control: &str) -> String {
    let number = without_zeros(control);
    let is_number = number.bytes().all(|byte| byte.is_ascii_digit());
    let widths = number.len()..=if is_number {
        control.len().max(14)
    } else {
        number.len()
    };
    let all = widths.map(|width| serde_json::json!({"reference": "0".repeat(width - number.len()) + number}));
    all.collect::<serde_json::Value>().to_string()
}

impl Reservation {
    pub(crate) fn new(interchange: &Interchange, checks: &Checks) -> Self {
        let stored = interchange.references.iter().map(|reference| Stored {
            name: &reference.name,
            reference: comparable(reference),
            series: &reference.series,
            shared: u8::from(!checks.is_unique(&reference.name)),
        });
        let test_mark = interchange.is_test.then_some(Stored {
            name: TEST_MARK,
            reference: &interchange.control,
            series: "",
            shared: 1,
        });
        // Sorted, so that concurrent transactions lock them in the same order.
        let rows: BTreeSet<_> = stored
            .filter(|row| row.shared == 0 || is_identifying(row.name))
            .chain(test_mark)
            .collect();
        let numbers = interchange
            .references
            .iter()
            .filter(|it| is_document_number(&it.name) && checks.is_unique(&it.name));
        let former_numbers = interchange
            .documents
            .iter()
            .filter_map(|it| it.former_number.clone());
        let unique = rows.iter().filter(|row| row.shared == 0);
        Self {
            footprint: unique.fold(Footprint::default(), |footprint, row| {
                footprint.with((&interchange.recipient, row.name, row.reference))
            }),
            numbers: numbers.cloned().collect(),
            former_numbers: former_numbers.collect(),
            sender: interchange.sender.clone(),
            recipient: interchange.recipient.clone(),
            is_test: interchange.is_test,
            count: rows.len() as u64,
            rows: serde_json::to_string(&rows).unwrap_or_default(),
        }
    }

    /// Its footprint for an attempt, which teaches the outbox whose recipient this is.
    pub(crate) fn footprint_of_attempt(&self, target: &Target) -> Footprint {
        self.footprint
            .clone()
            .with_shared(&self.recipient, target.as_str())
    }

    /// Keeps a message that has not left yet from a wrong partner.
    pub(crate) async fn check_recipient(
        &self,
        conn: &mut Conn<'_>,
        checks: &Checks,
        target: &Target,
    ) -> Result<(), Error> {
        checks
            .other_companies
            .check(conn, target, &self.recipient, self.is_test)
            .await
    }

    /// Call it after a [`savepoint`]: a refusal may leave rows that must be undone.
    pub(crate) async fn insert(
        &self,
        conn: &mut Conn<'_>,
        target: &Target,
        id: i64,
        key: &str,
    ) -> Result<(), Error> {
        let conflict = self.try_insert(conn, target, id, key).await?;
        conflict.map_or(Ok(()), |conflict| Err(conflict.refusal))
    }

    /// Stores the references that the message lacks, unless another one has any of them.
    pub(crate) async fn try_insert(
        &self,
        conn: &mut Conn<'_>,
        target: &Target,
        id: i64,
        key: &str,
    ) -> Result<Option<Conflict>, Error> {
        const TAKEN: &str =
            "SELECT r.name, r.reference, r.message_key FROM {rows} CROSS JOIN edi_references AS r
             WHERE r.reference = value ->> 'reference' AND r.name = value ->> 'name'
               AND r.series = value ->> 'series' AND CAST(value ->> 'shared' AS BIGINT) = 0
               AND r.target = $2 AND r.sender = $3 AND r.recipient = $4
               AND r.released = 0 AND r.message_id <> $5
             LIMIT 1";
        let insert = sql!(&format!(
            "INSERT INTO edi_references
                 (target, sender, recipient, message_id, message_key, name, reference, series, released)
             SELECT $2, $3, $4, $5, $6, value ->> 'name', value ->> 'reference', value ->> 'series',
                    $5 * CAST(value ->> 'shared' AS BIGINT)
             FROM {{rows}}
             WHERE NOT EXISTS (SELECT 1 FROM edi_references AS r
                WHERE r.reference = value ->> 'reference' AND r.name = value ->> 'name' AND r.sender = $3
                    AND r.recipient = $4 AND r.target = $2 AND r.series = value ->> 'series'
                    AND r.released IN (0, $5) AND r.message_id = $5)
               AND NOT EXISTS ({TAKEN})
             ON CONFLICT DO NOTHING"
        ));
        let args = [
            Arg::Text(&self.rows),
            Arg::Text(target.as_str()),
            Arg::Text(&self.sender),
            Arg::Text(&self.recipient),
            Arg::Int(id),
            Arg::Text(key),
        ];
        let mut conflict = self.same_document(conn, &args[1..5]).await?;
        let stored = match conflict {
            None => conn.run(insert, &args).await?,
            Some(_) => 0,
        };
        if stored != self.count
            && let Some(row) = conn.row(sql!(TAKEN), &args[..5]).await?
        {
            conflict = Some([row.text(0)?, row.text(1)?, row.text(2)?]);
        }
        let Some([name, value, other]) = conflict else {
            return Ok(None);
        };
        let purged = if other == key { ", which was purged," } else { "" };
        let detail = format!(
            "the message {key} for {target} has {name} {value}, but the message {other}{purged} has used it"
        );
        Ok(Some(Conflict {
            refusal: Error::refused(rule::REFERENCE_REUSED, detail),
            has_left_rows: stored > 0,
        }))
    }

    /// The name, the number and the key of a document that is the same as one of these, although it is
    /// reserved in another series. `message` is the target, both parties and the id.
    async fn same_document(
        &self,
        conn: &mut Conn<'_>,
        message: &[Arg<'_>],
    ) -> Result<Option<[String; 3]>, Error> {
        if self.numbers.is_empty() {
            return Ok(None);
        }
        let select = sql!(
            "SELECT DISTINCT r.name, r.reference, r.series, r.message_key, r.message_id,
                (SELECT s.state FROM sender_log AS s WHERE s.id = r.message_id),
                (SELECT count(*) FROM edi_requests AS q WHERE q.message_id = r.message_id)
             FROM {rows} CROSS JOIN edi_references AS r
             WHERE r.reference = value ->> 0 AND r.name = value ->> 1
               AND r.target = $2 AND r.sender = $3 AND r.recipient = $4 AND r.released = 0 AND r.message_id <> $5
             ORDER BY r.message_id DESC"
        );
        let numbers = self
            .numbers
            .iter()
            .map(|it| serde_json::json!([it.value, it.name]));
        let numbers = numbers.collect::<serde_json::Value>().to_string();
        let has_corrections = self.numbers.iter().any(|it| it.series != it.original_series());
        let mut compared = BTreeSet::new();
        for row in conn
            .rows(select, &[&[Arg::Text(&numbers)], message].concat())
            .await?
        {
            let held = Reference {
                name: row.text(0)?,
                value: row.text(1)?,
                series: row.text(2)?,
            };
            let other = row.int(4)?;
            let state = row.text_or_null(5)?;
            let unmarked = Reference {
                series: held.original_series().to_owned(),
                ..held.clone()
            };
            // A later correction that is still pending waits for this very message. So will one that a failover
            // has parked before its first request.
            let is_unsent = state.as_deref() == Some("pending")
                || (state.as_deref() == Some("parked") && row.int(6)? == 0);
            let is_waiting = is_unsent && matches!(message, [.., Arg::Int(id)] if other > *id);
            let is_corrected = is_change(&held.series) && self.numbers.contains(&unmarked) && !is_waiting;
            if is_corrected || (has_corrections && self.former_numbers.contains(&held)) {
                return Ok(Some([held.name, held.value, row.text(3)?]));
            }
            // Earlier releases have stored a correction like an original, or with its date in the checksum.
            let is_recent = compared.len() < CORRECTIONS_COMPARED || held == unmarked;
            if has_corrections && state.is_some() && is_recent && compared.insert(other) {
                let sent = Interchange::parse(&payload(conn, other).await?);
                let mut references = sent.into_iter().flat_map(|sent| sent.references);
                if let Some(same) =
                    references.find(|it| it.series != it.original_series() && self.numbers.contains(it))
                {
                    return Ok(Some([same.name, same.value, row.text(3)?]));
                }
            }
        }
        Ok(None)
    }
}

pub(crate) async fn savepoint(conn: &mut Conn<'_>) -> Result<(), Error> {
    Ok(conn.script("SAVEPOINT edi", "SAVEPOINT edi").await?)
}

/// Ends the [`savepoint`]. After an error, everything since then is undone.
pub(crate) async fn keep_if_ok<T>(conn: &mut Conn<'_>, result: Result<T, Error>) -> Result<T, Error> {
    // Two queries, because Pgpool-II would give a joint one only to the primary.
    const UNDO: &str = "ROLLBACK TO SAVEPOINT edi";
    const END: &str = "RELEASE SAVEPOINT edi";
    if result.is_err() {
        conn.script(UNDO, UNDO).await?;
    }
    conn.script(END, END).await?;
    result
}

/// A message that has a reference.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) is_reserved: bool,
    pub(crate) is_correction: bool,
}

/// The sent messages that an acknowledgment in `reply` may mean by this reference. Control numbers
/// compare as numbers, unless one has the very spelling.
pub(crate) async fn holders(
    conn: &mut Conn<'_>,
    targets: &TargetSet,
    reply: &Interchange,
    subject: &Reference,
) -> Result<Vec<Holder>, Error> {
    // `$3` and `$4` are empty to find messages between any parties.
    let select = sql!(&format!(
        "SELECT DISTINCT r.message_id, r.target, r.message_key, r.released, r.series, r.reference
        FROM {{rows}} CROSS JOIN edi_references AS r
        WHERE r.reference = value ->> 'reference' AND r.name = $2 AND $3 IN ('', r.sender) AND $4 IN ('', r.recipient)
            AND {}
            AND (EXISTS (SELECT 1 FROM edi_requests AS q WHERE q.message_id = r.message_id)
                OR EXISTS (SELECT 1 FROM sender_log AS s WHERE s.id = r.message_id AND s.unsure_since IS NOT NULL))
        ORDER BY r.released LIMIT 1000",
        TargetSet::contains_sql("$5", "r.target")
    ));
    let numbers = match subject.name.as_str() {
        name if is_document_number(name) => serde_json::json!([{"reference": subject.value}]).to_string(),
        _ => spellings(&subject.value),
    };
    let targets = targets.as_parameter();
    let args =
        |sender, recipient| [numbers.as_str(), &subject.name, sender, recipient, targets].map(Arg::Text);
    let mut rows = conn.rows(select, &args(&reply.recipient, &reply.sender)).await?;
    if rows.is_empty() {
        // Only the payload has the ids of its groups.
        for row in conn.rows(select, &args("", "")).await? {
            let sent = Interchange::parse(&payload(conn, row.int(0)?).await?);
            rows.extend(sent.is_ok_and(|sent| reply.answers(&sent)).then_some(row));
        }
    }
    let (mut exact, mut equal) = (Vec::new(), Vec::new());
    for row in rows {
        if subject.can_mean(&row.text(4)?) {
            let holders = if row.text(5)? == subject.value {
                &mut exact
            } else {
                &mut equal
            };
            holders.push(Holder {
                id: row.int(0)?,
                target: row.text(1)?,
                key: row.text(2)?,
                is_reserved: row.int(3)? == 0,
                is_correction: row.text(4)?.contains(CORRECTION),
            });
        }
    }
    Ok(if exact.is_empty() { equal } else { exact })
}
