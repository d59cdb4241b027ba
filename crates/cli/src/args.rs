//! The command line.

use std::ffi::{OsStr, OsString};

use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use serde_json::json;

use crate::aws::{DeployCheckArgs, DeployPreflightArgs, OrphansArgs, RestoreStackArgs, RotateSigningKeyArgs};
use crate::content_as_path;
use crate::data::{BackupArgs, CheckArgs, RepairArgs, RestoreArgs};
use crate::env::EnvArgs;
use crate::example::ExampleArgs;
use crate::exit;
use crate::help;
use crate::listen::ListenArgs;
use crate::operator::Verb;
use crate::output;
use crate::ping::PingArgs;
use crate::publish::PublishArgs;
use crate::pull::PullArgs;
use crate::sender::{OutboxNoun, PartnersNoun, ReceiveArgs, RelayArgs, SendArgs};
use crate::serve::ServeArgs;
use crate::setting_flags::{self, ResettableText};
use crate::tips;
use crate::token::TokenArgs;
use crate::validate::ValidateArgs;

/// Message bus for newsrooms: server, client, reliable sender and operator commands
#[derive(Debug, Parser)]
#[command(name = "storybus", version, after_help = format!("{}\n\n{}\n\n{}", exit::HELP, help::EXAMPLES, help::MANUAL), propagate_version = true)]
pub struct Cli {
    /// The command.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the bus on this machine
    Serve(ServeArgs),
    /// Check that a bus is up, without credentials
    Ping(PingArgs),
    /// Publish messages from files or standard input
    Publish(PublishArgs),
    /// Receive, print and acknowledge messages
    Pull(PullArgs),
    /// Forward messages to a local program as signed webhooks, for development
    Listen(ListenArgs),
    /// Print a valid message to try the bus with
    Example(ExampleArgs),
    /// Check messages and the order of their stories, without a bus
    Validate(ValidateArgs),
    /// Print the environment variables of a client, for a shell
    Env(EnvArgs),
    /// Print an access token, for curl
    Token(TokenArgs),
    /// Send messages through an outbox, which keeps them until they are delivered
    Send(SendArgs),
    /// Inspect the outbox, and resend or drop its messages
    Outbox(OutboxNoun),
    /// Send the messages of an outbox or a directory continuously
    Relay(RelayArgs),
    /// Add and check AS2 and AS4 partners
    Partners(PartnersNoun),
    /// Receive AS2 and AS4 messages into a directory, each exactly once
    Receive(ReceiveArgs),
    /// Back up the data directory of a running bus
    Backup(BackupArgs),
    /// Restore a data directory from a backup
    Restore(RestoreArgs),
    /// Copy what is readable in a damaged data directory to a new one
    Repair(RepairArgs),
    /// Check the integrity of a data directory
    Check(CheckArgs),
    /// Check that an AWS account can take a first deployment
    DeployPreflight(DeployPreflightArgs),
    /// Create the first operator of a deployed stack, and test the bus end to end
    DeployCheck(DeployCheckArgs),
    /// Create a new key for signing tokens
    RotateSigningKey(RotateSigningKeyArgs),
    /// Restore the tables of a deployed stack to an earlier time
    RestoreStack(RestoreStackArgs),
    /// List or remove the queues and topics that a deployed stack no longer knows
    Orphans(OrphansArgs),
    /// The operator's commands.
    #[command(flatten)]
    Operator(Verb),
}

/// The commands in the order of `--help`, by task. One that is in no group comes last.
pub const GROUPS: &[(&str, &[&str])] = &[
    (
        "Bus",
        &[
            "serve", "demo", "ping", "verify", "backup", "restore", "check", "repair",
        ],
    ),
    ("Messages", &["publish", "pull", "listen", "example", "validate"]),
    ("Reliable sending", &["send", "outbox", "relay"]),
    ("EDI", &["partners", "receive"]),
    (
        "Monitoring and recovery",
        &[
            "status",
            "console",
            "queue",
            "dead-letters",
            "push",
            "redrive",
            "replay",
            "jobs",
            "restores",
        ],
    ),
    ("History", &["activity", "message", "stories", "explain", "audit"]),
    (
        "Access",
        &["workspaces", "producers", "consumers", "operators", "secrets"],
    ),
    ("Configuration as code", &["apply", "export"]),
    (
        if cfg!(feature = "aws") {
            "The bus on AWS"
        } else {
            "The bus on AWS (not in this build)"
        },
        &[
            "deploy-preflight",
            "deploy-check",
            "rotate-signing-key",
            "restore-stack",
            "orphans",
        ],
    ),
    (
        "Command line",
        &["env", "token", "profiles", "completions", "man", "help"],
    ),
];

/// The whole command line, with its commands in groups.
#[must_use]
pub fn command() -> clap::Command {
    let command = content_as_path::hidden_in_help(help::laid_out(Cli::command()));
    let mut abouts: Vec<(String, String)> = command
        .get_subcommands()
        .filter(|verb| !verb.is_hide_set())
        .map(|verb| {
            let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
            (verb.get_name().to_owned(), about)
        })
        .collect();
    abouts.push((
        "help".to_owned(),
        "Print help for a command, such as: storybus help queue purge".to_owned(),
    ));
    let widest = abouts.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let grouped = |name: &str| GROUPS.iter().any(|(_, verbs)| verbs.contains(&name));
    let others: Vec<&str> = abouts
        .iter()
        .map(|(name, _)| name.as_str())
        .filter(|n| !grouped(n))
        .collect();
    let mut text = String::new();
    for (title, verbs) in GROUPS.iter().copied().chain([("More", others.as_slice())]) {
        let lines: String = verbs
            .iter()
            .filter_map(|verb| abouts.iter().find(|(name, _)| name == verb))
            .map(|(name, about)| format!("  {name:widest$}  {about}\n"))
            .collect();
        if !lines.is_empty() {
            text.push_str(&format!("{title}:\n{lines}\n"));
        }
    }
    // The man page keeps `after_help`. Here the examples come before the long list of commands.
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}\n\n{text}Options:\n{{options}}\n\n{}\n\n{}\n",
        // Indented further, so that a script does not take them for commands.
        help::EXAMPLES.replace("\n  ", "\n    "),
        exit::HELP,
        help::MANUAL
    );
    command.help_template(template)
}

/// Whether an empty value resets this setting in an `update`. Everywhere else an empty value is an error.
#[must_use]
pub fn is_resettable(argument: &clap::Arg) -> bool {
    argument.get_value_parser().type_id() == std::any::TypeId::of::<ResettableText>()
}

/// The line in which a shell wants a name completed, if that is why the program was started.
pub(crate) fn line_to_complete() -> Option<String> {
    let mut words = std::env::args_os().skip(1);
    words.next().filter(|word| word == "__names")?;
    words.next()?.into_string().ok()
}

/// Parses the command line; ends the process with code 2 when it cannot be.
#[must_use]
pub fn parse() -> Cli {
    let words: Vec<OsString> = std::env::args_os().collect();
    if words.iter().skip(1).eq(["help", "connection"]) {
        // A reader that has gone is no failure.
        let _ = help::connection(&command()).print_long_help();
        std::process::exit(exit::DONE.into());
    }
    let mut parser = without_empty_variables(command());
    let matches = match parser.try_get_matches_from_mut(&words) {
        Err(error) if error.use_stderr() => explained(&words).exit(),
        // The help lists every variable, also an empty one.
        Err(_) => command().get_matches_from(&words),
        Ok(matches) => matches,
    };
    if let Err(error) = refuse_unusable_values(&mut parser, &matches) {
        if wants_json(&matches) {
            let text = error.to_string();
            let why = text.lines().next().unwrap_or_default();
            let why = why.strip_prefix("error: ").unwrap_or(why);
            let document = json!({"error": {"exit_code": exit::UNUSABLE, "message": why}});
            // The exit code says it, too.
            let _ = output::value(&document);
        }
        error.exit();
    }
    setting_flags::remember(&parser, &matches);
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

/// An environment variable that is empty counts as not set.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |name: &OsStr| {
        std::env::var_os(name).is_some_and(|value| value.to_str().is_some_and(|v| v.trim().is_empty()))
    };
    command
        .mut_args(|argument| match argument.get_env() {
            Some(name) if is_empty(name) => argument.env(Resettable::Reset),
            _ => argument,
        })
        .mut_subcommands(without_empty_variables)
}

/// Whether `--json` was given.
fn wants_json(matches: &ArgMatches) -> bool {
    matches!(matches.try_get_one("json"), Ok(Some(true)))
        || matches
            .subcommand()
            .is_some_and(|(_, matches)| wants_json(matches))
}

/// Refuses empty values: `--story "$UNSET"` must not mean every story. Also refuses content in place of a path.
fn refuse_unusable_values(command: &mut clap::Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    // Check the subcommand first. It inherits the global options, and the error should show its usage.
    if let Some((name, matches)) = matches.subcommand()
        && let Some(verb) = command.find_subcommand_mut(name)
    {
        refuse_unusable_values(verb, matches)?;
    }
    let content = command
        .get_arguments()
        .find_map(|argument| content_as_path::fault(argument, matches));
    if let Some(why) = content {
        return Err(command.error(ErrorKind::InvalidValue, why));
    }
    let is_blank = |value: &OsStr| value.to_str().is_some_and(|v| v.trim().is_empty());
    let mut empty = None;
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        if command.get_name() == "update" && is_resettable(argument) {
            continue;
        }
        let Ok(Some(mut given)) = matches.try_get_raw_occurrences(id) else {
            continue;
        };
        // A list may have an empty entry among others, such as `a,b,`.
        if given.any(|values| {
            let mut values = values.peekable();
            values.peek().is_some() && values.all(is_blank)
        }) {
            empty = Some(argument.to_string());
            break;
        }
    }
    if let Some(argument) = empty {
        let why = format!(
            "{argument} is empty, so nothing was done. If it comes from a variable, check that it is set"
        );
        return Err(command.error(ErrorKind::InvalidValue, why));
    }
    Ok(())
}

/// Explains a command line that cannot be parsed, with the usage that `--help` shows: clap's own usage lists arguments that variables
/// have set as if they were required.
fn explained(words: &[OsString]) -> clap::Error {
    fn plain(command: clap::Command, words: &[OsString]) -> clap::Command {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.strip_prefix("Usage: ").unwrap_or(&usage).to_owned();
        // Only a command that was typed can be the one whose usage is shown.
        let typed = |verb: &clap::Command| words.iter().any(|word| word == verb.get_name());
        command
            .mut_subcommands(|verb| if typed(&verb) { plain(verb, words) } else { verb })
            .override_usage(usage)
    }
    let mut built = without_empty_variables(command());
    built.build();
    let mut error = match plain(built.clone(), words).try_get_matches_from(words) {
        Err(error) => error,
        Ok(_) => return clap::Error::new(ErrorKind::InvalidValue),
    };
    content_as_path::hide_in_error(&mut error);
    let Some(tip) = tips::after(&error, &built, words) else {
        return error;
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}
