//! `storybus outbox resend --delivered-since`: gives a restored bus the messages that it has lost.
//!
//! It changes nothing in the outbox. The bus recognises what it has, so the command can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use storybus_client::resend::ResentMessage;
use storybus_client::{Error, Producer, Published};
use storybus_protocol::rule;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_sender::message::{Key, PayloadHash, Target};
use storybus_sender::outbox::{Entry, MEMORY, Outbox};

use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::times::{self, Time};
use crate::output::{self, quoted};
use crate::sender::settings::{BUS, failed, not_done};
use crate::settings::{BusArgs, Who};

/// How many bytes of payloads are held at once, apart from the last one.
const BYTES_AT_ONCE: usize = 4 * 1024 * 1024;
/// How many failures and stories the text names.
const SHOWN: usize = 20;
/// The rules by which the bus has a later snapshot. After a reset, that can have a lower number.
const OVERTAKEN: [&str; 3] = [
    rule::SEQUENCE_NUMBER_NOT_INCREASING,
    rule::UPDATED_AT_BACKWARDS,
    rule::MESSAGE_SUPERSEDED,
];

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
    fn fail(&mut self, entry: &Entry, message: impl Into<String>) {
        self.failed.push(FailedMessage {
            key: entry.key.clone(),
            message: message.into(),
        });
    }

    /// An error that is no refusal of this message ends the command.
    fn count(
        &mut self,
        entry: &Entry,
        envelope: &[u8],
        result: Result<Published, Error>,
    ) -> Result<(), Error> {
        let mut is_behind = false;
        match result {
            Ok(published) if published.duplicate => self.known += 1,
            Ok(_) => self.new += 1,
            Err(Error::Rejected(refusal)) if refusal.has(rule::STORY_ERASED) => self.overtaken += 1,
            Err(Error::Rejected(refusal)) if OVERTAKEN.iter().any(|rule| refusal.has(rule)) => {
                self.overtaken += 1;
                is_behind = true;
            }
            Err(Error::Rejected(refusal)) => self.fail(entry, refusal.to_string()),
            Err(error) => return Err(error),
        }
        match story_of_snapshot(envelope) {
            Some(story) if is_behind => drop(self.overtaken_stories.insert(story)),
            Some(story) => drop(self.overtaken_stories.remove(&story)),
            None => {}
        }
        Ok(())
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

    async fn publish(
        &mut self,
        producer: &Producer,
        messages: Vec<(&Entry, Vec<u8>)>,
        epochs: &BTreeMap<i64, u64>,
    ) -> Result<(), Failure> {
        let resent: Vec<_> = messages
            .iter()
            .map(|(entry, envelope)| ResentMessage::new(envelope, epochs.get(&entry.id).copied()))
            .collect();
        let results = producer.resend(&resent, None).await;
        for ((entry, envelope), result) in messages.iter().zip(results) {
            if let Err(error) = self.count(entry, envelope, result) {
                let error = anyhow!(
                    "{error}\nSo far: {}. Correct that, and run the same command again.",
                    self.counts()
                );
                return Err(Failure::new(exit::GAVE_UP, error));
            }
        }
        Ok(())
    }
}

/// In milliseconds since 1970.
fn start(since: &Time, now: Millis) -> Result<i64, Failure> {
    let text = since.rfc3339(now);
    match ceil_millis(&text).map(Millis) {
        None => Err(Failure::unusable(
            "--delivered-since needs a time, such as 2026-09-11T02:00:00Z or '12h ago'",
        )),
        Some(since) if since > now => Err(Failure::unusable(format_args!(
            "--delivered-since is {text}, which lies ahead; a time without an offset is in UTC"
        ))),
        Some(since) if since.plus(MEMORY) < now => Err(Failure::unusable(
            "--delivered-since reaches back more than 7 days. The bus has forgotten such messages, and would \
             publish them a second time: give a later time",
        )),
        Some(since) => Ok(since.0),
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
    let mut after = 0;
    loop {
        let page = outbox.delivered_since(target, since, after).await;
        let page = page.map_err(|error| failed(outbox, &error))?;
        let Some(last) = page.last() else {
            break;
        };
        after = last.id;
        let epochs = outbox.story_epochs(&page).await;
        let epochs = epochs.map_err(|error| failed(outbox, &error))?;
        let mut messages = Vec::new();
        let mut bytes = 0;
        for entry in &page {
            let key = Key::new(entry.key.as_str()).map_err(Failure::unusable)?;
            let envelope = outbox.payload(target, &key).await;
            let envelope = envelope.map_err(|error| not_done(outbox, &error))?;
            if entry
                .unsure_since
                .is_some_and(|first| Millis(first).plus(MEMORY) < now)
            {
                report.fail(
                    entry,
                    "not sent: it may have arrived more than 7 days ago, so the bus would not know it",
                );
            } else if entry
                .payload_hash
                .as_ref()
                .is_some_and(|hash| *hash != PayloadHash::of(&envelope).to_string())
            {
                report.fail(
                    entry,
                    "not sent: the stored payload does not have its SHA-256; check the database's disk",
                );
            } else {
                bytes += envelope.len();
                messages.push((entry, envelope));
            }
            if bytes >= BYTES_AT_ONCE {
                report
                    .publish(&producer, std::mem::take(&mut messages), &epochs)
                    .await?;
                bytes = 0;
            }
        }
        report.publish(&producer, messages, &epochs).await?;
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
