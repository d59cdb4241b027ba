//! What the answer to a probe means: a `HEAD` request that asks whether a partner is back.

use storybus_client::http::{NoReply, Reply};

use crate::answer::{About, Answer, Left, Outcome, Retry};

/// Whether a request with this status, or without an answer, may have failed at a gateway.
pub(crate) fn is_gateway_failure(status: Option<u16>) -> bool {
    matches!(status, None | Some(502..=504))
}

/// The result of [`Transport::probe`](crate::transport::Transport::probe) for the reply to a `HEAD` request.
///
/// Any status but 502, 503 and 504 is a success, since few partners expect such a request. A cut
/// connection is none: a TCP proxy, such as a load balancer, does that while its server is down.
pub fn probe_result(reply: Result<Reply, NoReply>) -> Result<(), Answer> {
    match reply {
        Ok(Reply { status, .. }) if is_gateway_failure(Some(status)) => Err(Answer {
            outcome: Outcome::Refused,
            status: Some(status),
            rule: Some(format!("http.{status}")),
            detail: Some(format!("the partner answers {status} to a probe")),
            retry: Retry::Backoff,
            retry_after: None,
            about: About::Moment,
            left: Left::Nothing,
        }),
        Ok(_) => Ok(()),
        Err(none) => Err(Answer {
            left: Left::Nothing,
            ..none.answer()
        }),
    }
}
