//! Reports the files below `--partner-spool` that no partner's spool will take. The usual causes are a typo in the
//! translator's path, and a partner that was removed or has no table `edi`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirEntry};
use std::path::Path;
use std::time::Duration;

use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::folder::{ANSWER, End, REMEMBERED, is_unfinished};
use crate::relay::metrics::Metrics;
use storybus_host::signals::Stop;

const COUNT_EVERY: Duration = Duration::from_secs(5);
/// After a count that took long, so many times as long passes before the next.
const SHARE: u32 = 50;
const LONGEST_PAUSE: Duration = Duration::from_mins(5);
/// How many levels of folders are searched. A file in `sending` is on the third.
const DEPTH: usize = 8;

/// Runs until the relay stops, on a thread that may block. `known` has the names of the folders that targets have.
pub(super) fn watch(
    root: &Path,
    mut known: watch::Receiver<Option<Vec<String>>>,
    metrics: &Metrics,
    handle: &Handle,
    stop: &Stop,
) {
    let mut logged = BTreeSet::new();
    loop {
        let began = SystemClock.elapsed();
        let names = known.borrow_and_update().clone();
        // The partners' spools report a directory that cannot be read.
        if let Some(names) = names
            && let Ok(entries) = fs::read_dir(root)
        {
            let others = entries
                .flatten()
                .filter(|entry| !names.iter().any(|name| entry.file_name() == name.as_str()));
            metrics.spool.set_strays("", report(others, &mut logged));
        }
        let pause = (SystemClock.elapsed().saturating_sub(began) * SHARE).clamp(COUNT_EVERY, LONGEST_PAUSE);
        let goes_on = handle.block_on(async {
            tokio::select! {
                () = stop.requested() => false,
                changed = known.changed() => changed.is_ok(),
                () = SystemClock.sleep(pause) => true,
            }
        });
        if !goes_on {
            return;
        }
    }
}

/// Counts the files in these entries, and logs each entry when it begins to have any.
fn report(entries: impl Iterator<Item = DirEntry>, logged: &mut BTreeSet<OsString>) -> usize {
    let (earlier, mut total) = (std::mem::take(logged), 0);
    for entry in entries {
        let files = count(&entry, 0);
        total += files;
        let name = entry.file_name();
        let was_logged = earlier.contains(&name);
        if files > 0 && (was_logged || logged.len() < REMEMBERED) {
            logged.insert(name);
            if !was_logged {
                tracing::warn!(
                    path = %entry.path().display(),
                    files,
                    "files are not sent, because they are not in the folder of a partner with a table edi or any_file; move them, or add the partner and send SIGHUP"
                );
            }
        }
    }
    total
}

fn count(entry: &DirEntry, depth: usize) -> usize {
    let (name, path) = (entry.file_name(), entry.path());
    let has_ended = depth == 1 && [End::Done, End::Failed].iter().any(|end| name == end.name());
    if has_ended || is_unfinished(entry) || name.to_string_lossy().ends_with(ANSWER) {
        return 0;
    }
    // A partner's folder may be a link. Links below it are not followed, since they can form a loop.
    let is_folder = match depth {
        0 => path.is_dir(),
        _ => entry.file_type().is_ok_and(|kind| kind.is_dir()),
    };
    if !is_folder || depth == DEPTH {
        return 1;
    }
    // A folder that cannot be read, such as `lost+found`, shows no files.
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.map(|entry| count(&entry, depth + 1)).sum()
}
