//! The sources of the connection options, in the order in which they count.

use std::ffi::OsStr;
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use storybus_client::http::Authorities;

use super::BusArgs;
use crate::profiles::{Profile, Profiles};

/// An option's value, and where clap found it.
#[derive(Debug, Clone)]
pub(crate) struct Given<T> {
    pub(crate) value: T,
    pub(crate) source: ValueSource,
}

impl<T> Given<T> {
    pub(crate) fn is_flag(&self) -> bool {
        self.source == ValueSource::CommandLine
    }
}

/// Makes a parser return a [`Given`].
#[derive(Clone)]
pub(crate) struct Sourced<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for Sourced<P> {
    type Value = Given<P::Value>;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Self::Value, clap::Error> {
        self.parse_ref_(command, arg, value, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Self::Value, clap::Error> {
        let value = self.0.parse_ref(command, arg, value)?;
        Ok(Given { value, source })
    }
}

/// The value, if it is from this source.
pub(crate) fn given_by<T: Clone>(source: ValueSource, given: &Option<Given<T>>) -> Option<T> {
    let given = given.as_ref().filter(|given| given.source == source)?;
    Some(given.value.clone())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Flag,
    Profile,
    Variable,
}

/// What each source gives, in the form of a profile. The first that has an option wins. A
/// credentials file fills in what is still open.
pub(crate) struct Sources {
    list: [(Origin, Profile); 3],
    /// The name of the profile.
    pub(super) profile: Option<String>,
}

impl Sources {
    pub(crate) fn new(args: &BusArgs, workspace: &Option<Given<String>>) -> Result<Self> {
        let of = |source| Profile {
            url: given_by(source, &args.url),
            client_id: given_by(source, &args.client_id),
            client_secret_file: None,
            aws_identity: false,
            workspace: given_by(source, workspace).filter(|name| !name.is_empty()),
            credentials_file: given_by(source, &args.credentials_file),
            ca_file: given_by(source, &args.ca_file),
        };
        let (mut flags, mut variables) = (of(ValueSource::CommandLine), of(ValueSource::EnvVariable));
        flags.client_secret_file.clone_from(&args.client_secret_file);
        let name = args.profile.as_ref().map(|name| name.value.clone());
        let mut profile = Profile::default();
        // A profile or a credentials file names one bus. Later sources may be about another.
        if let Some(name) = &name {
            let file = args.config.as_ref().map(|file| file.value.as_path());
            profile = Profiles::read(file)?.named(name)?;
            variables = without_login(variables);
            variables.workspace = None;
        }
        if flags.credentials_file.is_some() {
            (profile, variables) = (without_login(profile), without_login(variables));
        }
        // A secret stays with its client.
        if flags.client_id.is_some() && flags.client_id != profile.client_id {
            profile.client_secret_file = None;
        }
        profile.aws_identity &= flags.client_secret_file.is_none();
        Ok(Self {
            list: [
                (Origin::Flag, flags),
                (Origin::Profile, profile),
                (Origin::Variable, variables),
            ],
            profile: name,
        })
    }

    /// An option, and the source that gives it.
    pub(super) fn find<T: Clone>(&self, option: impl Fn(&Profile) -> &Option<T>) -> Option<(Origin, T)> {
        (self.list.iter()).find_map(|(origin, source)| Some((*origin, option(source).clone()?)))
    }

    pub(super) fn get<T: Clone>(&self, option: impl Fn(&Profile) -> &Option<T>) -> Option<T> {
        self.find(option).map(|(_, value)| value)
    }

    pub(super) fn wants_aws_identity(&self) -> bool {
        self.list.iter().any(|(_, source)| source.aws_identity)
    }

    /// The workspace of a flag or a variable: a profile's is for all calls, not for this one.
    pub(crate) fn named_workspace(&self) -> Option<String> {
        let (origin, workspace) = self.find(|source| &source.workspace)?;
        (origin != Origin::Profile).then_some(workspace)
    }

    pub(crate) fn ca_file(&self) -> Option<PathBuf> {
        self.get(|source| &source.ca_file)
    }

    /// What is trusted for the bus.
    pub(crate) fn authorities(&self) -> Result<Authorities> {
        let Some((origin, file)): Option<(_, PathBuf)> = self.find(|source| &source.ca_file) else {
            return Ok(Authorities::default());
        };
        let option = match origin {
            Origin::Flag => "--ca-file",
            Origin::Profile => "the profile's ca_file",
            Origin::Variable => "STORYBUS_CA_FILE",
        };
        Authorities::from_file(file).map_err(|why| anyhow!("{option}: {why}"))
    }
}

/// Without the bus, the client and its secret.
fn without_login(source: Profile) -> Profile {
    Profile {
        workspace: source.workspace,
        ca_file: source.ca_file,
        ..Profile::default()
    }
}
