//! A partner's HTTP answers and the statements of operators, as `show` and `evidence` print them.

use serde_json::{Value, json};
use storybus_sender::outbox::{Entry, EvidenceRecord, Outbox};

use super::list::time;
use crate::exit::Failure;
use crate::output::Cell;
use crate::sender::settings::failed;

/// How many characters of a body the text shows.
const SHOWN: usize = 300;

pub(super) async fn read(outbox: &Outbox, entry: &Entry) -> Result<Vec<EvidenceRecord>, Failure> {
    outbox
        .evidence(entry.id)
        .await
        .map_err(|error| failed(outbox, &error))
}

pub(super) fn document(record: &EvidenceRecord) -> Value {
    let mut document = json!({"kind": record.kind, "at": time(record.recorded_at), "detail": record.detail});
    if let Some(response) = &record.response {
        document["status"] = response.status.into();
        document["content_type"] = json!(response.content_type);
        document["location"] = json!(response.location);
        document["body"] = String::from_utf8_lossy(&response.body).into();
    }
    document
}

pub(super) fn field(record: &EvidenceRecord) -> (&str, Cell) {
    let text = match &record.response {
        None => record.detail.clone().unwrap_or_default(),
        Some(response)
            if response.body.is_empty() && response.location.is_none() && response.status >= 400 =>
        {
            format!(
                "{} ({})",
                response.status,
                record.detail.as_deref().unwrap_or("no body")
            )
        }
        Some(response) => {
            let body = String::from_utf8_lossy(&response.body);
            let words: Vec<_> = response
                .location
                .as_deref()
                .into_iter()
                .chain(body.split_whitespace())
                .collect();
            let words = words.join(" ");
            let cut = if words.chars().count() > SHOWN { "…" } else { "" };
            format!("{} {words:.SHOWN$}{cut}", response.status)
        }
    };
    (
        &record.kind,
        Cell::new(format!("{}  {text}", time(record.recorded_at))),
    )
}
