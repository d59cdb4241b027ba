//! `storybus partners`, and the file that names REST, AS2 and AS4 partners.

mod add;
mod arrivals;
mod check;
mod conflicts;
mod file;

use clap::{Args, Subcommand};

pub(super) use self::file::{DEFAULT_FILE, Partners, REAL_PARTNER_GUIDE, read, watch};
use crate::exit::Failure;
use crate::runtime::block_on;

/// `storybus partners`.
#[derive(Debug, Args)]
#[command(
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Example:\n  storybus partners check partners.toml"
)]
pub struct PartnersNoun {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Add an AS2 or AS4 partner to the file, and create your key and certificate
    Add(add::AddArgs),
    /// Validate the file with its keys and certificates, and send a test message if asked
    Check(check::CheckArgs),
    /// List the messages that a receiver has accepted, newest first
    Arrivals(arrivals::ArrivalsArgs),
}

/// Runs it.
pub fn run(noun: &PartnersNoun) -> Result<u8, Failure> {
    match &noun.verb {
        Verb::Add(args) => add::run(args),
        Verb::Arrivals(args) => block_on(arrivals::run(args)),
        Verb::Check(args) => block_on(check::run(args)),
    }
}
