//! Reads the HTTP answer to a request.

use storybus_client::http::{NoReply, Reply};
use storybus_sender::answer::{About, Answer, Left};
use storybus_sender::transport::connection::is_put_off;

use crate::decision::{Disposition, Expected, Receipt, rejection};
use crate::format::soap::package::SOAP_XML;
use crate::http_entity::entity;
use crate::partner::Partner;

#[derive(Clone)]
pub(super) enum Heard {
    /// A receipt or an error for our message. Some partners send an error with an error status.
    Receipt(u16, Receipt),
    /// A status of success without one, and what that means if a synchronous one was requested.
    NoReceipt(u16, Answer),
    Failure(Answer),
}

pub(super) fn read(partner: &Partner, expected: &Expected, reply: Result<Reply, NoReply>) -> Heard {
    let reply = match reply {
        Ok(reply) => reply,
        Err(none) => return Heard::Failure(none.answer()),
    };
    let (target, status) = (&partner.target, reply.status);
    let (entity, terms) = (
        entity(&reply.headers, &reply.body),
        partner.agreement.protocol().terms(),
    );
    let is_transient = matches!(status, 408 | 425 | 429 | 500..=599);
    // A receipt that we cannot read still names the message, and a copy would get the same.
    let names_message = memchr::memmem::find(&reply.body, expected.wire_id.as_bytes()).is_some();
    // An error page may quote the id, too.
    let has_form_of_receipt =
        entity.media_type().starts_with("multipart/") || entity.media_type() == SOAP_XML;
    let is_rate_limited = status == 429;
    let is_trusted = partner.trusts_retry_after && is_put_off(&reply);
    let fault = match partner
        .agreement
        .receipt(entity, &expected.wire_id, is_transient, partner.now())
    {
        // An AS4 gateway may add an error that says the same as its status.
        Ok(receipt) if (is_rate_limited || is_trusted) && receipt.disposition == Disposition::Unavailable => {
            None
        }
        Ok(receipt) => return Heard::Receipt(status, receipt),
        Err(_) if reply.body.is_empty() => Some("the answer is empty"),
        Err(malformed) => Some(malformed.0),
    };
    let has_unreadable_receipt = fault.is_some() && names_message && has_form_of_receipt;
    let is_not_taken = is_trusted || (is_rate_limited && !has_unreadable_receipt);
    let (about, left, advice) = match status {
        200..=299 => {
            let fault = fault.unwrap_or_default();
            let answer = rejection(
                terms.invalid,
                &format!("{target} sent no valid {}: {fault}", terms.answer),
                if names_message {
                    About::Message
                } else {
                    About::Moment
                },
                Left::Maybe,
            );
            return Heard::NoReceipt(
                status,
                Answer {
                    status: Some(status),
                    ..answer
                },
            );
        }
        300..=399 => (
            About::Sender,
            Left::Nothing,
            "; redirects are not followed, so correct the URL",
        ),
        401 | 403 | 407 => (
            About::Sender,
            Left::Nothing,
            "; check the names, the credentials, and AS2 or AS4",
        ),
        404 | 405 => (About::Sender, Left::Nothing, "; check the URL"),
        _ if is_not_taken => (
            About::Moment,
            Left::Nothing,
            "; it asks to wait, and has not taken the message",
        ),
        _ if is_transient => (About::Moment, Left::Maybe, ""),
        413 => (About::Message, Left::Nothing, "; the message is too large for it"),
        _ => (About::Message, Left::Maybe, "; ask the partner why"),
    };
    let answer = rejection(
        &format!("http.{status}"),
        &format!("{target} answers {status}{advice}"),
        about,
        left,
    );
    Heard::Failure(Answer {
        status: Some(status),
        // Only time ends a partner's retries, so a wait of zero would repeat them without a pause.
        retry_after: reply.retry_after.filter(|wait| !wait.is_zero()),
        ..answer
    })
}
