//! Why a request to the bus failed, in words: the rule, what it means, what to do.

use std::fmt;

use anyhow::anyhow;
use serde_json::{Value, json};
use storybus_client::{Error, Reason, Rejection};
use storybus_protocol::rule;

use super::json::{Document, plain};
use super::secret::looks_like_secret;
use crate::exit::{self, Failure};
use crate::setting_flags;

/// A refusal: the words for people, and the document for `--json`.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) text: String,
    pub(crate) document: Document,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Refused {}

/// A refusal that the bus has not put into these words: the same document as if it had.
pub(crate) fn refused(rule: &str, text: String) -> Failure {
    let first = text.lines().next().unwrap_or_default();
    let document =
        json!({"accepted": false, "violations": [{"source": "policy", "rule": rule, "message": first}]});
    let document = Document(document.to_string());
    Failure::new(exit::REFUSED, Refused { text, document })
}

/// A failure as a document: the refusal, or the message with the code that the process ends with.
pub(crate) fn document(failure: &Failure) -> Document {
    let Some(refused) = failure.error.downcast_ref::<Refused>() else {
        let message = failure.to_string();
        let error: Value = json!({"error": {"exit_code": failure.code, "message": message}});
        return Document(error.to_string());
    };
    refused.document.clone()
}

/// What a rule means, and what an operator does about it.
struct Advice {
    rule: &'static str,
    means: &'static str,
    to_do: &'static str,
}

const fn advice(rule: &'static str, means: &'static str, to_do: &'static str) -> Advice {
    Advice { rule, means, to_do }
}

/// The rules that the operator API answers with.
const ADVICE: &[Advice] = &[
    advice(
        rule::OPERATOR_UNAUTHENTICATED,
        "the bus rejects the operator's token",
        "check --client-id and the secret; if the last operator is lost, `storybus serve --new-operator` creates one, and on AWS `storybus deploy-check STACK --new-operator`; during a rotation of the signing key, try again in a minute",
    ),
    advice(
        rule::OPERATOR_NOT_REGISTERED,
        "this client lacks the role, is not an operator, or is disabled or deleted",
        "use the credentials of an operator with that role: --credentials-file, --profile, or --client-id with --client-secret-file",
    ),
    advice(
        rule::REQUEST_INVALID,
        "the request or one of its values is not possible, for the reason above",
        "correct the value; --help lists the ranges and an example",
    ),
    advice(
        rule::REQUEST_UNSUPPORTED,
        "a proxy has compressed the request",
        "turn off the compression of requests in the proxy",
    ),
    advice(
        rule::ROUTE_NOT_FOUND,
        "the bus does not know this route: it is older than this command, or the URL is wrong",
        "check --url; update the bus",
    ),
    advice(
        rule::METHOD_NOT_ALLOWED,
        "the bus does not know this method: it is older than this command, or the URL is wrong",
        "check --url; update the bus",
    ),
    advice(
        rule::RATE_EXCEEDED,
        "too many requests, or too many unfinished jobs (at most 100 in a workspace)",
        "wait a moment; `storybus jobs list` shows the running jobs",
    ),
    advice(
        rule::BUS_UNAVAILABLE,
        "the store of the bus is unavailable or full; nothing was done",
        "check the log and the disk of the bus, then try again",
    ),
    advice(
        rule::BUS_INTERNAL_ERROR,
        "an internal error of the bus",
        "check the log of the bus, then what was done: `storybus audit`",
    ),
    advice(
        rule::TENANT_NOT_FOUND,
        "there is no such workspace",
        "storybus workspaces list",
    ),
    advice(
        rule::PRODUCER_NOT_FOUND,
        "there is no such producer in this workspace",
        "storybus producers list, or name another --workspace",
    ),
    advice(
        rule::CONSUMER_NOT_FOUND,
        "there is no such consumer in this workspace",
        "storybus consumers list, or name another --workspace",
    ),
    advice(
        rule::OPERATOR_NOT_FOUND,
        "there is no such operator",
        "storybus operators list",
    ),
    advice(
        rule::SECRET_NOT_FOUND,
        "the client has no such secret",
        "storybus secrets list ID; signing secrets need --push",
    ),
    advice(
        rule::JOB_NOT_FOUND,
        "there is no such job in this workspace; finished jobs are kept for 30 days",
        "storybus jobs list, or name another --workspace",
    ),
    advice(
        rule::STORY_NOT_FOUND,
        "there is no such story in this workspace",
        "storybus stories list shows the story IDs",
    ),
    advice(
        rule::MESSAGE_NOT_FOUND,
        "the message is not where the command needs it: it was never accepted, is too old, or has not reached this consumer",
        "storybus message show ID says where it is, and storybus activity whether it was refused",
    ),
    advice(
        rule::TENANT_NOT_EMPTY,
        "the workspace still has clients",
        "delete its producers and consumers first: storybus producers list, storybus consumers list",
    ),
    advice(
        rule::SECRET_LIMIT,
        "the client already has two valid secrets, the maximum",
        "delete the unused one: storybus secrets list ID, storybus secrets delete ID SECRET_ID; signing secrets need --push",
    ),
    advice(
        rule::SYSTEM_ID_TAKEN,
        "the system_id belongs to another producer of this bus",
        "remove it from that producer first (storybus producers update), or use another",
    ),
    advice(
        rule::JOB_FINISHED,
        "the job has already finished",
        "storybus jobs show JOB",
    ),
    advice(
        rule::CONSUMER_LIMIT,
        "the workspace has the maximum number of consumers (99 on AWS)",
        "delete an unused one: storybus status",
    ),
];

/// The failure of a command whose request failed. `look` says how to find out whether it was done.
pub(crate) fn failed(error: Error, client_id: &str, look: &str) -> Failure {
    match error {
        Error::Rejected(rejection) => rejected(rejection, client_id),
        Error::Login(reason) => refused(
            // Only the operator's commands print the document.
            rule::OPERATOR_UNAUTHENTICATED,
            format!(
                "{reason}\n  to do: check the client id and where its secret comes from (--client-secret-file, STORYBUS_CLIENT_SECRET, profile or credentials file); an operator can check `storybus secrets list {}`, and create another; if no operator can log in: `storybus serve --new-operator`, or for a bus on AWS `storybus deploy-check STACK --new-operator`",
                if looks_like_secret(client_id) {
                    "ID"
                } else {
                    client_id
                }
            ),
        ),
        Error::NotABus(reason) => Failure::new(exit::REFUSED, anyhow!(reason)),
        Error::Unavailable { reason, .. } => {
            Failure::new(exit::GAVE_UP, anyhow!("gave up: {}", plain(&reason)))
        }
        Error::Unknown { reason } => Failure::new(
            exit::UNKNOWN,
            anyhow!(
                "result unknown: {}\n  The request was not repeated, because that could do it twice. Check first: {look}",
                plain(&reason)
            ),
        ),
        error @ (Error::NoTls { .. } | Error::Invalid(_)) => Failure::unusable(error),
        error => Failure::new(exit::FAILED, error),
    }
}

fn rejected(rejection: Rejection, client_id: &str) -> Failure {
    if rejection.violations.is_empty() {
        return Failure::new(exit::REFUSED, anyhow!(foreign(rejection.status)));
    }
    let text = describe(rejection.status, &rejection.violations, client_id);
    let document = Document(rejection.body);
    Failure::new(exit::REFUSED, Refused { text, document })
}

/// An answer that is not the bus's own.
pub(crate) fn foreign(status: u16) -> String {
    match status {
        429 => "a gateway in front of the bus limits requests, or is closed (429)".to_owned(),
        _ => format!("the answer ({status}) did not come from a bus; is the URL right?"),
    }
}

/// A refusal for people.
fn describe(status: u16, violations: &[Reason], client_id: &str) -> String {
    let mut text = format!("the bus refused the request ({status})");
    for v in violations {
        let place = match v.path.as_deref() {
            None => String::new(),
            Some("") => " at the root".to_owned(),
            Some(path) => match setting_flags::for_member(path) {
                Some(flags) => format!(" at {} ({flags})", plain(path)),
                None => format!(" at {}", plain(path)),
            },
        };
        text.push_str(&format!("\n  {}{place}: {}", plain(&v.rule), plain(&v.message)));
    }
    let mut seen: Vec<&str> = Vec::new();
    for v in violations {
        if seen.contains(&&*v.rule) {
            continue;
        }
        seen.push(&v.rule);
        // As a conflict, this rule is about the state of the bus, and its message says what to do.
        let needs_advice = !(status == 409 && v.rule == rule::REQUEST_INVALID);
        if let Some(known) = ADVICE.iter().find(|a| needs_advice && a.rule == v.rule) {
            text.push_str(&format!(
                "\n  means:   {}\n  to do:   {}",
                known.means, known.to_do
            ));
        }
        if v.rule == rule::OPERATOR_NOT_REGISTERED && !client_id.starts_with('o') {
            text.push_str(&format!("\n           ({} is not an operator)", plain(client_id)));
        }
        // Only known rules: the answer may come from another server.
        if let Some(about) = rule::about(&v.rule) {
            text.push_str(&format!(
                "\n  fault:   {}; retry: {}\n  page:    storybus explain {rule}",
                about.fault,
                about.retry,
                rule = v.rule
            ));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(rule: &str, message: &str, path: Option<&str>) -> Reason {
        Reason {
            source: "policy".to_owned(),
            rule: rule.to_owned(),
            message: message.to_owned(),
            path: path.map(str::to_owned),
        }
    }

    #[test]
    fn says_what_it_means_and_what_to_do_and_escapes_what_others_wrote() {
        let text = describe(
            409,
            &[reason(rule::SECRET_LIMIT, "two\u{1b}[2J live", None)],
            "o1",
        );
        assert_eq!(
            text,
            "the bus refused the request (409)\n  secret.limit: two\\u001b[2J live\n  means:   the client already has two valid secrets, the maximum\n  to do:   delete the unused one: storybus secrets list ID, storybus secrets delete ID SECRET_ID; signing secrets need --push\n  fault:   caller; retry: no\n  page:    storybus explain secret.limit"
        );
        let text = describe(403, &[reason(rule::OPERATOR_NOT_REGISTERED, "m", None)], "p1");
        assert!(text.contains("(p1 is not an operator)"), "{text}");
    }

    #[test]
    fn every_rule_stands_once() {
        for (n, a) in ADVICE.iter().enumerate() {
            assert!(rule::ALL.contains(&a.rule), "{}", a.rule);
            assert!(!ADVICE[..n].iter().any(|b| b.rule == a.rule), "{}", a.rule);
        }
        let of_operators = rule::ALL
            .iter()
            .filter(|r| r.ends_with(".not_found") || r.starts_with("operator."));
        for known in of_operators {
            assert!(ADVICE.iter().any(|a| a.rule == *known), "no advice for {known}");
        }
    }
}
