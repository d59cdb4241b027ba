//! A consumer's push endpoint.

use super::{List, NoMembers, OwnRoute, PushAttemptQuery};
use crate::push;

endpoints! {
    /// The latest requests to a consumer's endpoint, newest first
    ///
    /// The latest 50 failures, the latest 50 deliveries (not on AWS) and up to 10 attempts at each message
    /// that has failed are kept for 3 days. A viewer gets no `answer`.
    PushAttemptList: GET InQueue "/push-attempts" needs ViewQueue {
        query: PushAttemptQuery,
        answer: List<push::PushAttempt>,
        entries: "attempts",
        returns: "The attempts.",
        tag: "queues",
        own: OwnRoute::consumer(
            "The latest 50 failures, the latest 50 deliveries (not on AWS) and up to 10 attempts at each \
             message that has failed are kept for 3 days.",
            &[],
        ),
    }

    /// Send a signed test request to a consumer's endpoint
    ///
    /// An envelope of the type `storybus.test` with an empty payload. The endpoint has 10 seconds. 400
    /// without a `push_url`, and on a bus that was started without pushes.
    PushTest: POST InQueue "/push-tests" needs Redeliver {
        request: NoMembers,
        answer: push::PushAttempt,
        returns: "The attempt, whatever the endpoint has answered.",
        tag: "queues",
        own: OwnRoute::consumer(
            "An envelope of the type `storybus.test` with an empty payload. The endpoint has 10 seconds. \
             400 without a `push_url`, and on a bus that was started without pushes.",
            &[(403, "SelfServiceForbidden")],
        ),
    }

    /// Send a waiting message again, whatever its back-off is
    ///
    /// Within seconds, on AWS within a minute; for a paused consumer when it is resumed. 400 without a
    /// `push_url`, and on a bus that was started without pushes.
    PushRetry: POST InQueue "/pushes/{message_id}/retry" needs Redeliver {
        request: NoMembers,
        answer: NoMembers,
        status: 202,
        returns: "It is ordered.",
        tag: "queues",
        refusals: &[(404, "PushNotFound")],
        is_repeatable: Some(true),
        own: OwnRoute::consumer(
            "Within seconds, on AWS within a minute; for a paused consumer when it is resumed. 400 \
             without a `push_url`, and on a bus that was started without pushes.",
            &[(403, "SelfServiceForbidden")],
        ),
    }

    /// Move a waiting message to the dead letters, so that its story goes on
    ///
    /// Within seconds, on AWS within a minute; for a paused consumer when it is resumed. 400 without a
    /// `push_url`, and on a bus that was started without pushes.
    PushDeadLetter: POST InQueue "/pushes/{message_id}/dead-letter" needs Redeliver {
        request: NoMembers,
        answer: NoMembers,
        status: 202,
        returns: "It is ordered.",
        tag: "queues",
        refusals: &[(404, "PushNotFound")],
        is_repeatable: Some(true),
        own: OwnRoute::consumer(
            "Within seconds, on AWS within a minute; for a paused consumer when it is resumed. 400 \
             without a `push_url`, and on a bus that was started without pushes.",
            &[(403, "SelfServiceForbidden")],
        ),
    }

    /// Create a second secret that signs a consumer's webhooks
    ///
    /// Each webhook then has a signature by both. Give the endpoint the new one, then delete the old one. 400
    /// without a `push_url`.
    PushSecretCreate: POST InQueue "/push-secrets" needs ManageWorkspace {
        request: NoMembers,
        answer: push::PushSecret,
        status: 201,
        returns: "The new secret.",
        tag: "secrets",
        refusals: &[(409, "SecretLimit")],
    }

    /// The secrets that sign a consumer's webhooks, oldest first
    ///
    /// With their values. The first one is made with the `push_url`.
    PushSecretList: GET InQueue "/push-secrets" needs ManageWorkspace {
        answer: List<push::PushSecret>,
        entries: "secrets",
        returns: "At most two; none without a `push_url`.",
        tag: "secrets",
    }

    /// Delete a secret that signs a consumer's webhooks
    ///
    /// 400 for the only one.
    PushSecretDelete: DELETE InQueue "/push-secrets/{secret}" needs ManageWorkspace {
        answer: (),
        status: 204,
        tag: "secrets",
        refusals: &[(404, "ConsumerSecretNotFound")],
    }
}
