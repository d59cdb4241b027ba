//! `storybus audit`.

use clap::Args;
use serde_json::Value;
use storybus_protocol::admin::{AuditEntry, Operator, Tenant};

use super::api::{Api, note_more};
use super::flags::{Common, Paging};
use super::names::Names;
use crate::exit::Failure;
use crate::output::{self, Cell, Table};

pub(super) const HELP: &str = "Every change, sign-in to the console and download of messages is listed with its time and who acted, the newest first. WHO shows a
person in the console as ID (NAME, console): people can choose their name, but not their ID. DETAILS shows a changed setting as
name: old -> new. -w (or its variable), --of and --action search the whole log.

Examples:
  storybus audit --limit 20
  storybus audit -w \"Harbour News\" --action consumer.update";

#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Only changes to the workspace, client, secret or job with this ID
    #[arg(long, value_name = "ID")]
    of: Option<String>,
    /// Only this action, such as consumer.update
    #[arg(long, value_name = "ACTION")]
    action: Option<String>,
    #[command(flatten)]
    paging: Paging,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &AuditArgs) -> Result<(), Failure> {
    let api = Api::new(&args.common)?;
    let workspace = if api.narrowed {
        Some(api.workspace_id()?)
    } else {
        None
    };
    let fits = |entry: &AuditEntry<Value>| {
        let about = |id: Option<&str>| id.is_none_or(|id| entry.subject.iter().any(|subject| subject == id));
        let is_action = args.action.as_ref().is_none_or(|action| entry.action == *action);
        about(workspace) && about(args.of.as_deref()) && is_action
    };
    let filtered = workspace.is_some() || args.of.is_some() || args.action.is_some();
    let paging = if filtered { &Paging::ALL } else { &args.paging };
    let mut all = api.list(api.operator.audit(), paging)?;
    if filtered {
        let fitting = (all.entries.iter().enumerate()).filter(|(_, entry)| fits(entry));
        let mut places = fitting.map(|(place, _)| place);
        if let Some(first_omitted) = args.paging.most().and_then(|most| places.nth(most)) {
            all.entries.truncate(first_omitted);
            // Only the bus can name a place in its list.
            all.next = api.call(api.operator.audit().limit(first_omitted).all())?.next;
        }
        all.entries.retain(|entry| fits(entry));
    }
    if workspace.is_some() {
        output::note(
            "only changes in this workspace; without -w and STORYBUS_WORKSPACE all changes are listed",
        );
    }
    if args.common.json {
        note_more(all.next.as_deref());
        return output::answer(&all.json());
    }
    let mut table = Table::new(&["TIME", "WHO", "WHAT", "OF", "DETAILS"]);
    let (operators, workspaces) = (api.names::<Operator>(), api.names::<Tenant>());
    for entry in &all.entries {
        let subject: Vec<&str> = (entry.subject.iter())
            .map(|id| workspaces.only(id).or_else(|| operators.only(id)).unwrap_or(id))
            .collect();
        table.row(vec![
            Cell::time(entry.at),
            Cell::new(who(entry, &operators)),
            Cell::value(&entry.action),
            Cell::new(subject.join(",")),
            Cell::new(details(entry)),
        ]);
    }
    table.print(if filtered {
        "no entry matches; --of takes an ID, not a name, and --action a whole name such as consumer.update"
    } else {
        "no changes yet"
    })?;
    note_more(all.next.as_deref());
    Ok(())
}

/// A person's id comes first, so that their name can neither imitate it nor push it out of the column.
fn who(entry: &AuditEntry<Value>, operators: &Names) -> String {
    let actor = &entry.actor;
    match (&entry.person, operators.only(actor)) {
        (Some(person), _) => format!("{actor} ({person}, console)"),
        // With these characters, an operator's name could pass for a person's entry.
        (None, Some(name)) if !name.contains([':', '(']) => name.to_owned(),
        (None, _) => actor.clone(),
    }
}

/// What was given, next to the earlier values if the entry has them.
fn details(entry: &AuditEntry<Value>) -> String {
    let Some(Value::Object(previous)) = &entry.previous else {
        return match &entry.details {
            Value::Null => String::new(),
            details => details.to_string(),
        };
    };
    let replaced = previous.iter().map(|(name, old)| match entry.details.get(name) {
        Some(new) => format!("{name}: {old} -> {new}"),
        None => format!("{name}: was {old}"),
    });
    let others = (entry.details.as_object().into_iter().flatten())
        .filter(|(name, _)| !previous.contains_key(*name))
        .map(|(name, value)| format!("{name}: {value}"));
    replaced.chain(others).collect::<Vec<_>>().join(", ")
}
