//! When a data directory was backed up. `storybus backup` writes the times into a file, and the bus reads it.

use std::path::Path;
use std::time::Duration;

use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_host::private_file;
use storybus_protocol::health::BusHealth;

/// One time on each line, oldest first.
pub(crate) const BACKUP_TIMES: &str = "backup-times";
/// Enough for a week of nightly backups, so that a pause at the weekend is known.
const KEPT: usize = 8;
/// No backup is overdue earlier. A nightly one may be half a day late.
const LEAST_OVERDUE: Duration = Duration::from_hours(36);

fn read(data: &Path) -> Vec<Millis> {
    let text = std::fs::read_to_string(data.join(BACKUP_TIMES)).unwrap_or_default();
    text.lines().filter_map(ceil_millis).map(Millis).collect()
}

/// Adds a backup. Later times are of a clock that was ahead.
pub(crate) fn note_backup(data: &Path, now: Millis) -> std::io::Result<()> {
    let mut times = read(data);
    times.retain(|at| *at < now);
    times.push(now);
    let newest = &times[times.len().saturating_sub(KEPT)..];
    let text: String = newest.iter().map(|at| at.to_rfc3339() + "\n").collect();
    private_file::write(&data.join(BACKUP_TIMES), text.as_bytes())
}

/// Adds what the file says to the health of the bus.
pub(crate) fn with_backups(mut health: BusHealth, data: &Path, now: Millis) -> BusHealth {
    let times = read(data);
    let longest_pause = times.windows(2).map(|pair| pair[0].until(pair[1])).max();
    let overdue_after = LEAST_OVERDUE.max(longest_pause.unwrap_or_default() * 3 / 2);
    health.last_backup_at = times.last().copied();
    health.backup_overdue = times.last().is_some_and(|last| last.until(now) > overdue_after);
    health
}
