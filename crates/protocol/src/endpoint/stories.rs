//! Stories.

use super::{List, PageQuery, Raw, StoryHistoryQuery, StoryListQuery, StoryQuery};
use crate::admin;

endpoints! {
    /// The stories, the one begun last first
    ///
    /// In pages: pass `next` as `after` to get the next one.
    StoryList: GET InWorkspace "/stories" needs ViewWorkspace {
        query: StoryListQuery,
        answer: List<admin::Story>,
        entries: "stories",
        returns: "A page.",
        tag: "history",
    }

    /// A story and what was published about it, in order
    ///
    /// In pages: pass `next` as `after` to get the next one.
    StoryGet: GET InWorkspace "/stories/{story}" needs ViewWorkspace {
        query: PageQuery,
        answer: admin::StoryTimeline,
        entries: "messages",
        returns: "A page of its timeline.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }

    /// Erase a story and its messages for good
    ///
    /// Starts a job that cannot be cancelled. Backups, consumers' copies and messages in an SQS queue are out
    /// of reach.
    StoryErase: DELETE InWorkspace "/stories/{story}" needs EraseStory {
        answer: admin::Erasure,
        status: 202,
        returns: "The job.",
        tag: "jobs",
        refusals: &[(404, "StoryNotFound"), (429, "TooMany")],
        is_repeatable: Some(false),
    }

    /// The last published snapshot of a story
    ///
    /// The audit records it as a download.
    StorySnapshotGet: GET InWorkspace "/stories/{story}/snapshot" needs ReadStory {
        answer: Raw,
        returns: "The producer's bytes.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }

    /// Take the story's next snapshot as a first one
    ///
    /// Consumers that keep the highest `sequence_number` need a reset of their own. Earlier refusals of other
    /// producers than the owner no longer mark the story. For an erased story it needs an admin, and frees
    /// the id.
    StoryReset: POST InWorkspace "/stories/{story}/reset" needs RepairStory {
        answer: admin::StoryReset,
        returns: "It is reset.",
        tag: "history",
        refusals: &[(404, "StoryNotFound"), (409, "StoryErased")],
    }

    /// Dismiss the story's refusals
    ///
    /// Its refusals so far no longer mark the story, and fire no alert. The bus accepts and refuses the same
    /// snapshots as before.
    StoryDismissRefusals: POST InWorkspace "/stories/{story}/dismiss-refusals" needs RepairStory {
        answer: admin::RefusalsDismissed,
        returns: "They are dismissed.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }

    /// Make a producer the owner of the story
    ///
    /// It matters in a workspace with `enforce_story_owner`.
    StoryHandOver: POST InWorkspace "/stories/{story}/handover" needs RepairStory {
        request: admin::HandoverMembers,
        answer: admin::StoryOwner,
        returns: "The new owner.",
        tag: "history",
        refusals: &[(404, "HandoverNotFound"), (409, "StoryErased")],
        is_repeatable: Some(true),
    }

    /// What changed in a story, and which consumers have it
    ///
    /// Twenty messages, the newest first.
    StoryHistory: GET InWorkspace "/story-history" needs ViewWorkspace {
        query: StoryHistoryQuery,
        answer: List<admin::StoryEvent>,
        entries: "events",
        returns: "What changed in a story, and which consumers have it.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }

    /// What holds for a story now
    ///
    /// Its refusals, what is open, the decisions, and which snapshot each consumer has.
    StoryStatus: GET InWorkspace "/story-status" needs ViewWorkspace {
        query: StoryQuery,
        answer: admin::StoryStatus,
        returns: "What holds for a story now.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }
}
