//! What happened: the activity, single messages and the audit.

use super::{
    ActivityQuery, ArchiveQuery, AuditQuery, DifferenceQuery, JsonObject, List, OwnRoute, Raw, RefusalQuery,
};
use crate::admin;

endpoints! {
    /// What was accepted and refused lately, newest first
    ///
    /// Duplicates are not listed. In pages: pass `next` as `before` to get the next one.
    ActivityList: GET InWorkspace "/activity" needs ViewActivity {
        query: ActivityQuery,
        answer: List<admin::Activity>,
        entries: "activity",
        returns: "A page; it may be shorter than `limit` and still have a `next`.",
        tag: "history",
        own: OwnRoute::producer("The newest first. Duplicates are not listed.", &[(404, "PathNotFound")]),
    }

    /// Refusals counted by rule
    ///
    /// Of the latest refusals, at most 10,000.
    RefusalCounts: GET InWorkspace "/refusals" needs ViewActivity {
        query: RefusalQuery,
        answer: admin::RuleCounts,
        returns: "Refusals counted by rule.",
        tag: "history",
    }

    /// The archived messages of a period with their content, oldest first
    ///
    /// It selects as a replay does, and needs `from` or `message_ids`. In pages: pass `next` as `after` to
    /// get the next one. With `Accept: application/x-ndjson` the answer is JSON Lines, one message a line,
    /// and the headers `Storybus-Next` and `Storybus-Incomplete` stand for `next` and `incomplete`.
    MessageList: GET InWorkspace "/messages" needs ReadStory {
        query: ArchiveQuery,
        answer: List<admin::ArchivedMessage<JsonObject>>,
        entries: "messages",
        returns: "A page; it may be shorter than `limit`, or empty, and still have a `next`.",
        tag: "history",
    }

    /// Trace a message to each consumer
    ///
    /// For each consumer: whether the message is queued, in flight, acknowledged or dead-lettered.
    MessageWay: GET InWorkspace "/messages/{message}" needs TraceMessage {
        answer: admin::MessageTrace,
        returns: "As far as the bus knows.",
        tag: "history",
        refusals: &[(404, "TenantMessageNotFound")],
    }

    /// An archived message
    ///
    /// The producer's bytes.
    MessageEnvelope: GET InWorkspace "/messages/{message}/envelope" needs ReadMessage {
        answer: Raw,
        returns: "An archived message.",
        tag: "history",
        refusals: &[(404, "TenantMessageNotFound")],
    }

    /// The difference between two payloads
    ///
    /// Member by member. Entries of lists are matched by their ids.
    MessageDifference: GET InWorkspace "/messages/{message}/difference" needs ReadStory {
        query: DifferenceQuery,
        answer: admin::Difference,
        returns: "The difference between two payloads.",
        tag: "history",
        refusals: &[(404, "TenantMessageNotFound")],
    }

    /// Every change, sign-in and download, newest first
    ///
    /// In pages: pass `next` as `before` to get the next one.
    AuditList: GET InBus "/audit" needs AuditBus {
        query: AuditQuery,
        answer: List<admin::AuditEntry<JsonObject>>,
        entries: "entries",
        returns: "A page.",
        tag: "history",
    }
}
