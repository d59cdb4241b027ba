//! Replays, erasures, and the state of all jobs.

use super::{List, OwnRoute, PageQuery};
use crate::admin;

endpoints! {
    /// Deliver again a time range, single messages, or the last snapshot of each story
    ///
    /// Starts a job that works in the background. Only this consumer receives the messages.
    ReplayCreate: POST InQueue "/replays" needs Redeliver {
        request: admin::ReplayMembers,
        answer: admin::Job,
        status: 202,
        returns: "The job.",
        tag: "jobs",
        refusals: &[(404, "ConsumerMessageNotFound"), (429, "TooMany")],
        own: OwnRoute::consumer(
            "The consumer asks for itself. It has one unfinished job at a time. A range begins at its \
             creation at the earliest.",
            &[(403, "SelfServiceForbidden"), (409, "JobLimit")],
        ),
    }

    /// What a replay would deliver
    ///
    /// Counts the first 10,000 messages of the range. Writes nothing.
    ReplayPreview: POST InQueue "/replay-previews" needs ViewQueue {
        request: admin::ReplayMembers,
        answer: admin::ReplayPreview,
        returns: "What a replay would deliver.",
        tag: "jobs",
        refusals: &[(404, "ConsumerMessageNotFound")],
        is_repeatable: Some(true),
        own: OwnRoute::consumer("The consumer asks for itself.", &[]),
    }

    /// The replays and redrives of a workspace, newest first
    ///
    /// In pages: pass `next` as `after` to get the next one.
    JobList: GET InWorkspace "/jobs" needs ViewJobs {
        query: PageQuery,
        answer: List<admin::Job>,
        entries: "jobs",
        returns: "A page.",
        tag: "jobs",
    }

    /// One job
    ///
    /// Its state and progress.
    JobGet: GET InWorkspace "/jobs/{job}" needs ViewJobs {
        answer: admin::Job,
        returns: "How it goes.",
        tag: "jobs",
        refusals: &[(404, "JobNotFound")],
        own: OwnRoute::consumer("Any job that delivers into the consumer's queue.", &[]),
    }

    /// Cancel a job; what it has moved stays
    ///
    /// The job stops soon after, not at once.
    JobCancel: DELETE InWorkspace "/jobs/{job}" needs CancelJob {
        answer: admin::Job,
        status: 202,
        returns: "The job; the step under way is finished first.",
        tag: "jobs",
        refusals: &[(404, "JobNotFound"), (409, "JobFinished")],
        own: OwnRoute::consumer("Only a job that the consumer has started.", &[]),
    }

    /// The erasures of a workspace, newest first
    ///
    /// In pages: pass `next` as `after` to get the next one.
    ErasureList: GET InWorkspace "/erasures" needs ViewJobs {
        query: PageQuery,
        answer: List<admin::Erasure>,
        entries: "erasures",
        returns: "A page.",
        tag: "jobs",
    }

    /// What an erasure of the story would remove
    ErasurePreview: GET InWorkspace "/stories/{story}/erasure-preview" needs EraseStory {
        answer: admin::ErasurePreview,
        returns: "The preview.",
        tag: "history",
        refusals: &[(404, "StoryNotFound")],
    }
}
