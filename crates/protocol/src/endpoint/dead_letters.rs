//! A consumer's dead letters.

use super::{AfterQuery, DeadLetterQuery, JsonObject, List, NoMembers, OwnRoute};
use crate::admin;

endpoints! {
    /// Look at dead letters without taking them, oldest first
    ///
    /// In pages: pass `next` as `after` to get the next one.
    DeadLetterList: GET InQueue "/dead-letters" needs ReadQueue {
        query: DeadLetterQuery,
        answer: List<admin::DeadLetter<JsonObject>>,
        entries: "messages",
        returns: "A page.",
        tag: "queues",
        own: OwnRoute::consumer("The consumer asks for itself.", &[]),
    }

    /// Dead letters counted by reason
    ///
    /// The 100 largest groups among the next dead letters, at most 10,000 of them.
    DeadLetterGroups: GET InQueue "/dead-letter-groups" needs ViewQueue {
        query: AfterQuery,
        answer: List<admin::DeadLetterGroup>,
        entries: "groups",
        returns: "Dead letters counted by reason.",
        tag: "queues",
    }

    /// Delete dead letters
    ///
    /// Without a selection, all. It works for at most ten seconds. The messages stay in the archive.
    DeadLettersDelete: POST InQueue "/dead-letter-deletions" needs ControlQueue {
        query: AfterQuery,
        request: admin::RedriveMembers,
        answer: admin::DeadLettersDeleted,
        returns: "How many it has deleted.",
        tag: "jobs",
        is_body_optional: true,
    }

    /// Make a message that keeps failing a dead letter, so that its story goes on
    ///
    /// For a message that the consumer has received and not settled, by pull or push. On AWS it takes effect
    /// when the queue next hands the message out. 400 for a consumer that reads SQS itself.
    MessageDeadLetter: POST InQueue "/messages/{message_id}/dead-letter" needs Redeliver {
        request: NoMembers,
        answer: admin::DeadLetterOrder,
        status: 202,
        returns: "It is a dead letter, or will become one.",
        tag: "queues",
        refusals: &[(404, "ConsumerMessageNotFound")],
        is_repeatable: Some(true),
        own: OwnRoute::consumer(
            "For a message that the consumer has received and not settled, by pull or push. On AWS it \
             takes effect when the queue next hands the message out. 400 for a consumer that reads SQS \
             itself.",
            &[(403, "SelfServiceForbidden")],
        ),
    }

    /// Move dead letters back into the queue, oldest first
    ///
    /// Starts a job that works in the background. Without a selection, it moves all dead letters.
    RedriveCreate: POST InQueue "/redrives" needs Redeliver {
        request: admin::RedriveMembers,
        answer: admin::Job,
        status: 202,
        returns: "The job.",
        tag: "jobs",
        refusals: &[(429, "TooMany")],
        is_body_optional: true,
        own: OwnRoute::consumer(
            "The consumer asks for itself. It has one unfinished job at a time.",
            &[(403, "SelfServiceForbidden"), (409, "JobLimit")],
        ),
    }

    /// Count what a redrive would find
    ///
    /// Names the outdated snapshots among the dead letters. Changes nothing.
    RedrivePreview: POST InQueue "/redrive-previews" needs ViewQueue {
        request: admin::RedriveMembers,
        answer: admin::RedrivePreview,
        returns: "The counts.",
        tag: "jobs",
        is_body_optional: true,
        is_repeatable: Some(true),
        own: OwnRoute::consumer("The consumer asks for itself.", &[]),
    }
}
