//! A form that a browser sends twice acts once: after a double click, a reload or a lost answer.
//!
//! Every form that writes has a hidden random field `once`. Its first request claims it in the store,
//! and a repetition gets that request's result, with a note that it was sent already. A form that only
//! sets a state gives up its claim when it has succeeded, because the state may change again.

use http::StatusCode;
use storybus_core::ops::submission::Submission;

use crate::digest::digest;
use crate::link::Link;
use crate::reply::{Answer, Content, Page, redirect};
use crate::visit::Visit;

/// The result of a request that answered with a page. It is not kept: it may show a secret.
const SHOWN: &str = "!shown";
/// The result of a request that failed in the bus, perhaps after its write.
const FAILED: &str = "!failed";

/// Runs a page's handler, unless the request repeats one that has acted.
pub(crate) async fn once(v: &Visit, handler: impl Future<Output = Answer>) -> Answer {
    if v.form.get("once").is_none() {
        return handler.await;
    }
    // A person who goes back, edits the form and sends it again means a new request.
    let address = v.here().to_string();
    let fields = v.form.0.iter().flat_map(|(name, value)| [name, value]);
    let key = digest(&Vec::from_iter(fields.chain([&address])));
    match v.bus.submission_begin(&key).await? {
        Submission::First => {}
        Submission::Done(result) if result == SHOWN => {
            return repeated(
                v,
                "It was done once. Its answer is not kept: if that had a new secret and you did not see it, delete that secret and create another.",
            );
        }
        Submission::Done(result) if result != FAILED => {
            return redirect(Link::parse(&result).with("repeated", "yes"));
        }
        Submission::Done(_) | Submission::Unknown => {
            return repeated(
                v,
                "The first request has not finished, or has failed. Check whether it was done. If it was not, open the form again.",
            );
        }
    }
    let answer = handler.await;
    let (status, location) = match &answer {
        Ok(Content::Reply(reply)) => (StatusCode::OK, reply.location()),
        Ok(Content::Page(page)) => (page.status, None),
        Err(refusal) => (storybus_api::status(refusal.kind), None),
    };
    let is_repeatable = matches!(&answer, Ok(Content::Reply(reply)) if reply.is_repeatable());
    let result = match status {
        status if status.is_client_error() || is_repeatable => None,
        status if status.is_server_error() => Some(FAILED),
        _ => Some(location.unwrap_or(SHOWN)),
    };
    v.bus.submission_end(&key, result).await;
    answer
}

#[derive(askama::Template)]
#[template(path = "repeated.html")]
struct Repeated<'a> {
    v: &'a Visit,
    text: &'a str,
}

fn repeated(v: &Visit, text: &str) -> Answer {
    let page = Page::new("This form was sent already", &Repeated { v, text });
    Ok(Content::Page(page.status(StatusCode::CONFLICT)))
}
