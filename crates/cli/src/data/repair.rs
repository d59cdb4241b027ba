//! `storybus repair`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::after_restore;
use crate::exit::{self, Failure};
use crate::output::{count, quoted};

/// `storybus repair`.
#[derive(Debug, Args)]
#[command(
    after_help = "Stop the bus first. The command copies every readable row, applies the commit log, rebuilds indexes and counters, and lists each loss
with what to do about it. It changes nothing in DATA-DIR, which may be read-only. NEW-DIR needs about as much space as bus.db.

Exit codes: 0 nothing was lost; 1 NEW-DIR is ready but something was lost, or it could not be written; 2 a directory cannot be used.

Example:
  storybus repair storybus-data storybus-repaired"
)]
pub struct RepairArgs {
    /// Damaged data directory, or a damaged backup
    #[arg(value_name = "DATA-DIR")]
    data: PathBuf,
    /// Data directory to create. It must be missing or empty
    #[arg(value_name = "NEW-DIR")]
    destination: PathBuf,
    /// Print the result as one line of JSON: losses, files, bytes, seconds
    #[arg(long)]
    json: bool,
}

/// Runs it.
///
/// # Errors
///
/// The new directory could not be made.
pub fn run(args: &RepairArgs) -> Result<u8, Failure> {
    crate::line_ends::refuse_new_directory("NEW-DIR", &args.destination)?;
    super::refuse_former_data_directory(&args.destination)?;
    let (result, seconds) = super::timed(|| {
        storybus_server::data::repair(&args.data, &args.destination, crate::output::times::now())
    });
    let copied = result.map_err(|error| Failure::new(super::code(&error), error))?;
    let losses = &copied.damaged;
    if args.json {
        super::say_json(
            &json!({"losses": losses, "files": copied.files, "bytes": copied.bytes, "seconds": seconds}),
        )?;
    } else {
        // A story's id is its producer's text.
        let lines: String = losses
            .iter()
            .map(|loss| loss.replace(char::is_control, " ") + "\n")
            .collect();
        let verdict = match losses.len() {
            0 => "nothing was lost".to_owned(),
            n => count(n as u64, "loss", "losses"),
        };
        let directory = quoted(&args.destination.to_string_lossy()).to_string();
        let start = format!("Start the bus with: storybus serve --data {directory}");
        let steps = after_restore::steps(None, copied.is_held, "");
        let next = match (losses.is_empty(), copied.is_held) {
            (true, false) => start,
            (true, true) => format!(
                "{start}\nThe source is a backup or a held bus, so the steps after a restore follow.\n{steps}"
            ),
            (false, _) => format!(
                "{start}\nThese losses count as a restore, so relays send their messages of the last 7 days again. Take its steps for what was lost:\n{steps}"
            ),
        };
        let owner = super::owner_advice(&args.destination);
        super::say(&format!(
            "{lines}repaired: {verdict} ({seconds:.1} s)\n{owner}{next}\nThe damaged directory is unchanged. Delete it when the new one works: later erasures do not reach it.\n"
        ))?;
    }
    Ok(if losses.is_empty() {
        exit::DONE
    } else {
        exit::FAILED
    })
}
