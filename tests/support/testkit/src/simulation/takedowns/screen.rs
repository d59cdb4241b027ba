//! What a consumer shows of its stories, from the snapshots that it has acknowledged.

use std::collections::BTreeMap;

use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::delivery::Delivery;
use storybus_core::domain::envelope::read_payload;

/// The two kinds of consumer, side by side.
#[derive(Debug, Default)]
pub(super) struct Screen {
    /// Whether each story is on air at a consumer that applies every snapshot.
    keeping_the_last: BTreeMap<String, bool>,
    /// The same for an inbox, with the epoch and the number up to which it skips snapshots.
    inbox: BTreeMap<String, (bool, (u64, u64))>,
    /// The stories of the blank takedowns that it has had.
    pub(super) blanks: Vec<String>,
}

/// Archiving takes no story down, and brings it to a consumer that has not had it.
fn is_on_air_after(story_type: &str, before: Option<bool>) -> bool {
    match story_type {
        "KILLED" | "SPIKED" => false,
        "ARCHIVED" => before.unwrap_or(true),
        _ => true,
    }
}

impl Screen {
    pub(super) fn handle(&mut self, delivery: &Delivery) {
        let payload = read_payload(&delivery.body);
        let story = payload["story_id"].as_str().unwrap().to_owned();
        let story_type = payload["story_type"].as_str().unwrap();
        if is_blank_takedown(&delivery.attributes) {
            assert_eq!(payload["headline"], "Withdrawn");
            self.blanks.push(story.clone());
        }
        let before = self.keeping_the_last.get(&story).copied();
        (self.keeping_the_last).insert(story.clone(), is_on_air_after(story_type, before));
        let epoch = delivery.attributes.story_epoch.unwrap_or_default();
        let version = (epoch, payload["sequence_number"].as_u64().unwrap());
        let stored = self.inbox.get(&story).copied();
        if stored.is_none_or(|(_, highest)| highest < version) {
            let is_on_air = is_on_air_after(story_type, stored.map(|(is_on_air, _)| is_on_air));
            self.inbox.insert(story, (is_on_air, version));
        }
    }

    /// Whether either kind shows the story.
    pub(super) fn shows(&self, story: &str) -> bool {
        self.keeping_the_last.get(story) == Some(&true) || self.inbox.get(story).is_some_and(|it| it.0)
    }

    pub(super) fn has_had_anything(&self) -> bool {
        !self.inbox.is_empty()
    }
}
