//! The data exchanged with an EDI partner for a message, as `show` and `evidence` print it.

use serde_json::{Value, json};
use storybus_edi::interchange::{Interchange, Reference};
use storybus_edi::{ArrivalReport, Error, History, ResendId, Store};
use storybus_protocol::time::Millis;
use storybus_sender::message::Key;
use storybus_sender::outbox::{ArrivalStatus, Entry, Outbox};
use storybus_sender::ports::SystemClock;

use crate::exit::Failure;
use crate::output::{Cell, Tone};
use crate::sender::edi;
use crate::sender::settings::{self, BUS, not_done};

/// How many references the text shows. JSON has all.
const SHOWN: usize = 12;

pub(super) struct Exchange {
    pub(super) history: History,
    pub(super) report: ArrivalReport,
    pub(super) payload: Vec<u8>,
    /// Only of a parked message.
    pub(super) resend_id: Option<ResendId>,
    references: Vec<Reference>,
}

impl Exchange {
    /// `None`: the message has no stored request.
    pub(super) async fn of(outbox: &Outbox, entry: &Entry) -> Result<Option<Self>, Failure> {
        if entry.target == BUS {
            return Ok(None);
        }
        let store = Store::new(outbox.clone());
        let history = match store.history(entry.id).await {
            Ok(Some(history)) => history,
            Ok(None) | Err(Error::NoTables) => return Ok(None),
            Err(error) => return Err(edi::failed(&outbox.address(), &error)),
        };
        let (target, key) = (
            settings::target(&entry.target)?,
            Key::new(entry.key.as_str()).map_err(Failure::unusable)?,
        );
        let payload = outbox
            .payload(&target, &key)
            .await
            .map_err(|error| not_done(outbox, &error))?;
        let references = Interchange::parse(&payload)
            .map(|found| found.references)
            .unwrap_or_default();
        Ok(Some(Self {
            report: store
                .arrival(entry)
                .await
                .map_err(|error| edi::failed(&outbox.address(), &error))?,
            history,
            payload,
            resend_id: None,
            references,
        }))
    }

    pub(super) fn document(&self) -> Value {
        let history = &self.history;
        let references = self
            .references
            .iter()
            .map(|it| json!({"name": it.name, "value": it.value}));
        let evidence = history.evidence.iter().map(|it| json!({"kind": it.kind, "at": it.recorded_at.to_rfc3339(), "result": it.result, "detail": it.detail}));
        let documents = self.report.documents.iter().map(|it| {
            let Reference { name, value, .. } = &it.reference;
            json!({"name": name, "value": value, "arrival": it.arrival, "released": it.is_released})
        });
        json!({
            "documents": documents.collect::<Value>(),
            "wire_id": format!("<{}>", history.wire_id),
            "needs_new_id": history.needs_new_id,
            "receipt_due_at": history.receipt_due_at.map(Millis::to_rfc3339),
            "ack_due_at": history.ack_due_at.map(Millis::to_rfc3339),
            "references": references.collect::<Value>(),
            "evidence": evidence.collect::<Value>(),
        })
    }

    /// Of a long interchange, only the documents that differ from the last line.
    fn documents(&self) -> Vec<Cell> {
        let all = &self.report.documents;
        let is_uniform = all.iter().all(|it| it.arrival == self.report.arrival);
        let usual = if is_uniform {
            self.report.arrival
        } else {
            ArrivalStatus::Accepted
        };
        let shown = all.iter().filter(|it| all.len() <= SHOWN || it.arrival != usual);
        let mut cells: Vec<_> = shown
            .map(|it| {
                let released = if it.is_released { ", released" } else { "" };
                Cell::new(format!(
                    "{} {}: {}{released}",
                    it.reference.name, it.reference.value, it.arrival
                ))
            })
            .collect();
        match all.len() - cells.len() {
            0 => {}
            rest if cells.is_empty() => cells.push(Cell::new(format!("all {rest}: {usual}"))),
            rest => cells.push(Cell::new(format!("the other {rest}: {usual}"))),
        }
        cells
    }

    pub(super) fn fields(&self) -> Vec<(&str, Cell)> {
        let history = &self.history;
        let spent = match self.resend_id {
            Some(ResendId::New(reason)) => format!("; a resend gets a new one, because {reason}"),
            Some(ResendId::Same) => "; a resend keeps it".to_owned(),
            Some(ResendId::DependsOnSettings) => {
                "; --partners FILE tells whether a resend keeps it".to_owned()
            }
            _ if history.needs_new_id => "; a resend gets a new one".to_owned(),
            _ => String::new(),
        };
        let mut fields = vec![("wire id", Cell::new(format!("<{}>{spent}", history.wire_id)))];
        fields.retain(|_| !history.wire_id.is_empty());
        let mut references: Vec<String> = self
            .references
            .iter()
            .take(SHOWN)
            .map(|it| format!("{} {}", it.name, it.value))
            .collect();
        if self.references.len() > SHOWN {
            references.push(format!("and {} more", self.references.len() - SHOWN));
        }
        if !references.is_empty() {
            fields.push(("references", Cell::new(references.join(", "))));
        }
        fields.extend(self.documents().into_iter().map(|cell| ("document", cell)));
        for it in &history.evidence {
            fields.push((
                &it.kind,
                Cell::new(format!("{}  {}", it.recorded_at.to_rfc3339(), it.detail)),
            ));
        }
        for (name, due) in [
            ("receipt", history.receipt_due_at),
            ("acknowledgment", history.ack_due_at),
        ] {
            fields.extend(due.map(|due| match due <= storybus_edi::now(&SystemClock) {
                true => (
                    name,
                    Cell::new(format!("overdue since {}", due.to_rfc3339())).toned(Tone::Warn),
                ),
                false => (name, Cell::new(format!("expected by {}", due.to_rfc3339()))),
            }));
        }
        fields
    }
}
