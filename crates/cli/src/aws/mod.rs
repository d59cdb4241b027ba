//! The commands for a stack on AWS. They use the caller's AWS credentials, since they work when no
//! operator can log in.
//!
//! The arguments are part of every build. The commands themselves need the feature `aws`: without
//! it, they say how to install a build that has them.

#[cfg(feature = "aws")]
mod commands;

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};

#[cfg(feature = "aws")]
pub(crate) use commands::identity::signer;
#[cfg(feature = "aws")]
pub use commands::{deploy_check, deploy_preflight, orphans, restore_stack, rotate_signing_key};

#[cfg(not(feature = "aws"))]
use crate::exit::Failure;

const MISSING: &str = "This build of storybus was made without the commands for AWS.
Install one that has them, from a checkout: cargo install --locked --path crates/cli";

/// The help of a command, behind a hint where this build does not have it.
fn help(text: &str) -> String {
    if cfg!(feature = "aws") {
        text.to_owned()
    } else {
        format!("{MISSING}\n\n{text}")
    }
}

/// Which stack.
#[derive(Debug, Args)]
pub struct StackArgs {
    /// The stack's name
    #[arg(value_name = "STACK")]
    pub stack: String,
    /// The region [default: as every AWS tool finds it: AWS_REGION, or the profile's]
    #[arg(long, value_name = "REGION")]
    pub region: Option<String>,
}

/// `storybus deploy-check`.
#[derive(Debug, Args)]
#[command(after_help = help(CHECK_HELP))]
pub struct DeployCheckArgs {
    /// Which stack.
    #[command(flatten)]
    pub stack: StackArgs,
    /// Where an operator's credentials are, or go to when there is no operator yet (mode 600)
    #[arg(long, value_name = "FILE", default_value = "operator.json")]
    pub credentials_file: PathBuf,
    /// Make one more operator and write its credentials to the file: for when the last operator's secret is lost
    #[arg(long)]
    pub new_operator: bool,
    /// The base URL, when it is not the one that the stack says
    #[arg(long, value_name = "URL")]
    pub url: Option<String>,
}

const CHECK_HELP: &str = "Reads the stack's outputs with your AWS credentials, and creates the first operator directly in the bus's
table. Then it sends a message through the bus over HTTPS, as a client would: it publishes it twice (the second time is a duplicate),
receives and acknowledges it, and finds it in the archive. The workspace for this test is removed at the end.

Examples:
  storybus deploy-check storybus --credentials-file operator.json
  storybus deploy-check storybus-preview --region eu-central-1 --new-operator

Exit codes: 0 the bus works; 1 a step failed, see the message; 2 nothing was started: no such stack, no AWS credentials, unusable file.";

/// `storybus rotate-signing-key`.
#[derive(Debug, Args)]
#[command(after_help = help(ROTATE_HELP))]
pub struct RotateSigningKeyArgs {
    /// Which stack.
    #[command(flatten)]
    pub stack: StackArgs,
    /// Remove the old keys once every function signs with the new one: every token that they have signed is void, and clients log in again
    #[arg(long)]
    pub drop_old: bool,
}

const ROTATE_HELP: &str = "Creates a key that signs tokens from now on: every function uses it within a minute. The old key stays valid for
the tokens that it has signed, which expire within an hour. The first rotation at least two hours later removes it.

With --drop-old, the command waits until the new key is 90 seconds old, since a function may sign with an old one until then, and
removes the old keys. Functions forget an old key within five minutes. If the newest key is less than 15 minutes old, it is kept and
no other is created, so an interrupted command can be run again. SIGINT and SIGTERM end the wait without removing a key.

Examples:
  storybus rotate-signing-key storybus
  storybus rotate-signing-key storybus --drop-old

Exit codes: 0 done; 1 a step failed, see the message; 2 nothing was started: no such stack, no AWS credentials; 4 a signal ended the
wait, and no key was removed.";

/// `storybus deploy-preflight`.
#[derive(Debug, Args)]
#[command(after_help = help(PREFLIGHT_HELP))]
#[non_exhaustive]
pub struct DeployPreflightArgs {
    /// Which stack.
    #[command(flatten)]
    pub stack: StackArgs,
    /// The parameters that you will give to sam deploy
    #[arg(value_name = "NAME=VALUE", value_parser = parameter)]
    pub parameters: Vec<(String, String)>,
}

fn parameter(text: &str) -> Result<(String, String), &'static str> {
    if text.trim().is_empty() {
        return Err("it is empty: give NAME=VALUE, or leave it out");
    }
    let (name, value) = text
        .split_once('=')
        .ok_or("give NAME=VALUE, such as PullConcurrency=50")?;
    Ok((name.to_owned(), value.trim_matches('"').to_owned()))
}

const PREFLIGHT_HELP: &str =
    "Reads the account's quotas with your AWS credentials, and says what would fail. It changes nothing.
It checks the stack's name, the parameters, Lambda's quotas, tables that an earlier stack left, an
unfinished restore, CodeDeploy for a gradual Release, and the policy of a KmsKeyArn.

Examples:
  storybus deploy-preflight storybus AlarmEmail=desk@example.org
  storybus deploy-preflight storybus AlarmEmail=none PullConcurrency=50 Release=Canary10Percent10Minutes

Exit codes: 0 no obstacle was found; 1 the deployment would fail; 2 no AWS credentials or region.";

/// `storybus restore-stack`.
#[derive(Debug, Args)]
#[command(override_usage = RESTORE_USAGE, after_help = help(RESTORE_HELP), group(ArgGroup::new("what").required(true)))]
#[non_exhaustive]
pub struct RestoreStackArgs {
    /// Which stack.
    #[command(flatten)]
    pub stack: StackArgs,
    /// Restore to this time, such as 2026-09-11T10:30:00Z; without an offset it is UTC
    #[arg(long, value_name = "TIME", group = "what")]
    pub to: Option<String>,
    /// Restore one table from this DynamoDB backup
    #[arg(long, value_name = "ARN", group = "what")]
    pub backup: Option<String>,
    /// Give up an interrupted restore, and start the traffic again
    #[arg(long, group = "what")]
    pub abort: bool,
    /// Do not hold the bus afterwards: it serves the backup's clients at once
    #[arg(long, conflicts_with = "prepare")]
    pub resume: bool,
    /// Which table
    #[arg(long, value_enum, default_value = "bus", conflicts_with = "abort")]
    pub table: RestoredTables,
    /// Only make and check the copy, while the bus runs
    #[arg(long, conflicts_with = "abort")]
    pub prepare: bool,
    /// Skip the confirmation; required without a terminal
    #[arg(long, short = 'y')]
    pub yes: bool,
}

/// The tables of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum RestoredTables {
    /// Clients, message ids, stories, jobs and dead letters
    Bus,
    /// The published messages
    Archive,
    /// Both tables
    Both,
}

const RESTORE_USAGE: &str = "storybus restore-stack [OPTIONS] <--to <TIME>|--backup <ARN>|--abort> <STACK>";

const RESTORE_HELP: &str =
    "Stops the traffic, restores into a copy and checks it. It backs up the copy and the present table
before it replaces the table. Then it mends the signing keys, starts the traffic, and lists
orphaned queues. After an interruption, run the same command again.

The restored bus is held: it serves only operators, until you have repeated the changes since the
backup and run `storybus restores resume`. A restore of the archive alone holds nothing.

Examples:
  storybus restore-stack storybus --to 2026-09-11T10:30:00Z --prepare
  storybus restore-stack storybus --to 2026-09-11T10:30:00Z

Exit codes: 0 done; 2 the tables are unchanged. With 1, a step failed, and with 4, a signal ended
the command: the traffic may then be stopped.";

/// `storybus orphans`.
#[derive(Debug, Args)]
#[command(after_help = help(ORPHANS_HELP))]
#[non_exhaustive]
pub struct OrphansArgs {
    /// Which stack.
    #[command(flatten)]
    pub stack: StackArgs,
    /// Remove them, with the messages in the queues
    #[arg(long)]
    pub remove: bool,
    /// Skip the confirmation; required without a terminal
    #[arg(long, short = 'y', requires = "remove")]
    pub yes: bool,
}

const ORPHANS_HELP: &str =
    "A restore forgets the workspaces and consumers that were created after its time. Their topics and
queues stay, and a role that may read such a queue still gets messages.

Examples:
  storybus orphans storybus
  storybus orphans storybus --remove";

/// The commands of a build that lacks them.
#[cfg(not(feature = "aws"))]
macro_rules! missing {
    ($($command:ident($args:ty)),*) => {$(
        /// Says how to get the command.
        ///
        /// # Errors
        ///
        /// Always: this build does not have it.
        pub fn $command(_: &$args) -> Result<u8, Failure> {
            Err(Failure::unusable(MISSING))
        }
    )*};
}

#[cfg(not(feature = "aws"))]
missing!(
    deploy_check(DeployCheckArgs),
    deploy_preflight(DeployPreflightArgs),
    orphans(OrphansArgs),
    restore_stack(RestoreStackArgs),
    rotate_signing_key(RotateSigningKeyArgs)
);

/// Says how to get a build that can log in with an AWS identity.
#[cfg(not(feature = "aws"))]
pub(crate) fn signer() -> Result<std::sync::Arc<dyn storybus_client::Signer>, Failure> {
    Err(Failure::unusable(format!(
        "cannot log in with an AWS identity. {MISSING}"
    )))
}
