//! The binary `storybus`: the bus in one process, a client's first verbs, and the operator's.
//!
//! - [`serve`]: the bus on one machine, which is [`storybus_server`].
//! - [`publish`], [`pull`], [`listen`], [`example`], [`validate`], [`env`](mod@env), [`token`]: a client's first verbs.
//! - [`sender`]: the idempotent sender: `send`, `outbox`, `relay`.
//! - [`data`]: the data directory: `backup`, `restore`, `check`, `repair`.
//! - [`operator`]: the operator's verbs.
//! - [`aws`]: the commands for a stack on AWS, such as `deploy-check`.
//! - [`args`], [`exit`], [`logging`], `settings`, `output`: what a command line tool needs.

mod after_restore;
pub mod args;
pub mod aws;
mod content_as_path;
pub mod data;
pub mod env;
pub mod example;
pub mod exit;
mod help;
mod line_ends;
pub mod listen;
pub mod logging;
pub mod operator;
mod output;
pub mod ping;
mod profiles;
pub mod publish;
pub mod pull;
mod runtime;
mod scratch_workspace;
pub mod sender;
pub mod serve;
mod setting_flags;
mod settings;
mod tips;
pub mod token;
pub mod validate;

pub use storybus_host::{private_file, text_file};
pub use storybus_server::ports;

use crate::args::Command;
use crate::exit::Failure;

/// Runs the command line; the code that the process ends with.
pub fn run() -> Result<u8, Failure> {
    if let Some(line) = args::line_to_complete() {
        return operator::complete::names(&line, args::command());
    }
    match args::parse().command {
        Command::Serve(args) => serve::run(&args),
        Command::Ping(args) => ping::ping(&args),
        Command::Publish(args) => publish::publish(&args),
        Command::Pull(args) => pull::pull(args),
        Command::Listen(args) => listen::listen(&args),
        Command::Example(args) => example::example(&args),
        Command::Validate(args) => validate::validate(&args),
        Command::Env(args) => env::env(&args),
        Command::Token(args) => token::token(&args),
        Command::Send(args) => sender::send(&args),
        Command::Outbox(noun) => sender::outbox(&noun),
        Command::Relay(args) => sender::relay(&args),
        Command::Partners(noun) => sender::partners(&noun),
        Command::Receive(args) => sender::receive(&args),
        Command::Backup(args) => data::backup(&args),
        Command::Repair(args) => data::repair(&args),
        Command::Restore(args) => data::restore(&args),
        Command::Check(args) => data::check(&args),
        Command::DeployCheck(args) => aws::deploy_check(&args),
        Command::DeployPreflight(args) => aws::deploy_preflight(&args),
        Command::RestoreStack(args) => aws::restore_stack(&args),
        Command::Orphans(args) => aws::orphans(&args),
        Command::RotateSigningKey(args) => aws::rotate_signing_key(&args),
        Command::Operator(verb) => operator::run(&verb, args::command),
    }
}
