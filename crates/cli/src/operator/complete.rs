//! Completes the names of workspaces and clients. The scripts of `storybus completions` run
//! `storybus __names LINE` with the line up to the cursor.

use std::sync::mpsc;
use std::time::Duration;

use clap::{Command, FromArgMatches as _};
use storybus_protocol::admin::{Consumer, Operator, Producer, Tenant};

use super::api::Api;
use super::flags::Common;
use crate::exit::{self, Failure};
use crate::output;

/// Marks the word at the cursor, so that the parser shows which argument it is.
const CURSOR: &str = "\u{1}";
/// How long a key press may wait for the bus.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Workspace,
    Producer,
    Consumer,
    Operator,
}

/// What the argument with this id names.
pub(super) fn kinds_of(argument: &str) -> &'static [Kind] {
    match argument {
        "workspace" | "workspace_name" => &[Kind::Workspace],
        "producer" => &[Kind::Producer],
        "consumer" => &[Kind::Consumer],
        "operator" => &[Kind::Operator],
        "connection" => &[Kind::Operator, Kind::Producer, Kind::Consumer],
        _ => &[],
    }
}

/// Prints the names that fit, one a line. Ends with 1 if the word at the cursor is no name.
pub(crate) fn names(line: &str, command: Command) -> Result<u8, Failure> {
    let Some((kinds, typed, common)) = at_cursor(line, command) else {
        return Ok(exit::FAILED);
    };
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(candidates(kinds, &common)));
    let mut names = receiver.recv_timeout(PATIENCE).unwrap_or_default();
    names.retain(|name| name.starts_with(&typed));
    names.sort();
    output::text(&names.iter().map(|name| format!("{name}\n")).collect::<String>())?;
    Ok(exit::DONE)
}

/// The line is not finished, so its first word is the consumer also where that may be left out.
fn in_order(mut command: Command) -> Command {
    if command.is_allow_missing_positional_set() {
        command = command
            .allow_missing_positional(false)
            .mut_args(|argument| argument.required(false));
    }
    command.mut_subcommands(in_order)
}

fn at_cursor(line: &str, command: Command) -> Option<(&'static [Kind], String, Common)> {
    let mut words = ["", "'", "\""]
        .iter()
        .find_map(|quote| shlex::split(&format!("{line}{CURSOR}{quote}")))?;
    for word in &mut words {
        if let (Some(rest), Some(home)) = (word.strip_prefix("~/"), std::env::home_dir()) {
            *word = home.join(rest).display().to_string();
        }
    }
    let mut matches = &in_order(command)
        .ignore_errors(true)
        .try_get_matches_from(words)
        .ok()?;
    while let Some((_, below)) = matches.subcommand() {
        matches = below;
    }
    let (kinds, typed) = matches.ids().find_map(|id| {
        let kinds = Some(kinds_of(id.as_str())).filter(|kinds| !kinds.is_empty())?;
        let value = matches.get_raw(id.as_str())?.next_back()?;
        Some((kinds, value.to_str()?.strip_suffix(CURSOR)?))
    })?;
    // Only the commands of operators can look names up.
    matches.try_get_one::<bool>("aws_identity").ok()??;
    let mut common = Common::from_arg_matches(matches).ok()?;
    common.patience = Some(Duration::ZERO);
    Some((kinds, typed.to_owned(), common))
}

/// The id stands in for a name that is ambiguous, or that a shell could take for more than text.
fn candidates(kinds: &[Kind], common: &Common) -> Vec<String> {
    let Ok(api) = Api::new(common) else {
        return Vec::new();
    };
    let is_plain = |name: &&str| {
        name.starts_with(char::is_alphanumeric)
            && name.chars().all(|c| c.is_alphanumeric() || " -_.".contains(c))
    };
    let mut candidates = Vec::new();
    for kind in kinds {
        let names = match kind {
            Kind::Workspace => api.names::<Tenant>(),
            Kind::Producer => api.names::<Producer>(),
            Kind::Consumer => api.names::<Consumer>(),
            Kind::Operator => api.names::<Operator>(),
        };
        let ids = names.ids().filter(is_plain);
        candidates.extend(ids.map(|id| names.only(id).filter(is_plain).unwrap_or(id).to_owned()));
    }
    candidates
}
