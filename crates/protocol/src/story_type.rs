//! The `story_type` of a snapshot.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::admin::Takedown;

/// The story types of SOM 1.0. A later minor version may add some, which have no value here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum StoryType {
    /// The story is planned.
    Planned,
    /// The newsroom is working on it.
    Active,
    /// It was withdrawn, and consumers must stop showing it.
    Killed,
    /// It will not run, and consumers must stop showing it.
    Spiked,
    /// The work on it is over. Consumers may go on showing it.
    Archived,
    /// It holds material that belongs to no story yet.
    Orphan,
}

impl StoryType {
    /// All of them, in the order of SOM's schema.
    pub const ALL: [Self; 6] = [
        Self::Planned,
        Self::Active,
        Self::Killed,
        Self::Spiked,
        Self::Archived,
        Self::Orphan,
    ];

    /// The type with exactly this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Its name in a payload, such as `KILLED`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Planned => "PLANNED",
            Self::Active => "ACTIVE",
            Self::Killed => "KILLED",
            Self::Spiked => "SPIKED",
            Self::Archived => "ARCHIVED",
            Self::Orphan => "ORPHAN",
        }
    }

    /// How it takes the story down, if it does. Archiving does not.
    #[must_use]
    pub const fn takedown(self) -> Option<Takedown> {
        match self {
            Self::Killed => Some(Takedown::Kill),
            Self::Spiked => Some(Takedown::Spike),
            Self::Planned | Self::Active | Self::Archived | Self::Orphan => None,
        }
    }

    /// Whether consumers must stop showing the story.
    #[must_use]
    pub const fn is_takedown(self) -> bool {
        self.takedown().is_some()
    }

    /// Whether the story cannot become live again: it is taken down or archived.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        self.is_takedown() || matches!(self, Self::Archived)
    }
}

impl From<Takedown> for StoryType {
    fn from(takedown: Takedown) -> Self {
        match takedown {
            Takedown::Kill => Self::Killed,
            Takedown::Spike => Self::Spiked,
        }
    }
}

impl fmt::Display for StoryType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
