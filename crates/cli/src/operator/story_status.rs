//! The part of `storybus stories show` that says what holds for the story now.

use storybus_protocol::admin::{
    EditorialDecision, OpenItem, OpenItemsGap, SnapshotStatus, StoryHolder, StoryStatus,
    UNCOUNTED_DECISION_NOTE, WITHOUT_RETRY_NOTE, bare_id,
};

use super::names::Names;
use crate::exit::Failure;
use crate::output::{self, Cell, Fields, Table, Tone};

pub(super) fn fields(status: &StoryStatus, producers: &Names) -> Fields {
    let mut fields = vec![("headline", Cell::value(&status.headline))];
    if let Some(message) = status.interrupted_snapshot {
        let text = "the publish of its last snapshot was interrupted, so consumers may lack it";
        fields.push(("warning", Cell::new(text).toned(Tone::Bad)));
        let retry = match &status.interrupted_producer_id {
            Some(id) => {
                let producer = producers.only(id.as_str()).unwrap_or(id.as_str());
                format!(
                    "the producer {producer} must send {message} again, within 7 days of its last attempt"
                )
            }
            None => format!("its producer must send {message} again, unless that is more than 7 days old"),
        };
        fields.push(("to do", Cell::new(retry)));
        fields.push(("otherwise", Cell::new(WITHOUT_RETRY_NOTE)));
    }
    if let Some(refused) = &status.refused_snapshot {
        let id = refused.producer_id.as_str();
        let (what, effect) = match refused.ending_in_words() {
            Some(ending) => (ending, "The story is still live"),
            None => ("newest snapshot", "Consumers may lack it"),
        };
        let text = format!(
            "its {what}, from {} at {}: {}. {effect}",
            producers.only(id).unwrap_or(id),
            refused.at.to_rfc3339(),
            refused.rule
        );
        fields.push(("refused", Cell::new(text).toned(Tone::Bad)));
    }
    for missing in &status.missing_takedowns {
        let holder = status
            .consumers
            .iter()
            .find(|it| it.client_id == missing.client_id);
        let name = holder.map_or(missing.client_id.as_str(), |it| &it.name);
        let text = format!("{name} may still show this story: {}", missing.in_words());
        fields.push(("takedown missing", Cell::value(&text).toned(Tone::Bad)));
    }
    fields
}

/// Prints each table that has rows, with an empty line after it.
pub(super) fn print_tables(status: &StoryStatus, producers: &Names) -> Result<(), Failure> {
    print_table(
        &["OPEN", "STATE", "MESSAGE", "BLOCKS", "SUBJECT"],
        status.open.iter().map(open_row),
    )?;
    let head = ["DECISION", "ABOUT", "ID", "BY", "RECORDED", "REASON"];
    print_table(
        &head,
        status.decisions.iter().map(|it| decision_row(it, &status.open)),
    )?;
    if status.open.iter().any(|item| item.uncounted_decision.is_some()) {
        output::note(&format!("a decision was not counted. {UNCOUNTED_DECISION_NOTE}"));
    }
    if !status.complete {
        let why = status
            .gap
            .map_or("These are the first 50 of each.", OpenItemsGap::explanation);
        output::note(&format!("more may be open or decided. {why}"));
    }
    let head = ["CONSUMER", "NAME", "STATE", "SNAPSHOT", "REASON"];
    print_table(&head, status.consumers.iter().map(holder_row))?;
    let refusals = status.refusals.iter().map(|refused| {
        vec![
            Cell::time(refused.time),
            Cell::value(&refused.message_type),
            Cell::value(&refused.message_id),
            producers.cell(refused.producer_id.as_str()),
            Cell::value(&refused.rule),
        ]
    });
    print_table(&["REFUSED", "TYPE", "MESSAGE", "PRODUCER", "RULE"], refusals)
}

fn print_table(head: &[&'static str], rows: impl ExactSizeIterator<Item = Vec<Cell>>) -> Result<(), Failure> {
    if rows.len() == 0 {
        return Ok(());
    }
    let mut table = Table::new(head);
    rows.for_each(|row| table.row(row));
    table.print("")?;
    output::text("\n")
}

fn open_row(item: &OpenItem) -> Vec<Cell> {
    let state = item.state.as_deref().unwrap_or("-");
    vec![
        Cell::value(&item.kind),
        match item.cleared {
            true => Cell::new(format!("{state} (cleared)")),
            false => Cell::new(state).toned(Tone::Warn),
        },
        Cell::value(&item.message_id),
        Cell::list(&item.blocks, "-"),
        Cell::value(&item.subject),
    ]
}

fn decision_row(decision: &EditorialDecision, open: &[OpenItem]) -> Vec<Cell> {
    let mut held = open
        .iter()
        .filter(|item| item.stands)
        .flat_map(|item| &item.blocks);
    let is_held = held.any(|id| decision.target_id.as_deref().map(bare_id) == Some(id));
    vec![
        match &decision.action {
            Some(action) if is_held => Cell::new(format!("{action} (still held)")).toned(Tone::Warn),
            action => Cell::value(action),
        },
        Cell::value(&decision.target_kind),
        Cell::value(&decision.target_id),
        Cell::value(&decision.actor),
        Cell::value(&decision.recorded_at),
        Cell::value(&decision.reason),
    ]
}

fn holder_row(holder: &StoryHolder) -> Vec<Cell> {
    let tone = match holder.state {
        SnapshotStatus::Current => Tone::Good,
        SnapshotStatus::Missing | SnapshotStatus::Behind => Tone::Warn,
        _ => Tone::Plain,
    };
    let state = serde_json::json!(holder.state);
    vec![
        Cell::value(&holder.client_id),
        Cell::new(&holder.name),
        Cell::new(state.as_str().unwrap_or_default().replace('_', " ")).toned(tone),
        Cell::value(&holder.sequence_number),
        Cell::value(&holder.reason),
    ]
}
