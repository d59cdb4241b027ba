//! HISTORY: what happened at the bus, for operators. Each view has a file.

mod activity;
mod changed_stories;
mod held_snapshots;
mod hold;
mod marked_stories;
mod message;
mod not_routed;
mod open_items;
mod refusals;
mod restricted_stories;
mod stories;
mod story_history;
mod story_index;
mod story_marks;
mod story_routes;
mod story_status;
mod trace;
mod trace_reasons;

pub use activity::{Activity, ActivityPage, ActivityQuery};
pub use changed_stories::{ChangedStory, StoryFilter};
pub use marked_stories::MarkedStory;
pub(crate) use restricted_stories::RestrictedStories;
pub use stories::{StoryTimeline, TimelinePage, TitledStory};
pub use story_history::{Correlated, Neighbours, StoryEvent, StoryHistory};
pub(crate) use story_index::StoryIndex;
pub use storybus_som::story::Title;
pub(crate) use trace::anonymize_consumers;

/// How much of a story a caller may see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoryDetail {
    /// Ids, types, times and phases.
    Metadata,
    Content,
}
