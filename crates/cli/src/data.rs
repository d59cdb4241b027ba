//! `backup`, `restore`, `check` and `repair`: commands on the files of a data directory. They do not disturb a running bus.

mod backup;
mod backup_series;
mod check;
mod former_directory;
mod repair;
mod restore;

use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Context as _;
use serde::Serialize;
use storybus_server::data::{BackupError, Copied};

pub use backup::BackupArgs;
pub use check::CheckArgs;
pub(crate) use former_directory::refuse_former_data_directory;
pub use repair::RepairArgs;
pub use restore::RestoreArgs;

pub use backup::run as backup;
pub use check::run as check;
pub use repair::run as repair;
pub use restore::run as restore;

use crate::exit::{self, Failure};
use crate::output;

/// The copied files, and how long it took.
#[derive(Serialize)]
struct Report<'a> {
    from: &'a Path,
    to: &'a Path,
    files: &'a [String],
    bytes: u64,
    seconds: f64,
    damaged: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    backed_up_at: Option<String>,
}

/// Copies, and says what was copied: a line of JSON, or a text that ends with `then`.
fn copied(
    from: &Path,
    to: &Path,
    json: bool,
    copy: impl FnOnce() -> Result<Copied, BackupError>,
    verb: &str,
    then: impl FnOnce(&Copied) -> String,
) -> Result<u8, Failure> {
    let (result, seconds) = timed(copy);
    let copied = result.map_err(|error| Failure::new(code(&error), error))?;
    if json {
        say_json(&Report {
            from,
            to,
            files: &copied.files,
            bytes: copied.bytes,
            seconds,
            damaged: &copied.damaged,
            backed_up_at: copied.backed_up_at.map(|at| at.to_rfc3339()),
        })?;
    } else {
        say(&format!(
            "{verb} {} ({:.1} MB in {seconds:.1} s: {})\n{}\n",
            to.display(),
            megabytes(copied.bytes),
            copied.files.join(", "),
            then(&copied)
        ))?;
    }
    let Some(first) = copied.damaged.first() else {
        return Ok(exit::DONE);
    };
    let (to, count) = (to.display(), copied.damaged.len());
    let error = anyhow::anyhow!(
        "{to} is complete, but it has damage in {count} of its messages or blocks, such as: {first}. They are never delivered. `storybus check {to}` names them; keep an earlier backup too"
    );
    Err(Failure::new(exit::FAILED, error))
}

/// A line of advice if a new data directory is in the directory of another user, who cannot open it.
fn owner_advice(data: &Path) -> String {
    let (Ok(own), Ok(parent)) = (data.metadata(), data.join("..").metadata()) else {
        return String::new();
    };
    if parent.uid() == 0 || parent.uid() == own.uid() {
        return String::new();
    }
    format!(
        "The data belongs to user {}. If the bus runs as user {user}, first run: chown -R {user}:{} {}\n",
        own.uid(),
        parent.gid(),
        output::quoted(&data.to_string_lossy()),
        user = parent.uid(),
    )
}

fn code(error: &BackupError) -> u8 {
    match error {
        BackupError::Unreadable { .. }
        | BackupError::Exists(_)
        | BackupError::NotEmpty(_)
        | BackupError::NotABackup(_) => exit::UNUSABLE,
        _ => exit::FAILED,
    }
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    #[expect(clippy::disallowed_methods, reason = "only shown to people")]
    let begun = std::time::Instant::now();
    let result = work();
    // to the millisecond
    (result, (begun.elapsed().as_secs_f64() * 1000.0).round() / 1000.0)
}

#[expect(clippy::cast_precision_loss, reason = "rounded, for people")]
fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1_000_000.0
}

fn say(text: &str) -> Result<u8, Failure> {
    let mut out = output::stdout();
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .context("cannot write to the standard output")?;
    Ok(exit::DONE)
}

fn say_json(value: &impl Serialize) -> Result<u8, Failure> {
    let line = serde_json::to_string(value).context("cannot write JSON")?;
    say(&format!("{line}\n"))
}
