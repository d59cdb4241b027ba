//! Tells which tasks can work side by side in one transaction, where their statements interleave.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// What a task reads or writes that another one could change, as hashes. A subject that has a group can be shared
/// within that group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Footprint(HashMap<u64, Option<u64>>);

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Footprint {
    /// Adds a subject that no other task may have.
    pub(crate) fn with(mut self, subject: impl Hash) -> Self {
        self.0.insert(hash(subject), None);
        self
    }

    /// Adds a subject that only tasks of the same group may have too.
    pub(crate) fn with_shared(mut self, subject: impl Hash, group: impl Hash) -> Self {
        self.0.insert(hash(subject), Some(hash(group)));
        self
    }

    /// Adds the footprint of another task, unless they collide. Returns whether it did.
    pub(crate) fn admit(&mut self, other: &Self) -> bool {
        let fits = |(subject, group): (&u64, &Option<u64>)| {
            self.0
                .get(subject)
                .is_none_or(|own| own.is_some() && own == group)
        };
        let is_admitted = other.0.iter().all(fits);
        if is_admitted {
            self.0.extend(&other.0);
        }
        is_admitted
    }
}
