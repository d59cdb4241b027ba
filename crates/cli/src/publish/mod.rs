//! `storybus publish`: publishes the messages of files, each story in order.

pub(crate) mod input;

use std::collections::VecDeque;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use storybus_client::{Error, Producer, Published, Reason, Rejection, batch};
use storybus_core::domain::envelope::is_takedown;
use storybus_protocol::batch::MAX_LINES;
use storybus_protocol::rule;

use self::input::{Checked, Message};
use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::times::patience;
use crate::output::{self, refusals};
use crate::runtime::block_on;
use crate::settings::{BusArgs, Who};

/// How many messages that fit into no batch are under way at once.
const SIDE_BY_SIDE: usize = 32;

/// `storybus publish`.
#[derive(Debug, Args)]
#[command(
    after_help = "A file contains one SOM envelope, or one on each line (up to 64 MiB), and the bus validates them. The bytes are sent unchanged; only
a byte-order mark is removed, and UTF-16 converted to UTF-8, with a note. Messages of one line each go in batches, without their
line ends, and others side by side. Each story keeps the order of the files and lines. A refused message holds back nothing, so later snapshots can
supersede it. --dry-run finds invalid messages first; it checks each one alone.

Timeouts, network errors, 408, 429, 5xx and 409 commit.contention are retried with the same bytes until --patience is over;
the bus recognizes a message that it has accepted before. If a message gets no final answer, nothing more of its
story is sent, and the command ends once the other stories that are under way have their answers.

Exit codes: 0 all accepted, or duplicates; 3 some refused; 4 no final answer; 2 a file, a flag or the credentials cannot be used.

Examples:
  storybus publish story.json
  storybus publish day.ndjson
  storybus publish --dry-run --json story.json
  storybus example story.context | storybus publish -"
)]
pub struct PublishArgs {
    /// Message files; - reads standard input
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// How long to retry each message, in seconds or as 90s, 10m or 1h30m
    #[arg(long, value_name = "SPAN", default_value = "60", value_parser = patience)]
    patience: Duration,
    /// Let the bus check each message against its current state, and publish nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Print one line of JSON for each message
    #[arg(long)]
    json: bool,
    /// The bus.
    #[command(flatten)]
    bus: BusArgs,
}

/// Runs it.
pub fn publish(args: &PublishArgs) -> Result<u8, Failure> {
    let result = run(args);
    if let (Err(failure), true) = (&result, args.json) {
        let error = json!({"error": {"exit_code": failure.code, "message": failure.to_string()}});
        output::read_on(&output::line(&error.to_string()))?;
    }
    result
}

fn run(args: &PublishArgs) -> Result<u8, Failure> {
    let (config, authorities) = args.bus.config(Who::Producer)?;
    let files = input::check(&args.files).map_err(|e| Failure::new(exit::UNUSABLE, e))?;
    let producer =
        Producer::with_authorities(config, &authorities).map_err(|e| Failure::new(exit::UNUSABLE, e))?;
    block_on(publish_all(args, &producer.patience(args.patience), files))
}

async fn publish_all(
    args: &PublishArgs,
    producer: &Producer,
    files: Vec<Checked<'_>>,
) -> Result<u8, Failure> {
    let mut unsent: usize = files.iter().map(|file| file.count).sum();
    let (mut files, mut waiting, mut code) = (files.into_iter(), VecDeque::new(), exit::DONE);
    // The first request shows whether the bus answers at all.
    let mut at_once = 1;
    loop {
        while waiting.len() < MAX_LINES
            && let Some(file) = files.next()
        {
            waiting.extend(file.messages()?);
        }
        if waiting.is_empty() {
            return Ok(code);
        }
        let lines = batch::fitting(waiting.iter().map(|message| as_line(message).as_bytes()));
        let is_batch = lines > 1 && !args.dry_run;
        let goes_alone =
            |message: &&Message| args.dry_run || batch::fitting([as_line(message).as_bytes()]) == 0;
        let singles = waiting.iter().take(at_once).take_while(goes_alone).count();
        let messages: Vec<Message> = waiting
            .drain(..if is_batch { lines } else { singles.max(1) })
            .collect();
        let results = if is_batch {
            send(args, producer, &messages).await
        } else {
            // The producer lets the calls of one story take turns, in the order in which they begin.
            let calls = messages.chunks(1).map(|message| send(args, producer, message));
            futures::future::join_all(calls)
                .await
                .into_iter()
                .flatten()
                .collect()
        };
        at_once = SIDE_BY_SIDE;
        unsent = unsent.saturating_sub(results.len());
        for (message, result) in messages.iter().zip(results) {
            code = code.max(report(args, producer, message, result, unsent)?);
        }
        if code == exit::GAVE_UP {
            return Ok(code);
        }
    }
}

/// A message without the line end of its file.
fn as_line(message: &Message) -> &str {
    message.text.trim_end_matches(['\r', '\n'])
}

/// Sends one message, or the lines of one batch.
async fn send(
    args: &PublishArgs,
    producer: &Producer,
    messages: &[Message],
) -> Vec<Result<Published, Error>> {
    let label = match messages {
        [] => String::new(),
        [only] => only.name.clone(),
        [first, others @ ..] => format!("{} and {} more", first.name, others.len()),
    };
    let producer = producer
        .clone()
        .on_retry(move |retry| output::again(&format!("{label}: {}", retry.reason), retry.pause));
    match messages {
        [only] if args.dry_run => vec![producer.validate(&only.text).await],
        [only] => vec![producer.publish(&only.text).await],
        _ => {
            producer
                .publish_all(&messages.iter().map(as_line).collect::<Vec<_>>())
                .await
        }
    }
}

/// Prints the result of a message, and returns its exit code. `unsent` more have not been sent yet.
fn report(
    args: &PublishArgs,
    producer: &Producer,
    Message { name, text, .. }: &Message,
    result: Result<Published, Error>,
    unsent: usize,
) -> Result<u8, Failure> {
    let document = args.json.then(|| document(name, &result, args.dry_run));
    let (line, code) = match result {
        Ok(published) => (accepted(name, &published, text, args.dry_run), exit::DONE),
        Err(Error::Rejected(rejection)) => (
            refused(name, &rejection, &producer.client_id(), text),
            exit::REFUSED,
        ),
        Err(Error::Unavailable { reason, sent }) => {
            let left = match unsent {
                0 => String::new(),
                left => format!("; {left} more not sent"),
            };
            let certain = if args.dry_run {
                "it was not checked"
            } else if sent {
                "the result is unknown: publish the same file again later"
            } else {
                "nothing was sent"
            };
            (
                format!("gave up    {name}: {}; {certain}{left}\n", plain(&reason)),
                exit::GAVE_UP,
            )
        }
        Err(error) => return Err(refusals::failed(error, &producer.client_id(), "")),
    };
    let line = document.map_or(line, |document| output::line(&document.to_string()) + "\n");
    output::stdout()
        .write_all(line.as_bytes())
        .context("cannot write")?;
    Ok(code)
}

/// The line of `--json` for one message.
fn document(name: &str, result: &Result<Published, Error>, dry_run: bool) -> Value {
    let mut document = match result {
        Ok(published) => json!({
            "accepted": true,
            "duplicate": published.duplicate,
            "message_id": published.message_id,
            "family": published.family,
            "tolerated": published.tolerated,
        }),
        Err(Error::Rejected(rejection)) => {
            json!({"accepted": false, "status": rejection.status, "violations": rejection.violations})
        }
        Err(error) => json!({"error": {"exit_code": exit::GAVE_UP, "message": error.to_string()}}),
    };
    document["file"] = name.into();
    document["dry_run"] = dry_run.into();
    document
}

fn place(violation: &Reason) -> String {
    violation
        .path
        .as_deref()
        .map(|path| format!(" at {}", if path.is_empty() { "the root" } else { path }))
        .unwrap_or_default()
}

/// A published message in words.
fn accepted(name: &str, published: &Published, message: &str, dry_run: bool) -> String {
    #[derive(Deserialize)]
    struct Envelope {
        message_type: String,
    }
    let id = &published.message_id;
    if published.duplicate {
        return format!("duplicate  {id}  already published  {name}\n");
    }
    let kind = serde_json::from_str::<Envelope>(message).map_or_else(|_| "-".to_owned(), |e| e.message_type);
    let mut text = match dry_run {
        true => format!("valid      {id}  {kind}  {name}  (dry run: not published)\n"),
        false => format!("accepted   {id}  {kind}  {name}\n"),
    };
    for t in &published.tolerated {
        text.push_str(&format!("  tolerated {}{}: {}\n", t.rule, place(t), t.message));
    }
    text
}

/// A rejection in words.
fn refused(name: &str, rejection: &Rejection, client_id: &str, message: &str) -> String {
    let (status, violations) = (rejection.status, &rejection.violations);
    if violations.is_empty() {
        return format!("refused    {name}: {}\n", refusals::foreign(status));
    }
    let mut text = format!("refused    {name}: {status}\n");
    for v in violations {
        text.push_str(&format!("  {}{}: {}\n", v.rule, place(v), v.message));
        if v.rule == rule::MESSAGE_NOT_JSON
            && message.contains('\n')
            && let Err(error) = serde_json::from_str::<IgnoredAny>(message)
        {
            // The bus counts bytes, an editor lines.
            text.push_str(&format!("  in the file: {error}\n"));
        }
    }
    if !violations.iter().any(has_own_advice) {
        text.push_str(&format!(
            "  -> {}\n",
            advice(status, violations, client_id, message)
        ));
    }
    text
}

/// Whether the bus has said what to do, from facts that only it has.
fn has_own_advice(violation: &Reason) -> bool {
    let is_head_unreadable = ["was interrupted", "has expired"]
        .iter()
        .any(|it| violation.message.contains(it));
    violation.rule == rule::MESSAGE_ID_REUSED || (violation.source == "sequence" && is_head_unreadable)
}

/// What to do about a refusal.
fn advice(status: u16, violations: &[Reason], client_id: &str, message: &str) -> String {
    let is = |rule: &str| violations.iter().any(|v| v.rule == rule);
    let kind = match client_id.as_bytes().first() {
        Some(b'c') => "consumer",
        Some(b'o') => "operator",
        _ => "producer",
    };
    if status == 403 && kind != "producer" && is(rule::PRODUCER_NOT_REGISTERED) {
        return format!(
            "{client_id} is {} {kind}; publishing needs a producer",
            article(kind)
        );
    }
    let advice = match status {
        // the client has logged in anew just before
        401 => {
            "the bus refuses the token that it has just issued: the client was disabled or deleted, or the signing key is being rotated; in that case try again in a few minutes"
        }
        403 => "an operator has to grant this; until then the message is refused",
        409 if is(rule::STORY_ERASED) => "stop publishing this story, or ask an admin to reset it",
        409 if is(rule::STORY_TYPE_LEFT_TERMINAL) => {
            "if the story was ended by mistake, ask an operator to reset it"
        }
        409 if is(rule::MESSAGE_SUPERSEDED) && is_takedown(message.as_bytes()) => {
            "consumers may lack this takedown: unless the story's last snapshot is a kill or a spike, send the takedown as a new snapshot"
        }
        409 if is(rule::MESSAGE_SUPERSEDED) => "nothing to do: the bus has a newer snapshot of the story",
        409 if violations.iter().any(|v| v.source == "sequence") => {
            "if the story lacks your change, apply it to the story's current snapshot, and send all of that with the next number"
        }
        413 => "send references instead of content",
        400 if violations.iter().any(lacks_som_version) => {
            "this is no SOM envelope; `storybus example story.context` prints a valid message"
        }
        _ => "correct the message; the same bytes will be refused again",
    };
    advice.to_owned()
}

fn lacks_som_version(violation: &Reason) -> bool {
    violation.rule == "envelope.required" && violation.message.contains("som_version")
}

fn article(kind: &str) -> &'static str {
    if kind.starts_with('o') { "an" } else { "a" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_message_is_told_in_words() {
        let message = r#"{"message_type": "story.context"}"#;
        let mut published = Published::default();
        published.message_id = "m".to_owned();
        published.tolerated = vec![Reason {
            source: "sequence".to_owned(),
            rule: "sequence_number.gap".to_owned(),
            message: "by 2".to_owned(),
            path: Some("/payload/sequence_number".to_owned()),
        }];
        assert_eq!(
            accepted("f.json", &published, message, false),
            "accepted   m  story.context  f.json\n  tolerated sequence_number.gap at /payload/sequence_number: by 2\n"
        );
        published.duplicate = true;
        assert!(accepted("f.json", &published, message, false).starts_with("duplicate  m  "));
    }

    #[test]
    fn a_rejection_says_what_to_do() {
        let told = |status: u16, source: &str, rule: &str, rest: &str| {
            let body = format!(
                r#"{{"accepted":false,"violations":[{{"source":"{source}","rule":"{rule}","message":{rest}}}]}}"#
            );
            let rejection = Rejection::read(status, body);
            refused("f.json", &rejection, "c1", "{\n  \"a\": 1,\n}")
        };
        let text = told(
            409,
            "sequence",
            "sequence_number.not_increasing",
            r#""1 after 3","path":"/payload/sequence_number""#,
        );
        assert!(
            text.contains("sequence_number.not_increasing at /payload/sequence_number: 1 after 3")
                && text.contains("if the story lacks your change"),
            "{text}"
        );
        let text = told(403, "policy", "producer.not_registered", r#""m""#);
        assert!(
            text.contains("-> c1 is a consumer; publishing needs a producer"),
            "{text}"
        );
        let text = told(401, "policy", "producer.unauthenticated", r#""m""#);
        assert!(text.contains("-> the bus refuses the token"), "{text}");
        let text = told(
            400,
            "schema",
            "envelope.required",
            r#""the member `som_version` is missing""#,
        );
        assert!(text.contains("`storybus example story.context`"), "{text}");
        let text = told(
            400,
            "schema",
            "envelope.required",
            r#""the member `topic` is missing""#,
        );
        assert!(text.contains("-> correct the message"), "{text}");
        let text = told(400, "policy", "message.not_json", r#""at byte 12""#);
        assert!(
            text.contains("at byte 12\n  in the file: key must be a string at line 3"),
            "{text}"
        );
        let text = refused("f.json", &Rejection::read(404, "<html>".to_owned()), "p1", "{}");
        assert!(text.contains("is the URL right?"), "{text}");
    }
}
