//! The marks in a list of stories.

use super::RefusedSnapshot;

/// Why a list marks a story.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoryTrouble {
    /// Its newest snapshot was refused.
    Refused,
    /// Its kill was refused, or another snapshot that would have ended it, and it is still live.
    KillRefused,
    /// It was killed or spiked, and a consumer may still show it.
    TakedownMissing,
    /// The publish of its last snapshot was interrupted.
    Interrupted,
    /// Only a filter: the story has that mark, and one of a refusal.
    InterruptedAndRefused,
    /// It has a skill's hold or a blocked link that no decision has cleared. Not for viewers.
    Hold,
    /// The last decision about an asset, a link or a telling suppresses it. Not for viewers.
    Suppressed,
    /// Such a decision withholds it, and none suppresses. Not for viewers.
    Withheld,
    /// One of its messages is a dead letter.
    DeadLetter,
    /// Its last snapshot has waited in a queue for a minute, or the filter of a consumer that has an
    /// earlier one has left it out.
    ConsumerBehind,
    /// The time was too short to find out.
    NotChecked,
    /// Its snapshot has a gate that is not approved, or an active compliance flag. Not for viewers. Only
    /// a list that reads the snapshots finds it.
    OpenGate,
}

impl StoryTrouble {
    /// Those that a list can be filtered by.
    pub const FILTERS: [Self; 11] = [
        Self::TakedownMissing,
        Self::KillRefused,
        Self::Refused,
        Self::Interrupted,
        Self::InterruptedAndRefused,
        Self::Hold,
        Self::Suppressed,
        Self::Withheld,
        Self::OpenGate,
        Self::DeadLetter,
        Self::ConsumerBehind,
    ];

    /// Whether it is hidden from viewers, because it tells what messages contain.
    #[must_use]
    pub fn needs_reader(self) -> bool {
        matches!(
            self,
            Self::Hold | Self::Suppressed | Self::Withheld | Self::OpenGate
        )
    }

    /// Its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::KillRefused => "kill_refused",
            Self::TakedownMissing => "takedown_missing",
            Self::Interrupted => "interrupted",
            Self::InterruptedAndRefused => "interrupted_and_refused",
            Self::Hold => "hold",
            Self::Suppressed => "suppressed",
            Self::Withheld => "withheld",
            Self::DeadLetter => "dead_letter",
            Self::ConsumerBehind => "consumer_behind",
            Self::NotChecked => "not_checked",
            Self::OpenGate => "open_gate",
        }
    }

    /// The filter with this name.
    #[must_use]
    pub fn filter_named(name: &str) -> Option<Self> {
        Self::FILTERS.into_iter().find(|mark| mark.name() == name)
    }

    /// The mark of a story that has this refusal.
    #[must_use]
    pub fn of_refusal(refused: &RefusedSnapshot) -> Self {
        match refused.ending {
            Some(_) => Self::KillRefused,
            None => Self::Refused,
        }
    }
}
