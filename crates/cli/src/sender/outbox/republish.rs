//! `storybus outbox resend --delivered-since`: gives a restored bus the messages that it has lost.
//!
//! It changes nothing in the outbox. The bus recognises what it has, so the command can be repeated.

use std::collections::BTreeSet;

use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use storybus_client::Producer;
use storybus_protocol::restore::RESEND_REACH;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;
use storybus_sender::relay::{RepublishError, RepublishOutcome, Republished, republish_since};

use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::times::{self, Time};
use crate::output::{self, quoted};
use crate::sender::settings::{BUS, failed};
use crate::settings::{BusArgs, Who};

/// How many failures and stories the text names.
const SHOWN: usize = 20;

#[derive(Debug, Default, Serialize)]
struct RepublishReport {
    new: u64,
    known: u64,
    /// Snapshots that the bus refuses, because it has a later one or has erased their story.
    overtaken: u64,
    failed: Vec<FailedMessage>,
    /// The stories whose last snapshot in this outbox was overtaken, although no later one came from here.
    overtaken_stories: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
struct FailedMessage {
    key: String,
    message: String,
}

/// The story of a snapshot.
fn story_of_snapshot(envelope: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Envelope {
        message_type: String,
        payload: Payload,
    }
    #[derive(Deserialize)]
    struct Payload {
        story_id: String,
    }
    let envelope: Envelope = serde_json::from_slice(envelope).ok()?;
    (envelope.message_type == "story.context").then_some(envelope.payload.story_id)
}

impl RepublishReport {
    fn count(&mut self, message: Republished<'_>) {
        if let Some(story) = story_of_snapshot(message.envelope) {
            match message.outcome {
                RepublishOutcome::Overtaken => self.overtaken_stories.insert(story),
                _ => self.overtaken_stories.remove(&story),
            };
        }
        match message.outcome {
            RepublishOutcome::New => self.new += 1,
            RepublishOutcome::Known => self.known += 1,
            RepublishOutcome::Overtaken | RepublishOutcome::Erased => self.overtaken += 1,
            RepublishOutcome::Failed(reason) => self.failed.push(FailedMessage {
                key: message.key.to_owned(),
                message: reason,
            }),
        }
    }

    fn counts(&self) -> String {
        let mut counts = format!(
            "{} new, {} known, {} overtaken",
            self.new, self.known, self.overtaken
        );
        if !self.failed.is_empty() {
            counts += &format!(", {} failed", self.failed.len());
        }
        counts
    }

    fn print(&self) -> Result<(), Failure> {
        output::text(&format!("{}\n", self.counts()))?;
        for FailedMessage { key, message } in self.failed.iter().take(SHOWN) {
            output::note(&plain(&format!("{key}: {message}")));
        }
        for story in self.overtaken_stories.iter().take(SHOWN) {
            output::note(&plain(&format!(
                "the bus has a later snapshot of the story {story} than this outbox's last. If the story was reset since \
                 the backup, run storybus stories reset {}, and let the producer forget and save it",
                quoted(story)
            )));
        }
        if self.failed.len().max(self.overtaken_stories.len()) > SHOWN {
            output::note("there are more: --json lists them all");
        }
        Ok(())
    }
}

fn start(since: &Time, now: Millis) -> Result<Millis, Failure> {
    let text = since.rfc3339(now);
    match ceil_millis(&text).map(Millis) {
        None => Err(Failure::unusable(
            "--delivered-since needs a time, such as 2026-09-11T02:00:00Z or '12h ago'",
        )),
        Some(since) if since > now => Err(Failure::unusable(format_args!(
            "--delivered-since is {text}, which lies ahead; a time without an offset is in UTC"
        ))),
        Some(since) if since.plus(RESEND_REACH) < now => Err(Failure::unusable(
            "--delivered-since reaches back more than 7 days. The bus has forgotten such messages, and would \
             publish them a second time: give a later time",
        )),
        Some(since) => Ok(since),
    }
}

pub(super) async fn run(
    outbox: &Outbox,
    target: &Target,
    since: &Time,
    bus: &BusArgs,
    json: bool,
) -> Result<u8, Failure> {
    if target.as_str() != BUS {
        return Err(Failure::unusable(
            "--delivered-since is only for a bus: a partner may process a delivered message a second time",
        ));
    }
    let now = times::now();
    let since = start(since, now)?;
    let (config, authorities) = bus.config(Who::Producer)?;
    let producer = Producer::with_authorities(config, &authorities).map_err(Failure::unusable)?;
    let mut report = RepublishReport::default();
    match republish_since(outbox, target, &producer, since, |message| report.count(message)).await {
        Ok(()) => {}
        Err(RepublishError::Outbox(error)) => return Err(failed(outbox, &error)),
        Err(RepublishError::Bus(error)) => {
            let counts = report.counts();
            let error = anyhow!("{error}\nSo far: {counts}. Correct that, and run the same command again.");
            return Err(Failure::new(exit::GAVE_UP, error));
        }
    }
    if json {
        output::value(&serde_json::json!(report))?;
    } else {
        report.print()?;
    }
    Ok(if report.failed.is_empty() {
        exit::DONE
    } else {
        exit::REFUSED
    })
}
