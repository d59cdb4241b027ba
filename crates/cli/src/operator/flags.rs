//! Flags that the operator commands share.

use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Args, Subcommand};
use storybus_client::{Consumer, Operator, Producer};

use crate::exit::{self, Failure};
use crate::output::quoted;
use crate::output::times::patience;
use crate::settings::{BusArgs, Given, Sourced, Sources, Who, given_by, trimmed};

/// A noun with its commands, and the flags that all of them take.
#[derive(Debug, Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Noun<V: Subcommand> {
    #[command(subcommand)]
    pub(super) verb: V,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Flags of every operator command.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Common {
    /// Print the result as JSON, also after a refusal or a failure
    #[arg(long, global = true)]
    pub(super) json: bool,
    /// Workspace ID or name [default: that of the profile or credentials file, else the only one]
    #[arg(
        long,
        short = 'w',
        global = true,
        value_name = "WORKSPACE",
        value_parser = Sourced(trimmed),
        env = "STORYBUS_WORKSPACE",
        help_heading = "Bus"
    )]
    pub(super) workspace: Option<Given<String>>,
    /// How long to retry when the bus is unreachable or full, in seconds or as 90s, 10m or 1h30m [default: 30]
    #[arg(
        long,
        global = true,
        value_name = "SPAN",
        value_parser = patience,
        hide_short_help = true,
        help_heading = "Bus"
    )]
    pub(super) patience: Option<Duration>,
    /// Log in with your AWS credentials instead of a secret, as the operator of --client-id (a bus on AWS only)
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        help_heading = "Bus",
        conflicts_with = "client_secret_file"
    )]
    pub(super) aws_identity: bool,
    #[command(flatten)]
    pub(super) bus: BusArgs,
}

/// The bus and the workspace that the flags, the profile and the variables name.
pub(super) struct Target {
    /// The base URL of the bus.
    pub(super) url: String,
    pub(super) operator: Operator,
    /// The same client as a consumer, if it is one.
    pub(super) consumer: Option<Consumer>,
    /// The same client as a producer, if it is one.
    pub(super) producer: Option<Producer>,
    /// The workspace that was named, by id or by name.
    pub(super) workspace: Option<String>,
    /// Whether it was named for this call, and not for all calls in a file.
    pub(super) narrowed: bool,
    /// The flags that a command needs to go on from here.
    pub(super) carried: String,
}

impl Common {
    pub(super) fn target(&self) -> Result<Target, Failure> {
        let unusable = |error| Failure::new(exit::UNUSABLE, error);
        let mut bus = self.bus.clone();
        // An AWS identity reads no credentials file, so the file must not hide other sources.
        bus.credentials_file.take_if(|_| self.aws_identity);
        let sources = Sources::new(&bus, &self.workspace).map_err(unusable)?;
        let authorities = sources.authorities().map_err(unusable)?;
        let mut consumer = None;
        let mut producer = None;
        let (url, operator, workspace) = match sources.aws_login(self.aws_identity).map_err(unusable)? {
            Some(login) => {
                let signer = crate::aws::signer()?;
                let operator = Operator::with_signer(&login.url, &login.client_id, signer, &authorities);
                (login.url, operator, login.workspace)
            }
            None => {
                let (config, workspace) = bus.config_and_workspace(&sources, Who::Operator)?;
                if config.client_id.starts_with('c') {
                    consumer = Consumer::with_authorities(config.clone(), &authorities).ok();
                }
                if config.client_id.starts_with('p') {
                    producer = Producer::with_authorities(config.clone(), &authorities).ok();
                }
                (
                    config.url.clone(),
                    Operator::with_authorities(config, &authorities),
                    workspace,
                )
            }
        };
        let named = sources.named_workspace();
        Ok(Target {
            url,
            consumer,
            producer,
            operator: operator.map_err(|error| Failure::new(exit::UNUSABLE, error))?,
            narrowed: named.is_some(),
            carried: self.carried(named.as_deref()),
            workspace,
        })
    }

    /// Whether the command line itself names a workspace.
    pub(super) fn has_workspace_flag(&self) -> bool {
        self.workspace.as_ref().is_some_and(Given::is_flag)
    }

    /// The flags that say which bus, as whom and which workspace, for a command that is to go on from this one. Values from
    /// variables are left out: the next command has them too. The workspace is what the caller says.
    pub(super) fn carried(&self, workspace: Option<&str>) -> String {
        let identity = if self.aws_identity { " --aws-identity" } else { "" };
        let workspace = workspace
            .map(str::to_owned)
            .or_else(|| given_by(ValueSource::CommandLine, &self.workspace))
            .map(|name| format!(" -w {}", quoted(&name)));
        format!(
            "{identity}{}{}",
            self.bus.carried(),
            workspace.unwrap_or_default()
        )
    }
}

/// How much of a list to fetch.
#[derive(Debug, Clone, Args)]
pub struct Paging {
    /// Maximum number of entries [default: 100]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// List all entries
    #[arg(long, conflicts_with = "limit")]
    all: bool,
}

impl Paging {
    /// Everything.
    pub(super) const ALL: Self = Self {
        limit: None,
        all: true,
    };

    /// The most entries; `None` without a limit.
    pub(super) fn most(&self) -> Option<usize> {
        (!self.all).then(|| usize::try_from(self.limit.unwrap_or(100)).unwrap_or(usize::MAX))
    }

    /// The same, with another default limit.
    pub(super) fn or(&self, limit: u64) -> Self {
        Self {
            limit: self.limit.or(Some(limit)),
            all: self.all,
        }
    }
}

/// Two flags that say the opposite of each other: what they say together.
pub(super) fn either(on: bool, off: bool) -> Option<bool> {
    (on || off).then_some(on)
}

/// A list as flags gave it; an empty value empties it.
pub(super) fn list(values: &[impl std::ops::Deref<Target = str>]) -> Vec<&str> {
    values
        .iter()
        .map(|v| v.trim())
        .filter(|v| !v.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_value_empties_a_list() {
        let given = |v: &[&str]| v.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
        assert!(list(&given(&[""])).is_empty());
        assert_eq!(list(&given(&["a", " b"])), ["a", "b"]);
    }
}
