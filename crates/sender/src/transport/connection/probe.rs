//! What the answer to a probe means: a `HEAD` request that asks whether a partner is back.

use storybus_client::http::{NoReply, Reply};

use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::outbox::GATEWAY_STATUSES;

/// Whether a request with this status, or without an answer, may have failed at a gateway.
pub(crate) fn is_gateway_failure(status: Option<u16>) -> bool {
    status.is_none_or(|status| GATEWAY_STATUSES.contains(&status))
}

/// The result of [`Transport::probe`](crate::transport::Transport::probe) for the reply to a `HEAD` request.
///
/// Any status but a gateway's failure is a success, since few partners expect such a request. A cut
/// connection is none: a TCP proxy, such as a load balancer, does that while its server is down. Nor is
/// a 429, which a gateway answers without asking its server.
pub fn probe_result(reply: Result<Reply, NoReply>) -> Result<(), Answer> {
    match reply {
        Ok(Reply {
            status, retry_after, ..
        }) if status == 429 || is_gateway_failure(Some(status)) => Err(Answer {
            outcome: Outcome::Refused,
            status: Some(status),
            rule: Some(format!("http.{status}")),
            detail: Some(format!("the partner answers {status} to a probe")),
            retry: Retry::Backoff,
            retry_after: retry_after.filter(|_| status == 429),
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
