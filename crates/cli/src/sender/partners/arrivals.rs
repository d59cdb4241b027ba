//! `storybus partners arrivals`.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};
use storybus_edi::receiver::{HELD, Inbox, Recorded};

use crate::exit::{self, Failure};
use crate::output::{self, Cell, Table, Tone};
use crate::sender::edi;

#[derive(Debug, Args)]
#[command(after_help = "\
A repetition is an interchange that came again under another id; its file is that of the first. A held
message waits in DIR/.held for your decision. The list includes files that you have moved away.

Example:
  storybus partners arrivals inbox")]
pub(super) struct ArrivalsArgs {
    /// Read the directory that `storybus receive --into` names
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// List up to this many
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    /// Print one JSON document instead of text
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &ArrivalsArgs) -> Result<u8, Failure> {
    let (name, file) = (
        args.directory.display().to_string(),
        args.directory.join(Inbox::FILE),
    );
    if let Err(error) = std::fs::File::open(&file) {
        return Err(Failure::unusable(format_args!(
            "cannot read {}: {error}; name the directory of `storybus receive --into`, as the receiver's user",
            file.display()
        )));
    }
    let mut arrivals = Inbox::list(&file, args.limit + 1)
        .await
        .map_err(|error| edi::failed(&name, &error))?;
    let more = arrivals.len() > args.limit as usize;
    arrivals.truncate(args.limit as usize);
    if args.json {
        output::value(&json!({"arrivals": arrivals.iter().map(document).collect::<Value>(), "more": more}))?;
        return Ok(exit::DONE);
    }
    let mut table = Table::new(&["RECEIVED", "FROM", "TO", "ID", "OUTCOME", "FILE"]);
    for it in &arrivals {
        let tone = if outcome(it) == "held" {
            Tone::Warn
        } else {
            Tone::Plain
        };
        table.row(vec![
            Cell::new(it.received_at.to_rfc3339()),
            Cell::new(&it.from),
            Cell::new(&it.to),
            Cell::new(&it.wire_id),
            Cell::new(outcome(it)).toned(tone),
            Cell::new(&it.location),
        ]);
    }
    table.print("nothing has arrived")?;
    if more {
        output::note("there are more: --limit");
    }
    Ok(exit::DONE)
}

fn outcome(arrival: &Recorded) -> &'static str {
    match (arrival.is_repetition, arrival.location.starts_with(HELD)) {
        (true, _) => "repetition",
        (false, true) => "held",
        (false, false) => "new",
    }
}

fn document(it: &Recorded) -> Value {
    json!({
        "received_at": it.received_at.to_rfc3339(),
        "from": it.from,
        "to": it.to,
        "id": it.wire_id,
        "outcome": outcome(it),
        "file": it.location,
    })
}
