//! `storybus outbox show`.

use std::collections::BTreeSet;
use std::io::{self, Write};

use anyhow::anyhow;
use clap::Args;
use storybus_outbox_admin::OutboxAdmin;
use storybus_protocol::rule;
use storybus_sender::message::{Key, PayloadHash, Target};
use storybus_sender::outbox::{
    AWAITING_ORIGINAL, ArrivalStatus, Cause, Entry, EvidenceRecord, OperatorError, Outbox, OutboxError, State,
};
use storybus_sender::ports::SystemClock;

use super::exchange::Exchange;
use super::list::{advice, cause, document, flag, last_answer, state, time};
use super::outlook::{self, RelaySettingsArgs};
use super::{TargetArgs, answers, documents, search};
use crate::exit::{self, Failure};
use crate::output::quoted;
use crate::output::{self, Cell};
use crate::sender::partners::REAL_PARTNER_GUIDE;
use crate::sender::settings::{self, action_failed, not_done};
use crate::sender::{edi, rules};

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// Show the message with this key; for a bus its message_id. For EDI, also a document's number, a control number or a file's name
    key: String,
    /// Print the exact bytes of the message and nothing else
    #[arg(long)]
    payload: bool,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    settings: RelaySettingsArgs,
}

/// A key as it is kept: a bus's keys are UUIDs, in lower case.
pub(super) fn key(text: &str, target: &Target) -> Result<Key, Failure> {
    let text = if target.as_str() == settings::BUS {
        text.to_ascii_lowercase()
    } else {
        text.to_owned()
    };
    Key::new(text).map_err(|error| Failure::new(exit::UNUSABLE, error))
}

/// A damaged payload is printed too, because it may be all that is left of the message.
fn print_payload(bytes: &[u8], entry: &Entry) -> Result<u8, Failure> {
    let mut out = output::stdout();
    if let Err(error) = out.write_all(bytes).and_then(|()| out.flush())
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        return Err(anyhow::Error::new(error).context("cannot write").into());
    }
    match &entry.payload_hash {
        Some(hash) if *hash != PayloadHash::of(bytes).to_string() => Err(anyhow!(
            "this payload is damaged: its SHA-256 differs from payload_hash\n\
             Do not send it. Enqueue the message again from its source."
        )
        .into()),
        _ => Ok(exit::DONE),
    }
}

/// The message with this key, or else with this number or name.
async fn find(args: &ShowArgs, outbox: &Outbox, carried: &str) -> Result<Entry, Failure> {
    let target = settings::target(&args.target.target)?;
    let search = search::find(outbox, &target, &args.key, ("show", carried));
    let not_found = match key(&args.key, &target) {
        Err(invalid) => invalid,
        Ok(key) => match outbox.show(&target, &key).await {
            Ok(entry) => return Ok(entry),
            Err(error @ OperatorError::NotFound { .. }) => {
                let targets = targets(outbox).await.unwrap_or_default();
                let others = with_key(outbox, &targets, &args.key).await;
                match elsewhere(&others, "show") {
                    // A control number is often its message's key too.
                    Some(hint) if target.as_str() == settings::BUS => {
                        let found = search.await.ok().flatten();
                        return found
                            .filter(|it| matches!(&others[..], [only] if only.id == it.id))
                            .ok_or_else(|| Failure::new(exit::REFUSED, anyhow!("{error}{hint}")));
                    }
                    Some(hint) => Failure::new(exit::REFUSED, anyhow!("{error}{hint}")),
                    None => not_done(outbox, &error),
                }
            }
            Err(error) => return Err(not_done(outbox, &error)),
        },
    };
    search.await?.ok_or(not_found)
}

pub(super) async fn run(args: &ShowArgs, outbox: &Outbox, carried: &str, json: bool) -> Result<u8, Failure> {
    if args.payload && json {
        return Err(Failure::unusable(
            "--payload prints the message's bytes and nothing else: leave out --json",
        ));
    }
    let entry = find(args, outbox, carried).await?;
    if args.payload {
        let target = settings::target(&entry.target)?;
        let bytes = outbox.payload(&target, &key(&entry.key, &target)?).await;
        return print_payload(&bytes.map_err(|error| not_done(outbox, &error))?, &entry);
    }
    let mut exchange = Exchange::of(outbox, &entry).await?;
    if let Some(exchange) = exchange.as_mut().filter(|_| entry.state == State::Parked) {
        let partner = args.settings.edi_partner(&entry.target)?;
        let ids = outlook::resend_ids(outbox, std::slice::from_ref(&entry), partner.as_deref()).await?;
        exchange.resend_id = ids.into_iter().flatten().next();
    }
    let now = storybus_edi::now(&SystemClock);
    let outage = match entry.due_at.is_some_and(|due_at| due_at <= now.0) && !entry.waiting {
        true => outlook::probed_outage(outbox, &entry.target).await?,
        false => None,
    };
    let records = answers::read(outbox, &entry).await?;
    let status = OutboxAdmin::new(outbox.clone()).status(&entry).await;
    let status = status.map_err(|error| action_failed(outbox, &error))?;
    let arrival = status.arrival;
    let original = edi::awaited_original(outbox, &entry).await?;
    if json {
        let mut document = document(&entry);
        if let Some(original) = &original {
            document["waits_for"] = original.as_str().into();
        }
        if outage.is_some() {
            document["waits_for_probe"] = true.into();
        }
        document["arrival"] = serde_json::json!(arrival);
        let mut actions = Vec::from_iter(status.actions.iter().map(|it| serde_json::json!(it)));
        actions.dedup();
        document["actions"] = actions.into();
        document["evidence"] = records.iter().map(answers::document).collect();
        if let Some(exchange) = &exchange {
            document["edi"] = exchange.document();
        }
        output::value(&document)?;
        return Ok(exit::DONE);
    }
    let before = outlook::first_of_group(outbox, &entry).await?;
    let mut fields = fields(&entry, before.is_some() || original.is_some());
    if let Some(original) = &original {
        fields.push(("waits for", Cell::new(format!("{original}, which it corrects"))));
    }
    if let Some(outage) = &outage {
        let text = format!(
            "a probe to show that {} is back; requests to it have failed for {}",
            entry.target,
            output::span(outage.duration.as_secs())
        );
        fields.push(("waits for", Cell::new(text)));
    }
    let is_partial = arrival != ArrivalStatus::Accepted
        && exchange
            .as_ref()
            .is_some_and(|it| it.report.documents.iter().any(|it| it.arrival != arrival));
    fields.insert(
        3,
        (
            "arrival",
            Cell::new(format!("{arrival}{}", if is_partial { " in part" } else { "" })),
        ),
    );
    fields.extend(records.iter().map(answers::field));
    fields.extend(exchange.iter().flat_map(Exchange::fields));
    if exchange.is_none() && has_repeated_conflicts(&entry, &records) {
        let text = format!(
            "a 409 means \"already done\" at some partners, and \"still running\" or \"crashed\" at others. \
             Ask this one: {REAL_PARTNER_GUIDE}"
        );
        fields.push(("hint", Cell::new(text)));
    }
    output::fields(&fields)?;
    let mut steps = advice(&entry, &status, carried);
    let (word, flags) = (quoted(&entry.key), format!("{}{carried}", flag(&entry.target)));
    if let Some(first) = before.or(original) {
        steps.push((
            format!("storybus outbox show {}{flags}", quoted(&first)),
            "what it waits behind",
        ));
    }
    let known = |rule: &&str| {
        entry.state != State::Delivered && (rule::about(rule).is_some() || rules::page(rule).is_some())
    };
    if let Some(rule) = status
        .cause
        .as_ref()
        .map(Cause::as_str)
        .or(entry.last.rule.as_deref())
        .filter(known)
    {
        steps.push((format!("storybus explain {}", quoted(rule)), "what that means"));
    }
    steps.push((
        format!("storybus outbox show --payload {word}{flags}"),
        "the message itself",
    ));
    if exchange.is_some() || !records.is_empty() {
        steps.push((
            format!("storybus outbox evidence {word}{flags}"),
            "what was sent and answered, as files",
        ));
    }
    output::next(&steps)?;
    Ok(exit::DONE)
}

/// Whether a partner keeps answering an unfinished message with 409. One such answer is usual after a time-out.
fn has_repeated_conflicts(entry: &Entry, records: &[EvidenceRecord]) -> bool {
    let answers = records.iter().filter_map(|record| record.response.as_ref());
    let is_repeated = answers.filter(|answer| answer.status == 409).count() > 1;
    is_repeated && entry.target != settings::BUS && !entry.state.is_final()
}

/// The targets that have messages.
pub(super) async fn targets(outbox: &Outbox) -> Result<BTreeSet<Target>, OutboxError> {
    let counts = outbox.stats().await?.counts.into_iter();
    Ok(counts
        .filter_map(|count| Target::new(count.target).ok())
        .collect())
}

/// The messages of these targets that have this key, as it was typed.
pub(super) async fn with_key(outbox: &Outbox, targets: &BTreeSet<Target>, text: &str) -> Vec<Entry> {
    let mut entries = Vec::new();
    for target in targets {
        if let Ok(key) = key(text, target) {
            entries.extend(outbox.show(target, &key).await.ok());
        }
    }
    entries
}

/// What follows the error for a key that its target lacks, if other targets have it.
pub(super) fn elsewhere(others: &[Entry], verb: &str) -> Option<String> {
    let (key, name) = others.first().map(|it| (quoted(&it.key), quoted(&it.target)))?;
    let more: String = others[1..]
        .iter()
        .map(|it| format!(", or --target {}", quoted(&it.target)))
        .collect();
    Some(format!(
        ", but the target {name} has it: storybus outbox {verb} {key} --target {name}{more}"
    ))
}

fn fields(entry: &Entry, waits: bool) -> Vec<(&'static str, Cell)> {
    let mut fields = vec![
        ("key", Cell::new(&entry.key)),
        ("target", Cell::new(&entry.target)),
        ("state", state(entry, waits)),
        ("group", Cell::new(entry.order_group.as_deref().unwrap_or("-"))),
        ("size", Cell::new(format!("{} bytes", entry.size))),
        ("sha-256", Cell::new(entry.payload_hash.as_deref().unwrap_or("-"))),
        ("attempts", Cell::new(entry.attempts.to_string())),
        ("enqueued", Cell::new(time(entry.enqueued_at))),
    ];
    for (name, ms) in [
        ("first attempt", entry.first_attempt_at),
        ("last attempt", entry.last_attempt_at),
        ("due", entry.due_at),
        (
            "may have it since",
            entry.unsure_since.filter(|_| !entry.state.is_final()),
        ),
        ("finished", entry.finished_at),
    ] {
        if let Some(ms) = ms {
            fields.push((name, Cell::new(time(ms))));
        }
    }
    fields.extend(documents::file_name(entry).map(|name| ("file", Cell::new(name))));
    fields.extend(cause(entry).map(|cause| ("cause", Cell::new(cause))));
    let answer = last_answer(entry);
    if !answer.is_empty() {
        fields.push(("last answer", Cell::new(answer)));
    }
    if let Some(detail) = &entry.last.detail
        && entry.last.rule.as_deref() != Some(AWAITING_ORIGINAL)
    {
        fields.push(("detail", Cell::new(detail)));
    }
    fields
}
