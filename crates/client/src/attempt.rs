//! One attempt to publish, for programs with retries of their own.

use std::time::Duration;

use serde::Deserialize;
use storybus_protocol::rule;
use storybus_protocol::trace_context::TraceContext;

use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::connection::{Call, RequestTraces};
use crate::http::{Reply, Sending, seconds, within};
use crate::producer::Producer;
use crate::resend::{KnownRestore, PublishAttempt};
use crate::retry::is_temporary;
use crate::text::{clean, without};
use crate::token::Token;
use crate::verdict::{self, Reason, TRANSPORT, Verdict};

/// The most bytes of an answer that are read. A rejection can be longer; its first reason is enough.
const MAX_ANSWER: usize = 256 * 1024;
/// The most characters of listed reasons. A detail has room for 1,000.
const ROOM: usize = 970;

impl Producer {
    /// Sends an envelope once. The result tells whether to retry, and what the bus may have recorded.
    /// `message_id` is that of the envelope, if it has one: see [`message_id_of`](crate::message_id_of).
    ///
    /// This is for programs that store their messages and retry by themselves, such as the relay of
    /// `storybus-sender`. Others call [`publish`](Self::publish).
    /// `restore` is the newest restore of the bus after which the program has [resent](crate::resend) what was lost.
    pub async fn attempt(
        &self,
        restore: Option<&KnownRestore>,
        message_id: Option<&str>,
        envelope: &[u8],
        trace: Option<&TraceContext>,
        timeout: Duration,
    ) -> PublishAttempt {
        let sending = Sending::default();
        let attempt = async {
            let tokens = &self.0.tokens;
            let token = match tokens.current(timeout).await {
                Ok(token) => token,
                Err(no_token) => return no_token.answer().into(),
            };
            sending.begins();
            let call = Call::publish(envelope, message_id)
                .known_restore(restore)
                .traces(RequestTraces::OfMessage(trace));
            match self.0.send(&call, &token, MAX_ANSWER).await {
                Ok(reply) => attempt_of(self, &reply, message_id, &token, restore),
                Err(no_reply) => no_reply.answer().into(),
            }
        };
        match within(self.0.http.clock(), timeout, attempt).await {
            Some(attempt) => attempt,
            None if sending.has_begun() => too_slow(timeout).into(),
            None => no_token_in_time(timeout).into(),
        }
    }
}

/// [`answer_of`], with the receipt for a producer that has named a restore.
pub(crate) fn attempt_of(
    producer: &Producer,
    reply: &Reply,
    message_id: Option<&str>,
    token: &Token,
    restore: Option<&KnownRestore>,
) -> PublishAttempt {
    #[derive(Deserialize)]
    struct Body {
        story_epoch: Option<u64>,
    }
    let mut attempt = PublishAttempt::from(answer_of(producer, reply, message_id, token));
    if let Some(known) = restore
        && attempt.answer.outcome.is_yes()
    {
        let body = serde_json::from_slice::<Body>(&reply.body).ok();
        let other_workspace = token.workspace().filter(|own| *own != known.workspace);
        attempt.receipt.story_epoch = body.and_then(|body| body.story_epoch);
        attempt.receipt.other_workspace = other_workspace.map(str::to_owned);
    }
    attempt
}

/// The result of an attempt that was answered.
pub(crate) fn answer_of(
    producer: &Producer,
    reply: &Reply,
    message_id: Option<&str>,
    token: &Token,
) -> Answer {
    let verdict = verdict::read(reply.status, as_text(&reply.body), message_id);
    // The server may not be a bus, and may repeat what it was sent.
    let secret = producer.0.tokens.secret();
    answer(
        verdict,
        reply.status,
        reply.retry_after,
        &[token.text(), secret.expose()],
    )
}

/// The answer, if it is text, as every answer of a bus is. One that was cut off may end inside a
/// character.
fn as_text(body: &[u8]) -> &[u8] {
    match str::from_utf8(body) {
        Ok(_) => body,
        Err(error) if error.error_len().is_none() => &body[..error.valid_up_to()],
        Err(_) => b"not UTF-8",
    }
}

/// The result of an attempt, without these secrets.
fn answer(verdict: Verdict, status: u16, retry_after: Option<Duration>, secrets: &[&str]) -> Answer {
    let accepted = |outcome| Answer {
        outcome,
        status: Some(status),
        rule: None,
        detail: None,
        retry: Retry::No,
        retry_after: None,
        about: About::Message,
        left: Left::Maybe,
    };
    match verdict {
        Verdict::Accepted { .. } => accepted(Outcome::Accepted),
        Verdict::Duplicate { .. } => accepted(Outcome::Duplicate),
        Verdict::Refused { first, others, retry } => {
            let (about, left) = if first.source == TRANSPORT {
                (about_foreign(status), left_foreign(status))
            } else {
                (about(status, &first.rule), left(status, &first.rule))
            };
            Answer {
                outcome: Outcome::Refused,
                status: Some(status),
                detail: Some(clean(&without(detail(&first, &others), secrets))),
                rule: Some(without(first.rule, secrets)),
                retry,
                retry_after,
                about,
                left,
            }
        }
    }
}

/// What a rejection by the bus is about. A message is not at fault for the state of its sender:
/// rejecting it would lose it.
fn about(status: u16, rule: &str) -> About {
    match (status, rule) {
        _ if is_temporary(status, Some(rule)) => About::Moment,
        // Only the headers of this attempt may be too large, so other messages need not pause.
        (431, _) => About::Moment,
        (_, rule::PRODUCER_NOT_REGISTERED | rule::REQUEST_INVALID) => About::Sender,
        // Wrong credentials, a wrong route, or an encoding that a proxy has added.
        (401 | 404 | 405 | 415, _) => About::Sender,
        _ => About::Message,
    }
}

/// What the bus may have recorded after its rejection: nothing (docs/guarantees.md), except when the rule
/// refers to an earlier message, or the bus failed.
fn left(status: u16, rule: &str) -> Left {
    match (status, rule) {
        (_, rule::MESSAGE_ID_REUSED | rule::MESSAGE_SUPERSEDED) => Left::Maybe,
        (503, rule::BUS_UNAVAILABLE | rule::BUS_HELD | rule::BUS_RESTORED | rule::BATCH_NOT_ATTEMPTED)
        | (429, _) => Left::Nothing,
        (408 | 500..=599, _) => Left::Maybe,
        _ => Left::Nothing,
    }
}

/// What an answer that is not the bus's own is about. A redirect, a wrong URL and a proxy that requires a
/// login stop every message. A firewall may block only this one.
fn about_foreign(status: u16) -> About {
    match status {
        413 => About::Message,
        300..=399 | 401 | 404 | 405 | 407 => About::Sender,
        _ => About::Moment,
    }
}

/// What the bus may have recorded although the answer is not its own. Some statuses mean that the
/// request was not forwarded.
fn left_foreign(status: u16) -> Left {
    match status {
        401 | 407 | 413 | 429 => Left::Nothing,
        _ => Left::Maybe,
    }
}

/// As many reasons as there is room for, and the number of the others. The first rule has its own
/// member.
fn detail(first: &Reason, others: &[Reason]) -> String {
    let mut text = described(first);
    for (n, reason) in others.iter().enumerate() {
        let next = format!("; {}: {}", reason.rule, described(reason));
        if text.chars().count() + next.chars().count() > ROOM {
            let left = others.len() - n;
            let noun = if left == 1 { "reason" } else { "reasons" };
            text.push_str(&format!("; and {left} more {noun}"));
            break;
        }
        text.push_str(&next);
    }
    text
}

/// A reason's message and path. An empty path is the whole message.
fn described(reason: &Reason) -> String {
    match reason.path.as_deref().filter(|path| !path.is_empty()) {
        Some(path) => format!("{} (at {path})", reason.message),
        None => reason.message.clone(),
    }
}

pub(crate) fn too_slow(time: Duration) -> Answer {
    Answer {
        outcome: Outcome::NetworkError,
        status: None,
        rule: None,
        detail: Some(format!("no answer within {}", seconds(time))),
        retry: Retry::Backoff,
        retry_after: None,
        about: About::Moment,
        left: Left::Maybe,
    }
}

fn no_token_in_time(time: Duration) -> Answer {
    Answer {
        outcome: Outcome::TokenError,
        detail: Some(format!(
            "no access token within {}; the message was not sent",
            seconds(time)
        )),
        left: Left::Nothing,
        ..too_slow(time)
    }
}
