//! Finds the unfinished message that a correction must not overtake.

use std::collections::BTreeSet;
use std::sync::Arc;

use storybus_sender::outbox::extension::Arg;
use storybus_sender::outbox::{Conn, Entry, State};
use storybus_sender::{Key, Target};

use super::Store;
use crate::crypto::offload;
use crate::error::Error;
use crate::interchange::{Interchange, Reference};
use crate::store::own_tables::open_own_tables;

/// The references by which a correction with a number of its own names its original.
const ORIGINAL_REFERENCES: [&str; 5] = ["RFF.ACW", "RFF.IV", "RFF.OI", "REF.IV", "REF.OI"];
/// How many payloads are read at once, and how many bytes unless one payload has more.
const PAYLOADS_AT_ONCE: usize = 16;
const BYTES_AT_ONCE: i64 = 4 * 1024 * 1024;
/// As in the outbox's own rule: a document that was built twice is no original.
const UNFINISHED: &str = "s.state IN ('pending', 'parked') AND (s.state = 'pending' OR COALESCE(s.last_rule, '') <> 'edi.reference_reused')";

/// The documents that an interchange corrects.
#[derive(Debug, Clone)]
pub(crate) struct CorrectedDocuments {
    sender: String,
    recipient: String,
    /// Each with the name of its number, the number, and the type of its message.
    numbers: BTreeSet<[String; 3]>,
}

/// A change of an order counts as an order.
fn message_type(series: &str) -> &str {
    match series.split(' ').next().unwrap_or_default() {
        "ORDCHG" => "ORDERS",
        other => other,
    }
}

fn number(name: &str, value: &str, series: &str) -> [String; 3] {
    [name, value, message_type(series)].map(str::to_owned)
}

impl CorrectedDocuments {
    /// `None`: no document is marked as a correction.
    pub(crate) fn from_interchange(interchange: &Interchange) -> Option<Self> {
        let mut numbers = BTreeSet::new();
        for document in interchange.documents.iter().filter(|it| it.is_correction()) {
            let own = interchange.label(document);
            let changes_order = own.series.starts_with("ORDCHG");
            let names_original = |it: &&Reference| {
                ORIGINAL_REFERENCES.contains(&it.name.as_str()) || (changes_order && it.name == "RFF.ON")
            };
            let named = interchange.references[document.references.clone()].iter();
            for it in named.filter(names_original).chain([own]) {
                numbers.insert(number(&own.name, &it.value, &own.series));
            }
        }
        (!numbers.is_empty()).then(|| Self {
            sender: interchange.sender.clone(),
            recipient: interchange.recipient.clone(),
            numbers,
        })
    }

    fn are_in(&self, payload: &[u8]) -> bool {
        let Ok(other) = Interchange::parse(payload) else {
            return false;
        };
        let mut labels = other.documents.iter().map(|it| other.label(it));
        other.sender == self.sender
            && other.recipient == self.recipient
            && labels.any(|it| self.numbers.contains(&number(&it.name, &it.value, &it.series)))
    }

    /// Among the messages whose numbers are stored.
    async fn find_reserved(
        &self,
        conn: &mut Conn<'_>,
        target: &str,
        id: i64,
    ) -> Result<Option<String>, Error> {
        let select = sql!(&format!(
            "SELECT r.name, r.reference, r.series, s.key FROM {{rows}} CROSS JOIN edi_references AS r CROSS JOIN sender_log AS s
             WHERE r.name = value ->> 0 AND r.reference = value ->> 1 AND r.sender = $2 AND r.recipient = $3
               AND r.target = $4 AND r.message_id < $5 AND s.id = r.message_id AND {UNFINISHED}
             ORDER BY s.id DESC"
        ));
        let numbers = serde_json::json!(self.numbers).to_string();
        let args = [
            Arg::Text(&numbers),
            Arg::Text(&self.sender),
            Arg::Text(&self.recipient),
            Arg::Text(target),
            Arg::Int(id),
        ];
        for row in conn.rows(select, &args).await? {
            if self
                .numbers
                .contains(&number(&row.text(0)?, &row.text(1)?, &row.text(2)?))
            {
                return Ok(Some(row.text(3)?));
            }
        }
        Ok(None)
    }

    /// Among plain `INSERT`s that have had no attempt. A relay sends the oldest first, so they are few.
    async fn find_unreserved(
        &self,
        conn: &mut Conn<'_>,
        target: &str,
        id: i64,
    ) -> Result<Option<String>, Error> {
        let earlier = sql!(&format!(
            "SELECT s.id, CAST(octet_length(s.payload) AS BIGINT) FROM sender_log AS s WHERE {UNFINISHED} AND s.id < $2 AND s.target || '' = $1
               AND NOT EXISTS (SELECT 1 FROM edi_references WHERE message_key = s.key AND message_id = s.id)
             ORDER BY s.id DESC"
        ));
        let payloads = sql!(
            "SELECT key, payload FROM sender_log WHERE id IN (SELECT CAST(value ->> 0 AS BIGINT) FROM {rows}) ORDER BY id DESC"
        );
        let rows = conn.rows(earlier, &[Arg::Text(target), Arg::Int(id)]).await?;
        let corrected = Arc::new(self.clone());
        let mut left = rows.iter();
        while left.len() > 0 {
            let (mut part, mut bytes) = (Vec::new(), 0);
            while part.len() < PAYLOADS_AT_ONCE
                && bytes < BYTES_AT_ONCE
                && let Some(row) = left.next()
            {
                part.push([row.int(0)?]);
                bytes += row.int(1)?;
            }
            let part = serde_json::json!(part).to_string();
            let mut messages = Vec::new();
            for row in conn.rows(&payloads.bound(), &[Arg::Text(&part)]).await? {
                messages.push((row.text(0)?, row.bytes(1)?));
            }
            let corrected = corrected.clone();
            let found = offload(move || {
                messages
                    .into_iter()
                    .find(|(_, payload)| corrected.are_in(payload))
            });
            if let Some((key, _)) = found.await {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// The key of an earlier message with one of these documents that is pending or parked.
    async fn find_unfinished(
        &self,
        conn: &mut Conn<'_>,
        target: &str,
        id: i64,
    ) -> Result<Option<String>, Error> {
        // In this order, a message whose numbers another attempt stores meanwhile is still found.
        match self.find_unreserved(conn, target, id).await? {
            Some(key) => Ok(Some(key)),
            None => self.find_reserved(conn, target, id).await,
        }
    }
}

impl Store {
    /// It has a connection of its own, since reading payloads must not hold up the relay's transactions.
    pub(crate) async fn unfinished_original(
        &self,
        corrected: &CorrectedDocuments,
        target: &str,
        id: i64,
    ) -> Result<Option<String>, Error> {
        let mut session = open_own_tables(&self.outbox).await?;
        let found = corrected.find_unfinished(&mut session.conn(), target, id).await;
        session.close().await;
        found
    }

    /// The key of the message that a pending correction waits for: its original, or an earlier
    /// correction, which is pending or parked.
    pub async fn awaited_original(&self, entry: &Entry) -> Result<Option<String>, Error> {
        if entry.state != State::Pending {
            return Ok(None);
        }
        let (Ok(target), Ok(key)) = (Target::new(entry.target.as_str()), Key::new(entry.key.as_str())) else {
            return Ok(None);
        };
        let own = Interchange::parse(&self.outbox.payload(&target, &key).await?).ok();
        match own.as_ref().and_then(CorrectedDocuments::from_interchange) {
            Some(corrected) => {
                self.unfinished_original(&corrected, &entry.target, entry.id)
                    .await
            }
            None => Ok(None),
        }
    }
}
