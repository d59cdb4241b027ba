//! TAKEDOWNS: a kill or a spike reaches every consumer that may have the story, or an operator is called.
//!
//! RECORD opens [an entry](crate::domain::open_takedown) for each takedown. The `round` lists the consumers
//! that may have the story (`standing`), and follows the takedown through their queues (`evidence`). A
//! consumer that cannot get it is sent a [blank takedown](crate::domain::blank_takedown) by a job. Jobs
//! note their own deliveries of takedowns in the entries (`deliveries`). What is left is `missing`.
//!
//! **A crash at any point hides no takedown.** An entry is deleted only by a write that has seen its last
//! version, and the id of a job is saved before the job exists. At worst a blank takedown comes twice.

mod deliveries;
mod evidence;
mod missing;
mod round;
mod standing;

pub use deliveries::note_dead_takedown;
pub(crate) use standing::{Publication, TakenDown, read_story, route_to};

use crate::domain::open_takedown::OpenTakedown;
use crate::domain::record::{StoryKey, Token};
use crate::ops::admin::MAX_ATTEMPTS;
use crate::ports::ledger::Written;
use crate::ports::{StoreError, Takedowns};

/// How many entries are read at a time. It is also the most stories of one of the round's jobs.
const PAGE: usize = 200;

/// Changes the entries of these stories, and repeats that for those that another writer changes meanwhile.
async fn change_entries(
    port: &dyn Takedowns,
    mut stories: Vec<StoryKey>,
    version: Token,
    mut change: impl FnMut(&mut OpenTakedown) + Send,
) -> Result<(), StoreError> {
    for _ in 0..MAX_ATTEMPTS {
        if stories.is_empty() {
            return Ok(());
        }
        let mut entries = port.get(&stories).await?;
        entries.retain_mut(|entry| {
            let read = entry.clone();
            change(entry);
            *entry != read && !(entry.is_closed() && entry.version.is_none())
        });
        let written = match entries.is_empty() {
            true => Vec::new(),
            false => port.write(&entries, version).await?,
        };
        let lost = entries
            .into_iter()
            .zip(written)
            .filter(|(_, it)| *it == Written::Lost);
        stories = lost.map(|(entry, _)| entry.story).collect();
    }
    Err(StoreError::Unavailable {
        reason: "other writers keep changing an open takedown".to_owned(),
    })
}
