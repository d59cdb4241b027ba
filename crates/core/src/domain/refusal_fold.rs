//! Limits the entries that each producer adds to the log of refusals.
//!
//! A producer has an allowance of entries. Beyond it, its refusals by the same rules are folded into one
//! entry: the newest, with the number of the others. So counts stay true, and a producer that repeats a
//! mistake takes no room from the others.

use std::collections::{HashMap, HashSet};

use storybus_protocol::StoryType;
use storybus_protocol::id::ConnectionId;

use super::activity::RefusedPublish;

/// A refused snapshot marks its story. So beyond the allowance, the first refusal of so many stories still
/// gets an entry of its own.
const STORIES: usize = 100;
/// The same for kills and spikes. A workspace shows no more than 500.
const URGENT_STORIES: usize = STORIES + 500;

/// What the refusals of one entry have in common.
#[derive(PartialEq, Eq, Hash)]
struct Group {
    rules: Vec<String>,
    is_outdated: bool,
    ending: Option<StoryType>,
}

struct Share<T> {
    unfolded: usize,
    /// The stories that have got an entry beyond the allowance, each with the ending that was refused.
    stories: HashSet<(String, Option<StoryType>)>,
    /// Each with the number of its newest refusal, which orders those of one millisecond.
    groups: HashMap<Group, (u64, RefusedPublish, T)>,
}

/// The allowances of all producers, and their folded refusals. `T` is what an engine keeps with a refusal.
pub struct RefusalFold<T> {
    allowance: usize,
    shares: HashMap<ConnectionId, Share<T>>,
    number: u64,
}

impl<T> RefusalFold<T> {
    /// Each producer may add `allowance` entries before its refusals are folded.
    #[must_use]
    pub fn new(allowance: usize) -> Self {
        Self {
            allowance,
            shares: HashMap::new(),
            number: 0,
        }
    }

    /// Returns the refusal if it gets an entry of its own, and folds it otherwise.
    pub fn add(&mut self, mut refusal: RefusedPublish, tag: T) -> Option<(RefusedPublish, T)> {
        let share = (self.shares.entry(refusal.producer.clone())).or_insert_with(|| Share {
            unfolded: 0,
            stories: HashSet::new(),
            groups: HashMap::new(),
        });
        if share.unfolded < self.allowance {
            share.unfolded += 1;
            return Some((refusal, tag));
        }
        let room = match refusal.ending.is_some_and(StoryType::is_takedown) {
            true => URGENT_STORIES,
            false => STORIES,
        };
        if let Some(story) = refusal.marked_story()
            && share.stories.len() < room
            && share.stories.insert((story.to_owned(), refusal.ending))
        {
            return Some((refusal, tag));
        }
        let group = Group {
            rules: refusal.rules.clone(),
            is_outdated: refusal.is_outdated,
            ending: refusal.ending,
        };
        if let Some((_, earlier, _)) = share.groups.get(&group) {
            refusal.folded += earlier.count();
        }
        self.number += 1;
        share.groups.insert(group, (self.number, refusal, tag));
        None
    }

    /// How many entries [`take_folded`](Self::take_folded) would return for a producer.
    #[must_use]
    pub fn groups_of(&self, producer: &ConnectionId) -> usize {
        self.shares.get(producer).map_or(0, |share| share.groups.len())
    }

    /// Takes the entries of the folded refusals, the oldest first. The allowances stay as they are.
    pub fn take_folded(&mut self) -> Vec<(RefusedPublish, T)> {
        let groups = self.shares.values_mut().flat_map(|share| share.groups.drain());
        let mut entries = Vec::from_iter(groups.map(|(_, entry)| entry));
        entries.sort_by_key(|(number, ..)| *number);
        Vec::from_iter(entries.into_iter().map(|(_, refusal, tag)| (refusal, tag)))
    }
}
