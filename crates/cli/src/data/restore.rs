//! `storybus restore`.

use std::path::PathBuf;

use clap::Args;
use storybus_server::data::RestoredBus;

use crate::after_restore;
use crate::exit::Failure;
use crate::output::{quoted, times};

const STARTED_SNAPSHOT: &str = "If the source is a snapshot of a disk, and a bus has started on it, as at the boot of a reverted machine, the time above is too late. \
Then before step 3, each producer first stops its relay and runs storybus outbox resend --delivered-since TIME, with a time shortly before the snapshot.";

/// `storybus restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "The whole backup is verified before anything is written. If a restore is interrupted, no bus starts on DATA-DIR: empty the directory
and restore again.

The restored bus has the state of the backup, so deleted clients and erased stories are back. It is therefore held: it serves only
operators, and pushes nothing, until you run storybus restores resume. Relays then resend the messages that were accepted later.
Messages that were acknowledged later are delivered again. The command prints the steps. Stop the old bus for good.

Exit codes: 0 done; 1 failed, or the backup has damaged messages; 2 a directory cannot be used.

Example:
  storybus restore /mnt/backup/storybus-monday storybus-data"
)]
pub struct RestoreArgs {
    /// Backup made by `storybus backup`, or the data directory in a snapshot of the disk
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,
    /// Data directory to create. It must be missing or empty
    #[arg(value_name = "DATA-DIR")]
    data: PathBuf,
    /// Do not hold the bus; for a restore that no operator attends
    #[arg(long)]
    resume: bool,
    /// Print the result as one line of JSON: from, to, files, bytes, seconds, damaged, backed_up_at
    #[arg(long)]
    json: bool,
}

/// Runs it.
///
/// # Errors
///
/// The backup is not whole, or could not be put there.
pub fn run(args: &RestoreArgs) -> Result<u8, Failure> {
    crate::line_ends::refuse_new_directory("DATA-DIR", &args.data)?;
    super::refuse_former_data_directory(&args.data)?;
    let bus = if args.resume {
        RestoredBus::Resumed
    } else {
        RestoredBus::Held
    };
    super::copied(
        &args.backup,
        &args.data,
        args.json,
        || storybus_server::data::restore(&args.backup, &args.data, times::now(), bus),
        "restored to",
        |copied| {
            format!(
                "{}Start the bus as usual: storybus serve --data {}\n{}\n{STARTED_SNAPSHOT}\nUntil its first start, the copy's credentials.json has the original's URL.",
                super::owner_advice(&args.data),
                quoted(&args.data.to_string_lossy()),
                after_restore::next_steps(copied.backed_up_at, copied.is_held)
            )
        },
    )
}
