//! What producers call.

use super::{Function, Login, Raw};
use crate::{answer, restore};

endpoints! {
    /// Publish a message
    ///
    /// `Content-Type` is not looked at. At most 240,000 bytes. The headers `traceparent` and `tracestate` are
    /// passed on to consumers.
    MessagePublish: POST AtRoot "/tenants/{tenant}/messages" {
        request: Raw,
        answer: Raw,
        status: 202,
        returns: "Accepted and published.",
        tag: "publish",
        refusals: &[
            (400, "PublishInvalid"),
            (403, "PublishForbidden"),
            (409, "PublishConflict"),
            (413, "TooLarge"),
            (429, "TooMany"),
            (503, "PublishUnavailable"),
        ],
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// Publish a message with an AWS role
    ///
    /// On AWS alone; elsewhere there is no such path. The request is signed (Signature Version 4, service
    /// `execute-api`) with the AWS role that the producer is registered with. What the gateway itself
    /// refuses, such as a signature that does not hold, has the gateway's body.
    MessagePublishSigned: POST AtRoot "/tenants/{tenant}/iam/messages" {
        request: Raw,
        answer: Raw,
        status: 202,
        returns: "Accepted and published.",
        tag: "publish",
        refusals: &[
            (400, "PublishInvalid"),
            (401, "ProducerUnauthenticated"),
            (403, "PublishForbidden"),
            (409, "PublishConflict"),
            (413, "TooLarge"),
            (429, "TooMany"),
            (503, "PublishUnavailable"),
        ],
        is_repeatable: Some(true),
        login: Login::Signature,
        function: Function::Publish,
    }

    /// Publish a message; the workspace comes from the token
    ///
    /// `Content-Type` is not looked at. At most 240,000 bytes.
    MessagePublishByToken: POST AtRoot "/jwt/messages" {
        request: Raw,
        answer: Raw,
        status: 202,
        returns: "Accepted and published.",
        tag: "publish",
        refusals: &[
            (400, "PublishInvalid"),
            (403, "PublishForbidden"),
            (409, "PublishConflict"),
            (413, "TooLarge"),
            (429, "TooMany"),
            (503, "PublishUnavailable"),
        ],
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// Publish up to 100 messages
    ///
    /// One envelope on each line: at most 100 lines and 1,000,000 bytes. The lines of a story are published
    /// in order. After one that is not accepted, the rest of its story gets `503 batch.not_attempted`. It is
    /// safe to send the whole batch again. The header `storybus-trace-contexts` gives each line its trace context.
    BatchPublish: POST AtRoot "/tenants/{tenant}/messages:batch" {
        request: Raw,
        answer: Raw,
        returns: "A result for each line, in order. Each `status` and `body` is what a single publish of the \
             line would have got.",
        tag: "publish",
        refusals: &[(413, "BatchTooLarge"), (503, "PublishUnavailable")],
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// Publish up to 100 messages; the workspace comes from the token
    ///
    /// One envelope on each line: at most 100 lines and 1,000,000 bytes. The lines of a story are published
    /// in order. After one that is not accepted, the rest of its story gets `503 batch.not_attempted`. It is
    /// safe to send the whole batch again. The header `storybus-trace-contexts` gives each line its trace context.
    BatchPublishByToken: POST AtRoot "/jwt/messages:batch" {
        request: Raw,
        answer: Raw,
        returns: "A result for each line, in order. Each `status` and `body` is what a single publish of the \
             line would have got.",
        tag: "publish",
        refusals: &[(413, "BatchTooLarge"), (503, "PublishUnavailable")],
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// Ask what a restore of the bus has lost
    ///
    /// For a producer that stores its messages. With the newest restore as `known_restore`, it also reports
    /// that its resend has finished.
    RestoreCheck: POST AtRoot "/jwt/restore-check" {
        request: restore::RestoreCheck,
        answer: restore::NewestRestore,
        returns: "The newest restore, and the period to resend.",
        tag: "publish",
        is_body_optional: true,
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// The answer that a publish would get now
    ///
    /// Nothing is written. It does not wait for contention to pass.
    MessageValidate: POST AtRoot "/tenants/{tenant}/validate" {
        request: Raw,
        answer: Raw,
        status: 202,
        returns: "Accepted, were it a publish.",
        tag: "publish",
        refusals: &[
            (400, "PublishInvalid"),
            (403, "PublishForbidden"),
            (409, "PublishConflict"),
            (413, "TooLarge"),
            (429, "TooMany"),
            (503, "PublishUnavailable"),
        ],
        is_repeatable: Some(true),
        login: Login::Producer,
        function: Function::Publish,
    }

    /// What became of a message, for the producer that sent it
    ///
    /// Its `state` says whether the bus has published it.
    MessageState: GET AtRoot "/tenants/{tenant}/messages/{message_id}" {
        answer: answer::MessageStatus,
        returns: "Where it stands.",
        tag: "publish",
        refusals: &[(404, "MessageNotFound")],
        login: Login::Producer,
        function: Function::Publish,
    }

    /// The answer that a producer's publish would get now
    ///
    /// Nothing is written.
    ProducerValidate: POST InProducer "/validate" needs TryMessage {
        request: Raw,
        answer: Raw,
        status: 202,
        returns: "Accepted, were it a publish.",
        tag: "producers",
        refusals: &[
            (400, "PublishInvalid"),
            (403, "ValidateAsForbidden"),
            (409, "PublishConflict"),
            (413, "TooLarge"),
            (503, "PublishUnavailable"),
        ],
        is_repeatable: Some(true),
    }
}
