//! What consumers call.

use super::{Function, JsonObject, List, Login, Raw};
use crate::{pull, skills};

endpoints! {
    /// Receive up to ten messages
    ///
    /// Order is kept per `correlation_id`: while anything of a story is hidden, nothing more of it comes out.
    MessageReceive: GET AtRoot "/tenants/{tenant}/consumers/{consumer}/messages" {
        answer: pull::Received<JsonObject>,
        returns: "What there is; an empty list when there is nothing.",
        tag: "pull",
        refusals: &[(409, "PushEnabled"), (429, "TooMany")],
        is_repeatable: Some(false),
        login: Login::Consumer,
        function: Function::Pull,
    }

    /// Acknowledge: the messages leave the queue
    ///
    /// Acknowledge after the work is done. The answer lists each receipt handle as done or failed.
    MessageAck: POST AtRoot "/tenants/{tenant}/consumers/{consumer}/ack" {
        request: pull::Ack,
        answer: pull::Settlement,
        returns: "An answer for each handle.",
        tag: "pull",
        login: Login::Consumer,
        function: Function::Pull,
    }

    /// Give messages back, to be visible again after a delay
    ///
    /// For a fault that passes: the messages are delivered again, and each delivery counts.
    MessageNack: POST AtRoot "/tenants/{tenant}/consumers/{consumer}/nack" {
        request: pull::Nack,
        answer: pull::Settlement,
        returns: "An answer for each handle.",
        tag: "pull",
        login: Login::Consumer,
        function: Function::Pull,
    }

    /// Move messages to the dead letters at once
    ///
    /// For a message that will never succeed. An operator sees the reason and can redrive the message.
    MessageReject: POST AtRoot "/tenants/{tenant}/consumers/{consumer}/reject" {
        request: pull::Reject,
        answer: pull::Settlement,
        returns: "An answer for each handle.",
        tag: "pull",
        login: Login::Consumer,
        function: Function::Pull,
    }

    /// The skills that an operator has registered
    ///
    /// They are a setting of the consumer.
    SkillsList: GET AtRoot "/tenants/{tenant}/consumers/{consumer}/skills" {
        answer: List<skills::Registration>,
        entries: "registrations",
        returns: "The registrations.",
        tag: "pull",
        login: Login::Consumer,
    }

    /// The last published snapshot of a story
    ///
    /// For consumers whose filter passes it, and producers that may publish snapshots. Other clients get
    /// `404`. On AWS it is some seconds late.
    SnapshotGet: GET AtRoot "/tenants/{tenant}/stories/{story}/snapshot" {
        answer: Raw,
        returns: "The producer's bytes.",
        tag: "pull",
        refusals: &[(401, "ConsumerUnauthenticated"), (403, "ClientDisabled"), (404, "StoryNotFound")],
        login: Login::Member,
        function: Function::Pull,
    }
}
