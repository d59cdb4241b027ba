//! What a step tells [the last phase](super::last_phase) about the snapshots that it has delivered.

use std::collections::BTreeMap;

use storybus_protocol::id::MessageId;

use crate::domain::archived::Head;
use crate::domain::blank_takedown::BlankTakedown;
use crate::domain::job::Job;

/// The stories that one step has touched, each with its last snapshot. `None`: that is not known.
#[derive(Debug, Default)]
pub(super) struct Touched(pub(super) BTreeMap<[u8; 16], Option<MessageId>>);

impl Touched {
    /// A message of the archive was delivered.
    pub(super) fn delivered_message(&mut self, head: &Head) {
        self.0
            .extend(story_of(head).map(|story| (story, Some(head.message_id))));
    }

    /// A blank takedown was delivered. It stands for the head from which it was made.
    pub(super) fn delivered_blank(&mut self, blank: &BlankTakedown) {
        self.0.insert(blank.story, Some(blank.head));
    }

    /// A snapshot was delivered by a job that leaves out some of its story. If it archives the story, it does not
    /// make up for an earlier delivery, because a kill may lie between the two.
    pub(super) fn delivered_singly(
        &mut self,
        job: &Job,
        story: [u8; 16],
        snapshot: MessageId,
        archives: bool,
    ) {
        let is_listed = || job.last_phase.doubtful.iter().any(|it| it.story == story);
        let may_hide_kill = archives && (self.0.contains_key(&story) || is_listed());
        self.0.insert(story, (!may_hide_kill).then_some(snapshot));
    }

    pub(super) fn stories(&self) -> Vec<[u8; 16]> {
        self.0.keys().copied().collect()
    }

    /// The story needs its newest snapshots, whatever was delivered.
    pub(super) fn unknown(&mut self, story: [u8; 16]) {
        self.0.insert(story, None);
    }
}

/// The story of a snapshot.
pub(super) fn story_of(head: &Head) -> Option<[u8; 16]> {
    head.about.story.filter(|_| head.attributes.is_snapshot())
}
