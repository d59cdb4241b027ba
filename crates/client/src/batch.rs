//! Publishes many messages with one request, if the bus offers that.

use std::time::Duration;

use http::HeaderMap;
use serde_json::value::RawValue;
use storybus_protocol::batch::{LineResult, MAX_BYTES, MAX_LINES, Results};
use storybus_protocol::rule;
use storybus_protocol::trace_context::{TraceContext, fitting_in_batch};

use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::attempt::{answer_of, attempt_of, too_slow};
use crate::connection::{Call, Failed, MAX_ANSWER, RequestTraces};
use crate::error::Error;
use crate::http::{Reply, within};
use crate::producer::{Producer, Published, message_id_of, published};
use crate::resend::{KnownRestore, PublishAttempt, ResentMessage};
use crate::retry_after::LONGEST;

/// How much longer than a single publish the bus may take for a batch.
const WORK: Duration = Duration::from_secs(5);

/// Whether these bytes can be a line of a batch, and arrive unchanged.
#[must_use]
pub fn is_line(envelope: &[u8]) -> bool {
    envelope.len() < MAX_BYTES
        && !envelope.trim_ascii().is_empty()
        && !envelope.contains(&b'\n')
        && !envelope.ends_with(b"\r")
}

/// How many of the first envelopes fit into one batch.
pub fn fitting<'a>(envelopes: impl IntoIterator<Item = &'a [u8]>) -> usize {
    let mut bytes = 0;
    let lines = envelopes.into_iter().take(MAX_LINES).take_while(|envelope| {
        bytes += envelope.len() + 1;
        bytes <= MAX_BYTES && is_line(envelope)
    });
    lines.count()
}

/// A line of [`Producer::attempt_batch`].
#[derive(Clone, Copy)]
pub struct BatchLine<'a> {
    /// The `message_id` of its envelope.
    pub message_id: &'a str,
    /// Its bytes.
    pub envelope: &'a [u8],
    /// What its consumers get as its trace context.
    pub trace: Option<&'a TraceContext>,
}

/// Without the envelope.
impl std::fmt::Debug for BatchLine<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.message_id)
    }
}

/// How many of the first lines fit into one batch, with their trace contexts.
pub fn fitting_lines<'a>(lines: impl Iterator<Item = BatchLine<'a>> + Clone) -> usize {
    let envelopes = fitting(lines.clone().map(|line| line.envelope));
    fitting_in_batch(lines.take(envelopes).map(|line| line.trace))
}

/// The results of a batch as the answers to single publishes. `None` if it is not the bus's answer.
fn replies(reply: &Reply, lines: usize) -> Option<Vec<Reply>> {
    let read: Results<Box<RawValue>> = serde_json::from_slice(&reply.body).ok()?;
    let reply_of = |line: LineResult<Box<RawValue>>| Reply {
        status: line.status,
        headers: HeaderMap::new(),
        retry_after: line
            .retry_after
            .map(|seconds| Duration::from_secs(seconds).min(LONGEST)),
        body: line.body.get().into(),
    };
    (reply.status == 200 && read.results.len() == lines)
        .then(|| read.results.into_iter().map(reply_of).collect())
}

/// The answer for each message of a batch whose results cannot be read. The bus may have published them all.
fn unreadable_success(status: u16) -> Answer {
    Answer {
        outcome: Outcome::Refused,
        status: Some(status),
        rule: Some(format!("http.{status}")),
        detail: Some("the answer to a batch cannot be read; the retry sends each message alone".to_owned()),
        retry: Retry::Backoff,
        retry_after: None,
        about: About::Moment,
        left: Left::Maybe,
    }
}

/// How a request with several lines has ended.
enum BatchOutcome {
    Answered(Vec<Result<Published, Failed>>),
    /// The lines must be sent one by one.
    SendSingly {
        may_have_arrived: bool,
    },
}

impl Producer {
    /// Publishes envelopes as [`publish`](Self::publish) would one after the other, with far fewer
    /// requests. Each story keeps its order. An envelope with a line break needs a request of its own.
    ///
    /// Returns a result for each envelope. A rejected one does not hold back the others. After any
    /// other error no more is sent, and the list may end early.
    pub async fn publish_all<E: AsRef<[u8]> + Sync>(&self, envelopes: &[E]) -> Vec<Result<Published, Error>> {
        let messages = Vec::from_iter(envelopes.iter().map(|it| ResentMessage::new(it.as_ref(), None)));
        self.publish_in_order(&messages, None).await
    }

    pub(crate) async fn publish_in_order(
        &self,
        messages: &[ResentMessage<'_>],
        restore: Option<&KnownRestore>,
    ) -> Vec<Result<Published, Error>> {
        let envelopes: Vec<&[u8]> = messages.iter().map(|message| message.envelope).collect();
        let turn = match self.1.turn(&envelopes).await {
            Ok(turn) => turn,
            Err(error) => return vec![Err(error)],
        };
        let mut results = Vec::with_capacity(envelopes.len());
        while results.len() < envelopes.len() {
            let (rest, done) = (&messages[results.len()..], results.len());
            let lines = fitting(envelopes[done..].iter().copied());
            match fitting_in_batch(rest[..lines].iter().map(|message| message.trace)) {
                0 | 1 => results.push(self.submit(rest[0], restore).await),
                lines => results.extend(self.publish_lines(&rest[..lines], restore).await),
            }
            if results[done..].iter().any(ends_all) {
                break;
            }
        }
        turn.end(&results);
        results
    }

    /// Sends the lines of one batch, then again those without a final answer.
    async fn publish_lines(
        &self,
        lines: &[ResentMessage<'_>],
        restore: Option<&KnownRestore>,
    ) -> Vec<Result<Published, Error>> {
        let mut results: Vec<Option<Result<Published, Error>>> = vec![None; lines.len()];
        let mut retries = self.0.retries(true);
        loop {
            let open: Vec<usize> = (0..lines.len()).filter(|n| results[*n].is_none()).collect();
            if open.is_empty() {
                break;
            }
            let sent: Vec<_> = open.iter().map(|n| lines[*n]).collect();
            let failed = match self.send_lines(&sent, restore).await {
                Ok(BatchOutcome::Answered(answers)) => {
                    let mut failures = Vec::new();
                    for (n, answer) in open.iter().zip(answers) {
                        match answer {
                            Err(failed) if failed.temporary => failures.push(failed),
                            answer => results[*n] = Some(answer.map_err(|failed| failed.error)),
                        }
                    }
                    // The patience is that of each message, and what was not attempted has not failed.
                    if failures.len() < open.len() {
                        retries = self.0.retries(true);
                        failures.retain(|failed| !failed.has(rule::BATCH_NOT_ATTEMPTED));
                    }
                    failures.into_iter().next()
                }
                Ok(BatchOutcome::SendSingly { may_have_arrived }) => {
                    for n in open {
                        let result = self.submit(lines[n], restore).await;
                        if let Some(reason) = result.as_ref().err().and_then(undecided_because)
                            && (may_have_arrived || retries.lost())
                        {
                            let error = Error::Unavailable { reason, sent: true };
                            for unanswered in results.iter_mut().filter(|result| result.is_none()) {
                                *unanswered = Some(Err(error.clone()));
                            }
                            break;
                        }
                        if ends_all(results[n].insert(result)) {
                            break;
                        }
                    }
                    break;
                }
                Err(failed) => Some(failed),
            };
            if let Some(failed) = failed
                && let Err(error) = retries.after(failed).await
            {
                let was_sent = matches!(error, Error::Unavailable { sent: true, .. });
                let open = results.iter_mut().filter(|result| result.is_none());
                for result in open.take(if was_sent { MAX_LINES } else { 1 }) {
                    *result = Some(Err(error.clone()));
                }
                break;
            }
        }
        // Lines before the last result that have none share the error that ended the work.
        let end = results
            .iter()
            .rposition(Option::is_some)
            .map_or(0, |last| last + 1);
        let ended = results.iter().flatten().find(|result| ends_all(result)).cloned();
        results
            .into_iter()
            .take(end)
            .filter_map(|result| result.or_else(|| ended.clone()))
            .collect()
    }

    /// One request.
    async fn send_lines(
        &self,
        messages: &[ResentMessage<'_>],
        restore: Option<&KnownRestore>,
    ) -> Result<BatchOutcome, Failed> {
        let token = self.0.token().await?;
        if !token.takes_batches() {
            return Ok(BatchOutcome::SendSingly {
                may_have_arrived: false,
            });
        }
        let lines = Vec::from_iter(messages.iter().map(|message| message.envelope));
        let epochs = Vec::from_iter(messages.iter().map(|message| message.story_epoch.unwrap_or(0)));
        let traces = Vec::from_iter(messages.iter().map(|message| message.trace));
        let body = lines.join(&b'\n');
        let call = Call::publish_batch(&body)
            .known_restore(restore)
            .story_epochs(&epochs)
            .traces(RequestTraces::OfLines(&traces));
        let (answers, may_have_arrived) = match self.0.call(&call.work(WORK)).await {
            Ok(reply) => (replies(&reply, lines.len()), true),
            Err(failed) if failed.temporary || failed.has(rule::BUS_RESTORED) => return Err(failed),
            Err(failed) => (None, failed.done),
        };
        let Some(answers) = answers else {
            token.stop_batches();
            return Ok(BatchOutcome::SendSingly { may_have_arrived });
        };
        let answer = |(reply, line): (Reply, &[u8])| match reply.status {
            200..=299 => published(&reply, message_id_of(line).as_deref(), false),
            _ => Err(self.0.rejected(&reply, &token)),
        };
        Ok(BatchOutcome::Answered(
            answers.into_iter().zip(lines).map(answer).collect(),
        ))
    }

    /// Whether [`attempt_batch`](Self::attempt_batch) is worth calling: the client has an access token,
    /// and the bus has offered batches with it.
    #[must_use]
    pub fn takes_batches(&self) -> bool {
        self.0.tokens.held().is_some_and(|token| token.takes_batches())
    }

    /// Sends lines once, as [`attempt`](Self::attempt) sends one envelope. They must be
    /// [fitting](fitting_lines). `None` if they must be sent one by one instead, as when a proxy blocks batches.
    pub async fn attempt_batch(
        &self,
        restore: Option<&KnownRestore>,
        messages: &[BatchLine<'_>],
        timeout: Duration,
    ) -> Option<Vec<PublishAttempt>> {
        let token = self.0.tokens.held().filter(|token| token.takes_batches())?;
        let for_all = |answer: Answer| Some(vec![answer.into(); messages.len()]);
        let body = messages
            .iter()
            .map(|line| line.envelope)
            .collect::<Vec<_>>()
            .join(&b'\n');
        let traces = Vec::from_iter(messages.iter().map(|line| line.trace));
        let call = Call::publish_batch(&body)
            .known_restore(restore)
            .traces(RequestTraces::OfLines(&traces));
        let reply = match within(
            self.0.http.clock(),
            timeout,
            self.0.send(&call, &token, MAX_ANSWER),
        )
        .await
        {
            Some(Ok(reply)) => reply,
            Some(Err(no_reply)) => return for_all(no_reply.answer()),
            None => return for_all(too_slow(timeout)),
        };
        if let Some(answers) = replies(&reply, messages.len()) {
            let answers = answers.iter().zip(messages);
            return Some(
                answers
                    .map(|(reply, line)| attempt_of(self, reply, Some(line.message_id), &token, restore))
                    .collect(),
            );
        }
        if (200..300).contains(&reply.status) {
            token.stop_batches();
            return for_all(unreadable_success(reply.status));
        }
        let whole = answer_of(self, &reply, None, &token);
        if reply.status == 401 || (reply.status >= 408 && whole.about == About::Moment) {
            return for_all(whole);
        }
        token.stop_batches();
        None
    }
}

/// The reason of an error that says nothing about an earlier attempt, such as a firewall's 403.
fn undecided_because(error: &Error) -> Option<String> {
    match error {
        Error::Unavailable { reason, .. } | Error::Login(reason) | Error::NotABus(reason) => {
            Some(reason.clone())
        }
        Error::Rejected(rejection) if rejection.violations.is_empty() => Some(rejection.summary()),
        _ => None,
    }
}

/// Whether nothing may be sent after this result, because it could overtake the message.
fn ends_all(result: &Result<Published, Error>) -> bool {
    match result {
        Ok(_) => false,
        Err(Error::Rejected(rejection)) => rejection.has(rule::BUS_RESTORED),
        Err(_) => true,
    }
}
