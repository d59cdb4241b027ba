//! Protects a partner that does not deduplicate.

use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::outbox::{MAY_REPEAT, cause};

/// Changes an answer that would cause a second copy into a refusal with the rule [`MAY_REPEAT`].
/// `partner` is its name in the detail.
#[must_use]
pub fn prevent_retry(answer: Answer, partner: &str) -> Answer {
    if answer.left == Left::Nothing || answer.about != About::Moment {
        return answer;
    }
    let what = answer.detail.unwrap_or_default();
    let detail = format!("{what}; {partner} does not deduplicate, so ask whether the message arrived");
    Answer {
        outcome: Outcome::Refused,
        detail: Some(cause::before(
            answer.rule.as_deref().unwrap_or(cause::NO_ANSWER),
            &detail,
        )),
        rule: Some(MAY_REPEAT.to_owned()),
        retry: Retry::No,
        retry_after: None,
        about: About::Message,
        ..answer
    }
}
