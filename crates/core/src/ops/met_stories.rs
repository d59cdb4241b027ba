//! Carries the stories that a replay's second reading has met from one step to the next.
//!
//! They are too many to store with the job. A runner that lacks them, as after a restart, asks the archive
//! about each story instead, which is several times slower.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};

use storybus_protocol::id::JobId;

use crate::domain::archived::Position;

/// The most jobs, and the most stories of each. A story takes about 30 bytes.
const MAX_JOBS: usize = 4;
const MAX_STORIES: usize = 500_000;

/// Digests of stories.
pub(crate) type Met = BTreeSet<[u8; 16]>;

/// For some jobs, the stories of all messages from a position on.
#[derive(Default)]
pub(crate) struct MetStories(Mutex<VecDeque<(JobId, Position, Met)>>);

impl MetStories {
    /// Takes a job's stories, if its last step has ended at this position.
    pub(crate) fn take(&self, job: &JobId, position: &Position) -> Option<Met> {
        let mut jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = jobs.iter().position(|(id, ..)| id == job)?;
        jobs.remove(place)
            .filter(|(_, until, _)| until == position)
            .map(|(.., met)| met)
    }

    pub(crate) fn keep(&self, job: &JobId, position: &Position, met: Met) {
        let mut jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if met.len() <= MAX_STORIES {
            jobs.truncate(MAX_JOBS - 1);
            jobs.push_front((job.clone(), position.clone(), met));
        }
    }
}
