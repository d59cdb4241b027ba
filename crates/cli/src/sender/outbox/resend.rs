//! `storybus outbox resend`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::sync::Arc;

use anyhow::anyhow;
use clap::Args;
use serde_json::json;
use storybus_edi::{Partner, ResendId, Store};
use storybus_outbox_admin::{AdminError, OutboxAdmin};
use storybus_sender::message::{Key, Target};
use storybus_sender::outbox::{
    Cause, Confirmed, DATABASE_CHANGED, Entry, Filter, OperatorError, Outbox, State,
};

use super::change::Done;
use super::list::flag;
use super::outlook::{self, RelaySettingsArgs};
use super::show::key;
use super::{Confirmation, TargetArgs};
use crate::exit::Failure;
use crate::output;
use crate::output::json::plain;
use crate::output::times::Time;
use crate::sender::edi;
use crate::sender::settings::{self, BUS, action_failed, failed, not_done};
use crate::settings::BusArgs;

/// How many parked messages are looked up at once.
const PAGE: usize = 500;
/// How many pending messages in doubt the text names.
const SHOWN: usize = 20;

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
    /// With --cause sender.database_changed, also resend the pending messages that the same change has put in doubt
    #[arg(long, requires = "cause")]
    include_pending: bool,
    /// Publish again what was delivered to the bus since this time, at most 7 days ago: after a restore of the bus
    #[arg(long, value_name = "TIME", conflicts_with_all = ["keys", "all_parked", "cause"])]
    delivered_since: Option<Time>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    settings: RelaySettingsArgs,
    #[command(flatten)]
    yes: Confirmation,
    #[command(flatten)]
    bus: BusArgs,
}

/// One run of the command.
struct Resend<'a> {
    outbox: &'a Outbox,
    admin: OutboxAdmin,
    target: Target,
    /// Whether the target is a partner, and the outbox has the EDI tables.
    may_be_edi: bool,
    partner: Option<Arc<Partner>>,
    yes: bool,
    done: Done,
    /// Why each of these keys gets a new id.
    new_ids: BTreeMap<String, String>,
    /// Whether settings that the command has not seen decide the id of a message.
    has_open_ids: bool,
    /// Whether it has resent a message that was parked after a failover or a restore.
    follows_database_change: bool,
}

pub(super) async fn run(
    args: &ResendArgs,
    outbox: &Outbox,
    carried: &str,
    json: bool,
) -> Result<u8, Failure> {
    let target = settings::target(&args.target.target)?;
    if let Some(since) = &args.delivered_since {
        return super::republish::run(outbox, &target, since, &args.bus, json).await;
    }
    let may_be_edi = target.as_str() != BUS
        && Store::new(outbox.clone()).probe().await != Err(storybus_edi::Error::NoTables);
    let mut resend = Resend {
        outbox,
        admin: OutboxAdmin::new(outbox.clone()),
        partner: match may_be_edi {
            true => args.settings.edi_partner(target.as_str())?,
            false => None,
        },
        target,
        may_be_edi,
        yes: args.yes.yes,
        done: Done::default(),
        new_ids: BTreeMap::new(),
        has_open_ids: false,
        follows_database_change: false,
    };
    if args.include_pending {
        // These go first, or a running relay would park the next one of each group meanwhile.
        resend.pending_in_doubt(&args.cause).await?;
    }
    let mut parked_elsewhere = BTreeMap::new();
    if args.keys.is_empty() {
        resend.parked(&args.cause, json).await?;
        // A failure of this must not hide what was resent.
        let counts = outbox.stats().await.unwrap_or_default().counts;
        let others = counts
            .into_iter()
            .filter(|it| it.state == State::Parked && it.target != resend.target.as_str());
        parked_elsewhere = others.map(|it| (it.target, it.count)).collect();
    }
    for typed in &args.keys {
        resend.named(typed).await?;
    }
    let waiting = resend.waiting().await;
    let in_doubt = resend.left_in_doubt().await;
    if !in_doubt.is_empty() {
        resend
            .done
            .members
            .insert("pending_in_doubt".to_owned(), json!(in_doubt));
    }
    let members = [
        ("parked_elsewhere", json!(parked_elsewhere)),
        ("new_ids", json!(resend.new_ids)),
        ("waiting", json!(waiting)),
    ];
    for (name, value) in members {
        if value != json!({}) {
            resend.done.members.insert(name.to_owned(), value);
        }
    }
    let code = resend
        .done
        .end(outbox, (&resend.target, json), ("resend", "pending again"))
        .await?;
    if json {
        return Ok(code);
    }
    for (other, count) in &parked_elsewhere {
        output::note(&plain(&format!(
            "the target {other} has {}, left unchanged: storybus outbox list --state parked{}{carried}",
            output::count(*count, "parked message", "parked messages"),
            flag(other)
        )));
    }
    resend.print_outlook(&waiting, carried).await;
    resend.print_left_in_doubt(&in_doubt, carried);
    Ok(code)
}

impl Resend<'_> {
    /// Call it before the resend: a running relay builds the new request at once.
    async fn ids(&self, entries: &[Entry]) -> Result<Vec<Option<ResendId>>, Failure> {
        match self.may_be_edi {
            true => outlook::resend_ids(self.outbox, entries, self.partner.as_deref()).await,
            false => Ok(vec![None; entries.len()]),
        }
    }

    async fn named(&mut self, typed: &str) -> Result<(), Failure> {
        let key = key(typed, &self.target)?;
        match self.outbox.show(&self.target, &key).await {
            Ok(entry) => {
                let id = self.ids(std::slice::from_ref(&entry)).await?.pop().flatten();
                self.one(&entry, id).await
            }
            Err(error @ OperatorError::Outbox(_)) => Err(not_done(self.outbox, &error)),
            Err(error) => {
                self.done.not((&key, typed), &error);
                Ok(())
            }
        }
    }

    /// The pending messages that a failover or a restore has put in doubt.
    async fn pending_in_doubt(&mut self, causes: &[String]) -> Result<(), Failure> {
        if !causes.iter().any(|cause| cause == DATABASE_CHANGED) {
            return Err(Failure::unusable(format_args!(
                "--include-pending needs --cause {DATABASE_CHANGED}: no other cause affects messages before their turn"
            )));
        }
        let entries = self.admin.pending_in_doubt(&self.target).await;
        let entries = entries.map_err(|error| action_failed(self.outbox, &error))?;
        let what = format!(
            "state that {} has none of the messages in doubt, and resend them",
            self.target
        );
        output::confirm(&what, self.yes)?;
        self.yes = true;
        for (entry, id) in entries.iter().zip(self.ids(&entries).await?) {
            self.one(entry, id).await?;
        }
        Ok(())
    }

    /// The keys of the pending messages that will be parked for the same cause as the resent ones.
    async fn left_in_doubt(&self) -> Vec<String> {
        if !self.follows_database_change {
            return Vec::new();
        }
        // A failure of this must not hide what was resent.
        let entries = self
            .admin
            .pending_in_doubt(&self.target)
            .await
            .unwrap_or_default();
        Vec::from_iter(entries.into_iter().map(|entry| entry.key))
    }

    fn print_left_in_doubt(&self, keys: &[String], carried: &str) {
        if keys.is_empty() {
            return;
        }
        let mut names = keys[..keys.len().min(SHOWN)].join(", ");
        if keys.len() > SHOWN {
            names += &format!(" and {} more, which --json lists", keys.len() - SHOWN);
        }
        let count = output::count(keys.len() as u64, "pending message is", "pending messages are");
        output::note(&plain(&format!(
            "{count} in doubt for the same cause, and will be parked in turn: {names}"
        )));
        output::note(&plain(&format!(
            "If {} has none of them: storybus outbox resend --cause {DATABASE_CHANGED} --include-pending --yes{}{carried}",
            self.target,
            flag(self.target.as_str())
        )));
    }

    /// All parked messages of the target, or those with these causes.
    async fn parked(&mut self, causes: &[String], json: bool) -> Result<(), Failure> {
        let mut filter = Filter {
            state: Some(State::Parked),
            target: Some(self.target.as_str().to_owned()),
            ..Filter::default()
        };
        let mut other_causes = BTreeSet::new();
        loop {
            let page = self.outbox.list(&filter, PAGE).await;
            let page = page.map_err(|error| failed(self.outbox, &error))?;
            let Some(last) = page.last() else {
                break;
            };
            filter.after = Some(last.id);
            for (entry, id) in page.iter().zip(self.ids(&page).await?) {
                let cause = Cause::of(entry)
                    .map(|it| it.as_str().to_owned())
                    .unwrap_or_default();
                if causes.is_empty() || causes.contains(&cause) {
                    self.one(entry, id).await?;
                } else {
                    other_causes.insert(cause);
                }
            }
        }
        if self.done.done.is_empty() && self.done.not_done.is_empty() && !json {
            let target = &self.target;
            output::note(&plain(&match Vec::from_iter(other_causes).join(", ").as_str() {
                "" => format!("the target {target} has no parked message"),
                causes => format!("the parked messages of {target} have other causes: {causes}"),
            }));
        }
        Ok(())
    }

    /// `id` is the one that it has after a confirmed resend.
    async fn one(&mut self, entry: &Entry, id: Option<ResendId>) -> Result<(), Failure> {
        let (outbox, target) = (self.outbox, &self.target);
        let key = Key::new(entry.key.as_str()).map_err(|error| Failure::from(anyhow!(error)))?;
        let new_id = match id {
            Some(ResendId::New(reason)) => format!(" (it gets a new id, because {reason})"),
            _ => String::new(),
        };
        let mut confirmed = self.yes.then_some(Confirmed);
        let mut result = self.admin.resend(target, &key, confirmed).await;
        if let Err(AdminError::Refused(error)) = &result
            && error.needs_confirmation()
            && confirms_resend(&format!("{error}{new_id}"))
        {
            confirmed = Some(Confirmed);
            result = self.admin.resend(target, &key, confirmed).await;
        }
        match result {
            Ok(()) => {
                self.done.done.push(entry.key.clone());
                self.follows_database_change |= Cause::of(entry) == Some(Cause::DatabaseChanged);
                // A message that stays in doubt keeps its request.
                match id.filter(|_| confirmed.is_some() || entry.unsure_since.is_none()) {
                    Some(ResendId::New(reason)) => {
                        self.new_ids.insert(entry.key.clone(), reason.to_string());
                    }
                    Some(ResendId::DependsOnSettings) => self.has_open_ids = true,
                    _ => {}
                }
            }
            Err(AdminError::Refused(error)) if error.needs_confirmation() => {
                let message = format!("{error} with --yes{new_id}");
                self.done
                    .not_done
                    .push(json!({"key": key.as_str(), "message": message}));
            }
            Err(AdminError::Refused(error)) => self.done.not((&key, &entry.key), &error),
            Err(error) => return Err(action_failed(outbox, &error)),
        }
        Ok(())
    }

    /// The resent messages that wait for one that was not resent, each with that one's key.
    async fn waiting(&self) -> BTreeMap<String, String> {
        let resent: BTreeSet<_> = self.done.done.iter().collect();
        let mut waiting = BTreeMap::new();
        for key in &self.done.done {
            // A failure of this must not hide what was resent.
            if let Ok(Some(earlier)) = self.awaited(key).await
                && (!resent.contains(&earlier) || waiting.contains_key(&earlier))
            {
                waiting.insert(key.clone(), earlier);
            }
        }
        waiting
    }

    async fn awaited(&self, text: &str) -> Result<Option<String>, Failure> {
        let entry = self.outbox.show(&self.target, &key(text, &self.target)?).await;
        let entry = entry.map_err(|error| not_done(self.outbox, &error))?;
        match outlook::first_of_group(self.outbox, &entry).await? {
            None if self.may_be_edi => edi::awaited_original(self.outbox, &entry).await,
            first => Ok(first),
        }
    }

    /// Says when the messages are sent, and under which ids.
    async fn print_outlook(&self, waiting: &BTreeMap<String, String>, carried: &str) {
        let target = self.target.as_str();
        for (key, reason) in &self.new_ids {
            output::note(&plain(&format!(
                "{key} gets a new id, because {reason}: {target} cannot recognise it as a repetition"
            )));
        }
        if self.has_open_ids {
            output::note(
                "A message gets a new id if a name has changed since it was sent, and with dedupes = false also after \
                 another change of its settings. With --partners FILE, this command and `outbox show` say which.",
            );
        }
        for (key, earlier) in waiting {
            output::note(&plain(&format!(
                "{key} waits until {earlier} is delivered or dropped: storybus outbox show {}{}{carried}",
                output::quoted(earlier),
                flag(target)
            )));
        }
        let which = match self.done.done.len().saturating_sub(waiting.len()) {
            0 => return,
            _ if !waiting.is_empty() => "the rest",
            1 => "it",
            _ => "them",
        };
        let when = match outlook::probed_outage(self.outbox, target).await {
            Ok(Some(_)) => format!(" once a probe shows that {target} is back"),
            _ => String::new(),
        };
        let partners = if target == BUS {
            ""
        } else {
            " --partners FILE --no-bus"
        };
        output::note(&format!(
            "A relay that runs sends {which}{when}; else: storybus relay{partners}{carried}"
        ));
        // Only the relay knows its pauses. SIGHUP would end one that has no --partners.
        let remedy = match target {
            BUS => "a restart of the relay",
            _ => "SIGHUP to the relay",
        };
        output::note(&plain(&format!(
            "If {target} has asked for a pause with Retry-After, that delays {which}; {remedy} ends the pause."
        )));
    }
}

fn confirms_resend(risk: &str) -> bool {
    io::stdin().is_terminal()
        && io::stderr().is_terminal()
        && output::confirm(&format!("{risk}. Resend it"), false).is_ok()
}
