//! How flags relate to the members of a request: which ones an empty value resets, and which one an
//! error of the bus is about.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::ops::Deref;
use std::sync::OnceLock;

use clap::{Arg, ArgMatches, Command};

/// The value of a flag that may be empty in an `update`, where it then resets its setting.
#[derive(Debug, Clone)]
pub struct ResettableText(String);

impl From<String> for ResettableText {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl Deref for ResettableText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// The flags of the running command, by the ids of its arguments.
static FLAGS: OnceLock<BTreeMap<String, String>> = OnceLock::new();

/// Notes the flags of the command that was typed.
pub(crate) fn remember(command: &Command, matches: &ArgMatches) {
    if let Some((name, matches)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        return remember(subcommand, matches);
    }
    let named = |argument: &Arg| (argument.get_id().to_string(), alternatives(command, argument));
    FLAGS.get_or_init(|| command.get_arguments().map(named).collect());
}

/// The flag, and those that can give its value instead, as `--last` does for `--from`.
fn alternatives(command: &Command, argument: &Arg) -> String {
    let choices = (command.get_groups())
        .filter(|group| group.is_required_set() && group.get_args().any(|id| id == argument.get_id()));
    let ids = Vec::from_iter(choices.flat_map(clap::ArgGroup::get_args));
    // A list, such as `--message`, cannot stand for a single value.
    let is_alike = |other: &Arg| discriminant(other.get_action()) == discriminant(argument.get_action());
    let replaces = |other: &Arg| ids.contains(&other.get_id()) && is_alike(other);
    let flags = (command.get_arguments())
        .filter(|other| *other == argument || replaces(other))
        .filter_map(|other| Some(format!("--{}", other.get_long()?)));
    Vec::from_iter(flags).join(", ")
}

/// The flags that set the member at this JSON Pointer. An argument's id is the name of its member.
pub(crate) fn for_member(pointer: &str) -> Option<&'static str> {
    let member = pointer.trim_start_matches('/').split('/').next()?;
    Some(FLAGS.get()?.get(member)?.as_str()).filter(|flags| !flags.is_empty())
}
