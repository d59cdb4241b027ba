//! HISTORY: what happened at the bus, for operators. Each view has a file.

mod activity;
mod changed_stories;
mod dead_letters;
mod held_snapshots;
mod hold;
mod marked_stories;
mod message;
mod not_routed;
mod refusals;
mod stories;
mod story_history;
mod story_index;
mod story_routes;
mod story_status;
mod trace;
mod trace_reasons;

pub use activity::{Activity, ActivityPage, ActivityQuery};
pub use changed_stories::{ChangedStory, StoryFilter};
pub use dead_letters::DeadLetterPage;
pub use held_snapshots::{HeldSnapshot, SnapshotStatus};
pub use hold::bare_id;
pub use marked_stories::MarkedStory;
pub use not_routed::NotRoutedBecause;
pub use refusals::{RuleCount, RuleCounts};
pub use stories::{StoryTimeline, TimelinePage, TitledStory};
pub use story_history::{Neighbours, StoryEvent, StoryHistory};
pub(super) use story_index::StoryIndex;
pub use story_status::{OpenEvent, OpenEventsGap, StoryStatus, StoryTrouble};
pub use storybus_som::story::{Change, Difference, Title};
pub(crate) use trace::unknown as message_not_found;
pub use trace::{ConsumerTrace, Delivery, DeliveryRemark, DeliveryState, MessageTrace};

/// How much of a story a caller may see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoryDetail {
    /// Ids, types, times and phases.
    Metadata,
    Content,
}
