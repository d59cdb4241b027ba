//! How a row stores its [`Cause`](super::Cause), where its rule does not say it.
//!
//! Earlier releases recognise a message in doubt by the one rule [`MAY_REPEAT`](super::MAY_REPEAT). So
//! such a message keeps that rule, and its detail begins with the cause.

/// The request went out, and no answer came.
pub const NO_ANSWER: &str = "sender.no_answer";
/// The partner took the request, and its receipt did not come in time.
pub const NO_RECEIPT: &str = "sender.no_receipt";
/// The relay ended during the attempt.
pub const INTERRUPTED: &str = "sender.interrupted";
/// No request went out, because there was no connection.
pub const UNREACHABLE: &str = "sender.unreachable";
/// No request went out, because there was no access token.
pub const NO_TOKEN: &str = "sender.no_token";

/// A detail that begins with its cause.
pub(crate) fn before(cause: &str, detail: &str) -> String {
    format!("{cause}: {detail}")
}

/// The cause that a detail begins with.
#[must_use]
pub fn from_detail(detail: &str) -> Option<&str> {
    let (cause, _) = detail.split_once(": ")?;
    (cause.contains('.') && !cause.contains(' ')).then_some(cause)
}
