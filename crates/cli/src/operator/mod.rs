//! The operator commands, such as `storybus consumers list`: a client of the operator API.
//!
//! - `flags`: shared flags. `names`: resolves names to ids. `filters`: warnings about filters that match nothing.
//! - `api`: runs the client's requests. `resources`: what workspaces and clients share.
//! - One module per noun. Its commands are an enum, whose doc comments are the help.
//!
//! To add a noun: its module with the enum and `run`, a variant in [`Verb`], its place in [`crate::args::GROUPS`], and its
//! section in `docs/command-line.md`; tests hold these equal.

mod activity;
mod any_job;
mod api;
mod audit;
pub(crate) mod complete;
mod console;
mod consumers;
mod dead_letters;
mod definitions;
mod demo;
mod explain;
mod filters;
mod findings;
mod flags;
mod job_suggestions;
mod jobs;
mod lost_kills;
mod message_list;
mod messages;
mod names;
mod notices;
mod operators;
mod producers;
mod profiles;
mod push;
mod pushes;
mod queue;
mod queue_access;
mod redeliver;
mod registry;
mod resources;
mod restores;
mod secrets;
mod selection;
mod setup;
mod setup_file;
mod status;
mod stories;
mod story_actions;
mod story_status;
mod verify;
mod workspaces;

use clap::{Command, Subcommand};

use crate::exit::{self, Failure};
use crate::output::{self, refusals};
use flags::Noun;

/// The operator's nouns and verbs.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show consumers that need attention, and the state of all queues
    #[command(after_help = status::HELP)]
    Status(status::StatusArgs),
    /// Print a link that signs you in to the web console, or sign everyone out
    #[command(after_help = console::HELP)]
    Console(console::ConsoleArgs),
    /// Play a small newsroom against a running bus
    #[command(after_help = demo::HELP)]
    Demo(demo::DemoArgs),
    /// Test that a running bus loses, doubles and reorders nothing
    #[command(after_help = verify::HELP)]
    Verify(verify::VerifyArgs),
    /// Show or purge a consumer's queue
    #[command(after_help = queue::HELP)]
    Queue(queue::QueueArgs),
    /// List or show the messages that a consumer could not process
    DeadLetters(Noun<dead_letters::DeadLettersVerb>),
    /// Show the attempts at a push endpoint, test it, or free a story
    Push(Noun<pushes::PushVerb>),
    /// Move dead letters back to the consumer's queue
    #[command(after_help = redeliver::REDRIVE_HELP)]
    Redrive(redeliver::RedriveArgs),
    /// Deliver published messages to a consumer again
    #[command(after_help = redeliver::REPLAY_HELP)]
    Replay(redeliver::ReplayArgs),
    /// List redrives, replays and erasures, wait for one or cancel it
    Jobs(Noun<jobs::JobsVerb>),
    /// Show what is left to do after a restore of the bus, or close the restore
    Restores(Noun<restores::RestoresVerb>),
    /// List recently accepted and refused messages
    #[command(after_help = activity::HELP)]
    Activity(activity::ActivityArgs),
    /// Trace a message, free its story, or print archived messages
    Message(Noun<messages::MessageVerb>),
    /// List, show, repair or erase stories
    Stories(Noun<stories::StoriesVerb>),
    /// Explain why a message was refused, and what to do
    #[command(after_help = explain::HELP)]
    Explain(explain::ExplainArgs),
    /// List changes, sign-ins and downloads, and who made them
    #[command(after_help = audit::HELP)]
    Audit(audit::AuditArgs),
    /// Manage workspaces
    Workspaces(Noun<workspaces::WorkspacesVerb>),
    /// Manage producers, the clients that publish
    Producers(Noun<producers::ProducersVerb>),
    /// Manage consumers, the clients that receive: filters, limits, pauses
    Consumers(Noun<consumers::ConsumersVerb>),
    /// Manage operators, the clients that manage the bus
    Operators(Noun<operators::OperatorsVerb>),
    /// Rotate the secrets of a producer, consumer or operator
    Secrets(Noun<secrets::SecretsVerb>),
    /// Create and update workspaces and clients from a file
    #[command(after_help = definitions::APPLY_HELP)]
    Apply(definitions::ApplyArgs),
    /// Print the workspaces and clients as a file for apply
    #[command(after_help = definitions::EXPORT_HELP)]
    Export(definitions::ExportArgs),
    /// List connection profiles
    Profiles(profiles::ProfilesArgs),
    /// Print shell completions
    #[command(after_help = setup::COMPLETIONS_HELP)]
    Completions(setup::CompletionsArgs),
    /// Print or write man pages
    #[command(after_help = setup::MAN_HELP)]
    Man(setup::ManArgs),
}

impl Verb {
    /// Whether documents are wanted.
    fn json(&self) -> bool {
        match self {
            Self::Status(args) => args.common.json,
            Self::Console(args) => args.common.json,
            Self::Demo(args) => args.common.json,
            // Its report is the only document, also after a failure.
            Self::Verify(_) => false,
            Self::Queue(args) => args.common.json,
            Self::DeadLetters(noun) => noun.common.json,
            Self::Push(noun) => noun.common.json,
            Self::Redrive(args) => args.common.json,
            Self::Replay(args) => args.common.json,
            Self::Jobs(noun) => noun.common.json,
            Self::Restores(noun) => noun.common.json,
            Self::Activity(args) => args.common.json,
            Self::Message(noun) => noun.common.json,
            Self::Stories(noun) => noun.common.json,
            Self::Audit(args) => args.common.json,
            Self::Workspaces(noun) => noun.common.json,
            Self::Producers(noun) => noun.common.json,
            Self::Consumers(noun) => noun.common.json,
            Self::Operators(noun) => noun.common.json,
            Self::Secrets(noun) => noun.common.json,
            Self::Apply(args) => args.common.json,
            Self::Export(args) => args.common.json,
            Self::Explain(_) | Self::Profiles(_) | Self::Completions(_) | Self::Man(_) => false,
        }
    }
}

/// Runs a verb; the code that the process ends with. With `--json` a failure is a document, too. `command` is the whole
/// command line, for completions and man pages.
pub fn run(verb: &Verb, command: impl FnOnce() -> Command) -> Result<u8, Failure> {
    let ran = ran(verb, command);
    if let Err(failure) = &ran
        && verb.json()
    {
        output::document(&refusals::document(failure))?;
    }
    ran
}

fn ran(verb: &Verb, command: impl FnOnce() -> Command) -> Result<u8, Failure> {
    match verb {
        Verb::Status(args) => status::run(args)?,
        Verb::Console(args) => console::run(args)?,
        Verb::Demo(args) => demo::run(args)?,
        Verb::Verify(args) => verify::run(args)?,
        Verb::Queue(args) => queue::run(args)?,
        Verb::DeadLetters(noun) => dead_letters::run(noun)?,
        Verb::Push(noun) => return pushes::run(noun),
        Verb::Redrive(args) => return redeliver::redrive(args),
        Verb::Replay(args) => return redeliver::replay(args),
        Verb::Jobs(noun) => return jobs::run(noun),
        Verb::Restores(noun) => restores::run(noun)?,
        Verb::Activity(args) => activity::run(args)?,
        Verb::Message(noun) => messages::run(noun)?,
        Verb::Stories(noun) => stories::run(noun)?,
        Verb::Audit(args) => audit::run(args)?,
        Verb::Workspaces(noun) => workspaces::run(noun)?,
        Verb::Producers(noun) => producers::run(noun)?,
        Verb::Consumers(noun) => consumers::run(noun)?,
        Verb::Operators(noun) => operators::run(noun)?,
        Verb::Secrets(noun) => secrets::run(noun)?,
        Verb::Apply(args) => definitions::apply(args)?,
        Verb::Export(args) => definitions::export(args)?,
        Verb::Explain(args) => explain::run(args)?,
        Verb::Profiles(args) => profiles::run(args)?,
        Verb::Completions(args) => setup::completions(args, command())?,
        Verb::Man(args) => setup::man(args, command())?,
    }
    Ok(exit::DONE)
}
