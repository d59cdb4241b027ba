//! `storybus outbox resend`, `confirm`, `drop` and `restored`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};

use anyhow::anyhow;
use clap::Args;
use serde_json::{Value, json};
use storybus_edi::{Store, rule};
use storybus_sender::message::{Key, Target};
use storybus_sender::outbox::{Confirmed, Filter, OperatorError, Outbox, State};

use super::list::flag;
use super::show::{elsewhere, key, targets, with_key};
use super::{Confirmation, TargetArgs};
use crate::exit::{self, Failure};
use crate::output;
use crate::output::json::plain;
use crate::output::times::Time;
use crate::sender::edi;
use crate::sender::settings::{self, BUS, failed, not_done};
use crate::settings::BusArgs;

/// How many parked messages are looked up at once.
const PAGE: usize = 500;

#[derive(Debug, Args)]
pub(crate) struct ResendArgs {
    /// Resend the messages with these keys; for a bus their message_ids
    #[arg(
        value_name = "KEY",
        required_unless_present_any = ["all_parked", "cause", "delivered_since"],
        conflicts_with_all = ["all_parked", "cause"]
    )]
    keys: Vec<String>,
    /// Resend all parked messages of the target
    #[arg(long)]
    all_parked: bool,
    /// Resend only the target's parked messages with this cause, as `outbox list` shows it; repeatable
    #[arg(long, value_name = "RULE")]
    cause: Vec<String>,
    /// Publish again what was delivered to the bus since this time, at most 7 days ago: after a restore of the bus
    #[arg(long, value_name = "TIME", conflicts_with_all = ["keys", "all_parked", "cause"])]
    delivered_since: Option<Time>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
    #[command(flatten)]
    bus: BusArgs,
}

#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    /// Drop the messages with these keys; for a bus their message_ids
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct ConfirmArgs {
    /// Confirm the messages with these keys; for a bus their message_ids
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    /// Keep this text with each message, such as who has said so
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
}

/// The EDI tables, if the outbox has them and the target may use them.
async fn edi_store(outbox: &Outbox, target: &Target) -> Option<Store> {
    let store = Store::new(outbox.clone());
    (target.as_str() != BUS && store.probe().await != Err(storybus_edi::Error::NoTables)).then_some(store)
}

/// Applies stored acknowledgments first, so that no command acts against them. Returns whether they
/// have delivered the message.
async fn reconcile(
    outbox: &Outbox,
    store: Option<&Store>,
    target: &Target,
    key: &Key,
) -> Result<bool, Failure> {
    if let Some(store) = store
        && let Ok(entry) = outbox.show(target, key).await
        && !entry.state.is_final()
    {
        return store
            .reconcile(&entry)
            .await
            .map_err(|error| edi::failed(&outbox.address(), &error));
    }
    Ok(false)
}

/// The outcome of a command for each of its keys.
#[derive(Debug, Default)]
struct Done {
    done: Vec<String>,
    not_done: Vec<Value>,
    /// The positions in `not_done` of keys that the target lacks, and those keys as they were typed.
    unknown: Vec<(usize, String)>,
    /// How many parked messages each other target has, where a command is about all of one target.
    parked_elsewhere: BTreeMap<String, u64>,
}

impl Done {
    fn not(&mut self, (key, typed): (&Key, &str), error: &OperatorError) {
        if matches!(error, OperatorError::NotFound { .. }) {
            self.unknown.push((self.not_done.len(), typed.to_owned()));
        }
        self.not_done
            .push(json!({"key": key.as_str(), "message": error.to_string()}));
    }

    /// Prints it; the code. `what` is what the others have become by `verb`.
    async fn end(&mut self, outbox: &Outbox, json: bool, (verb, what): (&str, &str)) -> Result<u8, Failure> {
        if !self.unknown.is_empty()
            && let Ok(targets) = targets(outbox).await
        {
            for (position, typed) in &self.unknown {
                let hint = elsewhere(&with_key(outbox, &targets, typed).await, verb);
                if let Value::String(message) = &mut self.not_done[*position]["message"] {
                    message.extend(hint);
                }
            }
        }
        if json {
            let mut document = json!({"done": self.done, "failed": self.not_done});
            if !self.parked_elsewhere.is_empty() {
                document["parked_elsewhere"] = json!(self.parked_elsewhere);
            }
            output::value(&document)?;
        } else {
            let lines: String = self.done.iter().map(|key| format!("{key}  {what}\n")).collect();
            output::text(&lines)?;
            for not in &self.not_done {
                output::note(&plain(not["message"].as_str().unwrap_or_default()));
            }
        }
        Ok(if self.not_done.is_empty() {
            exit::DONE
        } else {
            exit::REFUSED
        })
    }
}

pub(super) async fn resend(
    args: &ResendArgs,
    outbox: &Outbox,
    carried: &str,
    json: bool,
) -> Result<u8, Failure> {
    let target = settings::target(&args.target.target)?;
    if let Some(since) = &args.delivered_since {
        return super::republish::run(outbox, &target, since, &args.bus, json).await;
    }
    let (mut done, store) = (Done::default(), edi_store(outbox, &target).await);
    if !args.keys.is_empty() {
        for text in &args.keys {
            let key = key(text, &target)?;
            reconcile(outbox, store.as_ref(), &target, &key).await?;
            resend_one(outbox, &target, (&key, text), args.yes.yes, &mut done).await?;
        }
    } else {
        let mut filter = Filter {
            state: Some(State::Parked),
            target: Some(target.as_str().to_owned()),
            ..Filter::default()
        };
        let mut other_causes = BTreeSet::new();
        loop {
            let page = outbox
                .list(&filter, PAGE)
                .await
                .map_err(|error| failed(outbox, &error))?;
            let Some(last) = page.last() else {
                break;
            };
            filter.after = Some(last.id);
            for entry in &page {
                let cause = entry.cause().unwrap_or_default().to_owned();
                if !args.cause.is_empty() && !args.cause.contains(&cause) {
                    other_causes.insert(cause);
                    continue;
                }
                let key = Key::new(entry.key.as_str()).map_err(|error| Failure::from(anyhow!(error)))?;
                reconcile(outbox, store.as_ref(), &target, &key).await?;
                resend_one(outbox, &target, (&key, &entry.key), args.yes.yes, &mut done).await?;
            }
        }
        if done.done.is_empty() && done.not_done.is_empty() && !json {
            output::note(&plain(&match Vec::from_iter(other_causes).join(", ").as_str() {
                "" => format!("the target {target} has no parked message"),
                causes => format!("the parked messages of {target} have other causes: {causes}"),
            }));
        }
        // A failure of this must not hide what was resent.
        let counts = outbox.stats().await.unwrap_or_default().counts;
        let others = counts
            .into_iter()
            .filter(|it| it.state == State::Parked && it.target != target.as_str());
        done.parked_elsewhere = others.map(|it| (it.target, it.count)).collect();
    }
    let code = done.end(outbox, json, ("resend", "pending again")).await?;
    for (other, count) in done.parked_elsewhere.iter().filter(|_| !json) {
        output::note(&plain(&format!(
            "the target {other} has {}, left unchanged: storybus outbox list --state parked{}{carried}",
            output::count(*count, "parked message", "parked messages"),
            flag(other)
        )));
    }
    if !done.done.is_empty() && !json {
        let partners = if target.as_str() == BUS {
            ""
        } else {
            " --partners FILE"
        };
        output::note(&format!(
            "A relay that runs sends {}; else: storybus relay{partners}{carried}",
            if done.done.len() == 1 { "it" } else { "them" }
        ));
    }
    Ok(code)
}

async fn resend_one(
    outbox: &Outbox,
    target: &Target,
    (key, typed): (&Key, &str),
    yes: bool,
    done: &mut Done,
) -> Result<(), Failure> {
    let mut confirmed = yes.then_some(Confirmed);
    if !yes && let Some(rule) = parked_by_partner(outbox, target, key).await? {
        let risk = format!("the partner may have processed {key} ({rule}), so a resend can deliver it twice");
        if !confirms_resend(&risk) {
            let message = format!("{risk}: ask the partner, then confirm it or resend it with --yes");
            done.not_done
                .push(json!({"key": key.as_str(), "message": message}));
            return Ok(());
        }
        confirmed = Some(Confirmed);
    }
    let mut result = outbox.resend(target, key, confirmed).await;
    if let Err(error @ OperatorError::MayRepeat { .. }) = &result
        && confirms_resend(&error.to_string())
    {
        result = outbox.resend(target, key, Some(Confirmed)).await;
    }
    match result {
        Ok(()) => done.done.push(key.as_str().to_owned()),
        Err(error @ OperatorError::Outbox(_)) => return Err(not_done(outbox, &error)),
        Err(error @ OperatorError::MayRepeat { .. }) => {
            done.not_done
                .push(json!({"key": key.as_str(), "message": format!("{error} with --yes")}));
        }
        Err(error) => done.not((key, typed), &error),
    }
    Ok(())
}

/// The rule of an MDN or AS4 signal that parked the message and left open what the partner has processed.
async fn parked_by_partner(outbox: &Outbox, target: &Target, key: &Key) -> Result<Option<String>, Failure> {
    if target.as_str() == BUS {
        return Ok(None);
    }
    match outbox.show(target, key).await {
        // The outbox itself requires confirmation for its own rules.
        Ok(entry) if entry.state == State::Parked => Ok(entry
            .last
            .rule
            .filter(|name| rule::explain(name).is_some() && rule::needs_operator(name))),
        Err(error @ OperatorError::Outbox(_)) => Err(not_done(outbox, &error)),
        Ok(_) | Err(_) => Ok(None),
    }
}

fn confirms_resend(risk: &str) -> bool {
    io::stdin().is_terminal()
        && io::stderr().is_terminal()
        && output::confirm(&format!("{risk}. Resend it"), false).is_ok()
}

pub(super) async fn drop(args: &DropArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let target = settings::target(&args.target.target)?;
    let mut keys = Vec::with_capacity(args.keys.len());
    for text in &args.keys {
        keys.push(key(text, &target)?);
    }
    let what = match keys.as_slice() {
        [only] => format!("drop the message {only}: it is never sent"),
        several => format!("drop {} messages: they are never sent", several.len()),
    };
    output::confirm(&what, args.yes.yes)?;
    let (mut done, store) = (Done::default(), edi_store(outbox, &target).await);
    for (key, typed) in keys.iter().zip(&args.keys) {
        reconcile(outbox, store.as_ref(), &target, key).await?;
        match outbox.drop(&target, key).await {
            Ok(()) => done.done.push(key.as_str().to_owned()),
            Err(error @ OperatorError::Outbox(_)) => return Err(not_done(outbox, &error)),
            Err(error) => done.not((key, typed), &error),
        }
    }
    done.end(outbox, json, ("drop", "refused: dropped")).await
}

pub(super) async fn confirm(args: &ConfirmArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let (target, note) = (settings::target(&args.target.target)?, args.note.as_deref());
    let keys = args
        .keys
        .iter()
        .map(|text| key(text, &target))
        .collect::<Result<Vec<_>, _>>()?;
    let what = match keys.as_slice() {
        [only] => format!("confirm that {target} has {only}: it is never sent again"),
        several => format!(
            "confirm that {target} has {} messages: they are never sent again",
            several.len()
        ),
    };
    output::confirm(&what, args.yes.yes)?;
    let (mut done, store) = (Done::default(), edi_store(outbox, &target).await);
    for (key, typed) in keys.iter().zip(&args.keys) {
        let mut result = match reconcile(outbox, store.as_ref(), &target, key).await? {
            true => Ok(()),
            false => outbox.confirm(&target, key, note).await,
        };
        if let (
            Err(OperatorError::Final {
                state: State::Delivered,
                ..
            }),
            Some(store),
        ) = (&result, &store)
            && store
                .confirm_documents(&target, key, note)
                .await
                .map_err(|error| edi::failed(&outbox.address(), &error))?
        {
            result = Ok(());
        }
        match result {
            Ok(()) => done.done.push(key.as_str().to_owned()),
            Err(error @ OperatorError::Outbox(_)) => return Err(not_done(outbox, &error)),
            Err(error) => done.not((key, typed), &error),
        }
    }
    done.end(outbox, json, ("confirm", "delivered: confirmed")).await
}

pub(super) async fn restored(yes: &Confirmation, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    output::confirm(
        "treat every pending and parked message as possibly arrived",
        yes.yes,
    )?;
    let marked = outbox
        .mark_restored()
        .await
        .map_err(|error| failed(outbox, &error))?;
    match json {
        true => output::value(&json!({"marked": marked}))?,
        false => output::text(&format!(
            "{} now in doubt\n",
            output::count(marked, "more message is", "more messages are")
        ))?,
    }
    Ok(exit::DONE)
}
