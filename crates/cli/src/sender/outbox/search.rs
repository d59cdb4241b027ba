//! Finds a message by a document's number or a file's name.

use anyhow::anyhow;
use storybus_edi::{Error, Store};
use storybus_sender::outbox::{Entry, Outbox};
use storybus_sender::{Key, Target};

use super::list::{flag, time};
use crate::exit::{self, Failure};
use crate::output::quoted;
use crate::sender::edi;
use crate::sender::settings::{self, BUS, not_done};

/// How many of several matching messages are named.
const NAMED: usize = 20;

/// What follows the error of a command that changes a message, if it was given a number or a name in place of the key.
pub(super) async fn key_hint(outbox: &Outbox, target: &Target, text: &str) -> Option<String> {
    let found = find(outbox, target, text, ("show", "")).await;
    let (text, flag) = (quoted(text), flag(target.as_str()));
    match found {
        Ok(None) => None,
        Ok(Some(entry)) if quoted(&entry.key) == text => None,
        Ok(Some(entry)) => Some(format!(
            "; this command needs the key, and the message to {} with the number or name {text} has the key {}",
            entry.target,
            quoted(&entry.key)
        )),
        Err(several) => (several.code == exit::REFUSED).then(|| {
            format!("; this command needs the key, which `storybus outbox show {text}{flag}` finds")
        }),
    }
}

/// The one message with this number or file name. The default target, the bus, stands for every partner.
pub(super) async fn find(
    outbox: &Outbox,
    target: &Target,
    text: &str,
    (verb, carried): (&str, &str),
) -> Result<Option<Entry>, Failure> {
    let mut found = match Store::new(outbox.clone()).search(text).await {
        Err(Error::NoTables) => Vec::new(),
        found => found.map_err(|error| edi::failed(&outbox.address(), &error))?,
    };
    found.retain(|(partner, _)| [BUS, partner.as_str()].contains(&target.as_str()));
    let mut entries = Vec::new();
    for (partner, key) in found.iter().rev().take(NAMED) {
        let (partner, key) = (
            settings::target(partner)?,
            Key::new(key).map_err(Failure::unusable)?,
        );
        let entry = outbox.show(&partner, &key).await;
        entries.push(entry.map_err(|error| not_done(outbox, &error))?);
    }
    if entries.len() <= 1 {
        return Ok(entries.pop());
    }
    let commands = entries.iter().map(|entry| {
        let (key, target) = (quoted(&entry.key), flag(&entry.target));
        let (state, enqueued) = (entry.state, time(entry.enqueued_at));
        format!("\n  storybus outbox {verb} {key}{target}{carried}  # {state}, enqueued {enqueued}")
    });
    let commands: String = commands.collect();
    let count = found.len();
    Err(Failure::new(
        exit::REFUSED,
        anyhow!(
            "{count} messages have the number or name {}; the newest come first:{commands}",
            quoted(text)
        ),
    ))
}
