//! Which bus a command uses, and with which credentials: the same flags and variables in every command.

mod choice;
mod sources;

use std::convert::Infallible;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use clap::parser::ValueSource;
use storybus_client::http::Authorities;
use storybus_client::{BusConfig, Secret, SecretSource};
use storybus_host::credentials::{self, Client};

pub(crate) use self::choice::Variables;
use self::sources::Origin;
pub(crate) use self::sources::{Given, Sourced, Sources, given_by};
use crate::exit::{self, Failure};
use crate::line_ends::file_name;
use crate::output::quoted;
use crate::output::secret::shown_client_id;
use crate::{private_file, text_file};

/// Where `storybus serve` writes the credentials by default, relative to the directory that it was started in.
pub(crate) const USUAL_FILE: &str = "storybus-data/credentials.json";

/// Where `storybus serve` listens by default.
pub(crate) const USUAL_ADDRESS: &str = "127.0.0.1:8787";

/// How long connecting may take. Nobody wants a command to end because one attempt was slow.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The variable with the client secret.
const SECRET: &str = "STORYBUS_CLIENT_SECRET";

/// The warning about a readable secret file is printed once.
static WARNED: std::sync::Once = std::sync::Once::new();

/// Which bus, and which credentials.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Bus")]
pub(crate) struct BusArgs {
    /// Base URL of the bus, such as http://127.0.0.1:8787/v1/
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "URL",
        value_parser = Sourced(trimmed),
        env = "STORYBUS_URL"
    )]
    pub url: Option<Given<String>>,
    /// Client ID
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "ID",
        value_parser = Sourced(trimmed),
        env = "STORYBUS_CLIENT_ID"
    )]
    pub client_id: Option<Given<String>>,
    /// File that contains only the client secret. Or set STORYBUS_CLIENT_SECRET to the secret itself: as the value of a flag
    /// other users of the machine could see it
    #[arg(long, global = true, hide_short_help = true, value_name = "FILE")]
    pub client_secret_file: Option<PathBuf>,
    /// Credentials file written by `storybus serve`. Other flags override it; as a flag it overrides STORYBUS_URL, STORYBUS_CLIENT_ID
    /// and STORYBUS_CLIENT_SECRET [default: storybus-data/credentials.json, if it exists and neither URL nor client ID is given]
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "FILE",
        value_parser = Sourced(file_name()),
        env = "STORYBUS_CREDENTIALS"
    )]
    pub credentials_file: Option<Given<PathBuf>>,
    /// PEM file with an authority to trust for the bus, in addition to the system's; or the bus's self-signed certificate
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "FILE",
        value_parser = Sourced(file_name()),
        env = "STORYBUS_CA_FILE"
    )]
    pub ca_file: Option<Given<PathBuf>>,
    /// Profile from the profile file. It overrides environment variables, and flags override it
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "NAME",
        value_parser = Sourced(trimmed),
        env = "STORYBUS_PROFILE"
    )]
    pub profile: Option<Given<String>>,
    /// Profile file [default: storybus/config.toml in $XDG_CONFIG_HOME or ~/.config]
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        value_name = "FILE",
        value_parser = Sourced(file_name()),
        env = "STORYBUS_CONFIG"
    )]
    pub config: Option<Given<PathBuf>>,
}

/// What a client needs to know.
pub(crate) struct Settings {
    /// The base URL, with a slash at its end.
    pub(crate) url: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
    /// Whether the secret came from a file, which may change.
    pub(crate) of_file: bool,
    /// The workspace that is named, or that of the profile or the credentials file.
    pub(crate) workspace: Option<String>,
}

/// An operator that logs in with the caller's AWS credentials.
pub(crate) struct AwsLogin {
    pub(crate) url: String,
    pub(crate) client_id: String,
    /// The workspace that is named, or that of the profile.
    pub(crate) workspace: Option<String>,
}

/// Files that hold the client's id and secret. They are read again when the bus rejects them.
#[derive(Debug)]
struct Kept {
    args: BusArgs,
    who: Who,
    /// The bus that they were read for.
    url: String,
}

impl SecretSource for Kept {
    fn read(&self) -> Result<(String, Secret), String> {
        let settings = self
            .args
            .settings(self.who, variable(SECRET))
            .map_err(|error| format!("{error:#}"))?;
        // The secret of another bus is not this one's to see.
        if settings.url != self.url {
            return Err("the file names another bus by now: start this program again for that".to_owned());
        }
        Ok((settings.client_id, Secret::new(settings.client_secret)))
    }
}

/// A value without the white space around it: a variable from a file often ends with a line end.
pub(crate) fn trimmed(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().to_owned())
}

/// The value of a variable, trimmed. An empty one is not set.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?.trim().to_owned();
    (!value.is_empty()).then_some(value)
}

/// Whom a command acts as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Who {
    Producer,
    Consumer,
    Operator,
}

impl Who {
    fn name(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::Consumer => "consumer",
            Self::Operator => "operator",
        }
    }
}

/// The error if no flag, variable or file names a bus.
#[derive(Debug)]
pub(crate) struct NoBusGiven;

impl std::fmt::Display for NoBusGiven {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(
            "which bus? This directory has no storybus-data/credentials.json. Give --url, STORYBUS_URL, \
             --credentials-file or STORYBUS_CREDENTIALS",
        )
    }
}

fn unusable(error: anyhow::Error) -> Failure {
    Failure::new(exit::UNUSABLE, error)
}

impl BusArgs {
    /// The settings for the HTTP client, and what it trusts.
    pub(crate) fn config(&self, who: Who) -> Result<(BusConfig, Authorities), Failure> {
        let sources = self.sources()?;
        let (config, _) = self.config_and_workspace(&sources, who)?;
        Ok((config, sources.authorities().map_err(unusable)?))
    }

    /// The settings for the HTTP client, and the workspace.
    pub(crate) fn config_and_workspace(
        &self,
        sources: &Sources,
        who: Who,
    ) -> Result<(BusConfig, Option<String>), Failure> {
        let settings = sources.settings(who, variable(SECRET)).map_err(unusable)?;
        let (url, secret) = (settings.url, Secret::new(settings.client_secret));
        let mut config = BusConfig::new(url.clone(), settings.client_id, secret);
        config.connect_timeout = CONNECT_TIMEOUT;
        if settings.of_file {
            let args = self.clone();
            config.source = Some(Arc::new(Kept { args, who, url }));
        }
        Ok((config, settings.workspace))
    }

    pub(crate) fn sources(&self) -> Result<Sources, Failure> {
        Sources::new(self, &None).map_err(unusable)
    }

    /// The flags for a command that goes on from this one. It has the same variables anyway.
    pub(crate) fn carried(&self) -> String {
        let shown = |path: Option<PathBuf>| path.map(|path| path.display().to_string());
        let text = |given| given_by::<String>(ValueSource::CommandLine, given);
        let path = |given| shown(given_by(ValueSource::CommandLine, given));
        [
            ("--url", text(&self.url)),
            ("--client-id", text(&self.client_id)),
            ("--client-secret-file", shown(self.client_secret_file.clone())),
            ("--credentials-file", path(&self.credentials_file)),
            ("--ca-file", path(&self.ca_file)),
            ("--config", path(&self.config)),
            ("--profile", text(&self.profile)),
        ]
        .into_iter()
        .filter_map(|(flag, value)| Some(format!(" {flag} {}", quoted(&value?))))
        .collect()
    }

    /// See [`Sources::url`].
    pub(crate) fn url(&self) -> Result<String, Failure> {
        self.sources()?.url()
    }

    fn settings(&self, who: Who, secret: Option<String>) -> Result<Settings> {
        Sources::new(self, &None)?.settings(who, secret)
    }
}

impl Sources {
    /// The base URL alone. Without any it is that of `storybus serve`. A missing credentials file is
    /// no usage error: the bus may be starting.
    pub(crate) fn url(&self) -> Result<String, Failure> {
        let url = match (self.get(|it| &it.url), self.get(|it| &it.credentials_file)) {
            (Some(url), _) => url,
            (None, Some(file)) => {
                let missing = || format!("there is no {}; has the bus started?", file.display());
                credentials::read(&file)?.with_context(missing)?.base_url
            }
            (None, None) => credentials::read(Path::new(USUAL_FILE))?
                .map_or_else(|| format!("http://{USUAL_ADDRESS}"), |file| file.base_url),
        };
        base_url(&url).map_err(unusable)
    }

    /// The settings of a login with an AWS identity, if the flag (`asked`) or the profile wants one.
    pub(crate) fn aws_login(&self, asked: bool) -> Result<Option<AwsLogin>> {
        let wanted = asked || self.wants_aws_identity();
        match (wanted, self.get(|it| &it.url), self.get(|it| &it.client_id)) {
            (false, ..) => Ok(None),
            (true, Some(url), Some(client_id)) => Ok(Some(AwsLogin {
                url: base_url(&url)?,
                client_id,
                workspace: self.get(|it| &it.workspace),
            })),
            (true, ..) => bail!(
                "a login with an AWS identity needs --url and the operator's --client-id, or a profile with both"
            ),
        }
    }

    /// Gathers the settings; `secret` is the value of `STORYBUS_CLIENT_SECRET`.
    fn settings(&self, who: Who, secret: Option<String>) -> Result<Settings> {
        let settings = self.gathered(who, secret);
        match &self.profile {
            Some(name) => settings.with_context(|| format!("profile {name}")),
            None => settings,
        }
    }

    fn gathered(&self, who: Who, secret: Option<String>) -> Result<Settings> {
        let (url, given_id) = (self.get(|it| &it.url), self.find(|it| &it.client_id));
        let (file_origin, path) = self.find(|it| &it.credentials_file).unzip();
        let file = match path {
            None if url.is_none() && given_id.is_none() => credentials::read(Path::new(USUAL_FILE))?,
            None => None,
            Some(path) => Some(credentials::read(&path)?.with_context(|| {
                format!(
                    "there is no {}; give the path of the credentials file that `storybus serve` has written, or --url and --client-id",
                    path.display()
                )
            })?),
        };
        let known: Option<Client> = file.as_ref().and_then(|f| match who {
            Who::Producer => f.clients.producer.clone(),
            Who::Consumer => f.clients.consumer.clone(),
            Who::Operator => f.clients.operator.clone(),
        });
        let Some(url) = url.or_else(|| file.as_ref().map(|f| f.base_url.clone())) else {
            if given_id.is_some() {
                bail!("which bus? With a client id, also give --url or STORYBUS_URL");
            }
            bail!(NoBusGiven);
        };
        let (id_origin, given_id) = given_id.unzip();
        let Some(client_id) = given_id.or_else(|| known.as_ref().map(|k| k.client_id.clone())) else {
            let name = who.name();
            bail!(
                "as whom? Give the {name}'s --client-id, STORYBUS_CLIENT_ID, or a --credentials-file that has the {name}"
            );
        };
        let of_variable = secret
            .map(|s| s.trim().to_owned())
            .filter(|s| !s.is_empty() && file_origin != Some(Origin::Profile));
        // The variable's secret goes before the file's only for a client that was named with it.
        let paired = id_origin.is_some()
            && file_origin != Some(Origin::Flag)
            && variable("STORYBUS_CLIENT_ID").is_none_or(|id| id == client_id);
        // The file's secret belongs to the file's client alone.
        let of_credentials = known
            .filter(|k| k.client_id == client_id)
            .and_then(|k| k.client_secret);
        let (secret, of_file) = match &self.get(|it| &it.client_secret_file) {
            Some(path) => (Some(secret_in(path)?), true),
            None if of_credentials.is_none() || (paired && of_variable.is_some()) => (of_variable, false),
            None => (of_credentials, true),
        };
        let Some(client_secret) = secret else {
            let from = match id_origin {
                None => "the credentials file",
                Some(Origin::Flag) => "--client-id",
                Some(Origin::Profile) => "the profile",
                Some(Origin::Variable) => "STORYBUS_CLIENT_ID",
            };
            let client_id = shown_client_id(&client_id);
            bail!(
                "the secret of {client_id} is missing (the client id is from {from}): set STORYBUS_CLIENT_SECRET or give --client-secret-file. A credentials file that was asked for holds secrets only from the start that made them"
            );
        };
        Ok(Settings {
            url: base_url(&url)?,
            client_id,
            client_secret,
            of_file,
            workspace: self
                .get(|it| &it.workspace)
                .or(file.and_then(|f| f.clients.tenant)),
        })
    }
}

/// The secret in a file. Warns when other users can read it.
fn secret_in(path: &Path) -> Result<String> {
    let secret = text_file::read_secret(path).map_err(|error| anyhow!(error.of(path.display())))?;
    if private_file::is_open(path) {
        WARNED.call_once(|| {
            let _ = writeln!(
                io::stderr(),
                "other users can read the secret in {0}: chmod 600 {0}",
                path.display()
            );
        });
    }
    Ok(secret)
}

/// A base URL as its owner may write it: the slash at the end may be missing, and the `/v1` of a bare host.
pub(crate) fn base_url(text: &str) -> Result<String> {
    let uri: http::Uri = text
        .trim()
        .parse()
        .with_context(|| format!("{text} is not a URL"))?;
    let (Some("http" | "https"), Some(host)) = (uri.scheme_str(), uri.authority()) else {
        if !text.contains("://") && !text.starts_with('/') {
            bail!("{text} is not a URL; did you mean http://{text}?");
        }
        bail!("{text} is not a URL that begins with http:// or https://");
    };
    if host.as_str().contains('@') {
        bail!("a URL with a password in it would be seen by other users; give --client-id and a secret file");
    }
    let path = match uri.path().trim_end_matches('/') {
        "" => "/v1",
        path => path,
    };
    Ok(format!("{}://{host}{path}/", uri.scheme_str().unwrap_or("http")))
}

/// The address of the web console of the bus with this base URL.
pub(crate) fn console_url(base_url: &str) -> String {
    format!(
        "{}/console/",
        base_url.trim_end_matches('/').trim_end_matches("/v1")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flag<T>(value: T) -> Option<Given<T>> {
        let source = ValueSource::CommandLine;
        Some(Given { value, source })
    }

    fn args() -> BusArgs {
        BusArgs::default()
    }

    #[test]
    fn urls_may_be_short() {
        assert_eq!(base_url("http://h:1").unwrap(), "http://h:1/v1/");
        assert_eq!(base_url("http://h/").unwrap(), "http://h/v1/");
        assert_eq!(base_url("https://h/v1").unwrap(), "https://h/v1/");
        assert_eq!(base_url("https://h/prod/v1/").unwrap(), "https://h/prod/v1/");
        assert!(base_url("h:1").unwrap_err().to_string().contains("http://h:1?"));
        for bad in ["h:1", "ftp://h/", "http://u:p@h/", "/v1", ""] {
            assert!(base_url(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn flags_go_before_the_file_and_a_secret_stays_with_its_client() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("c.json");
        std::fs::write(
            &path,
            r#"{"base_url":"http://h/v1/","tenant":"w1","producer":{"client_id":"p1","client_secret":"s1","system_id":"x"},"consumer":{"client_id":"c1"}}"#,
        )
        .unwrap();
        let with_file = BusArgs {
            credentials_file: flag(path),
            ..args()
        };
        let s = with_file.settings(Who::Producer, None).unwrap();
        assert_eq!(
            (s.url.as_str(), s.client_id.as_str(), s.client_secret.as_str()),
            ("http://h/v1/", "p1", "s1")
        );
        let s = with_file.settings(Who::Producer, Some("s2".to_owned())).unwrap();
        assert_eq!(s.client_secret, "s1", "id and secret are of one source");
        let no_secret = with_file
            .settings(Who::Consumer, Some("s2\r\n".to_owned()))
            .unwrap();
        assert_eq!(no_secret.client_secret, "s2");
        let other = BusArgs {
            client_id: flag("p2".to_owned()),
            ..with_file.clone()
        };
        assert!(other.settings(Who::Producer, None).is_err());
        assert!(
            with_file.settings(Who::Consumer, None).is_err(),
            "the file has no secret for it"
        );
        let missing = other.settings(Who::Producer, None).err().unwrap().to_string();
        assert!(
            missing.contains("p2 is missing (the client id is from --client-id)"),
            "{missing}"
        );
        assert!(args().settings(Who::Producer, Some("s".to_owned())).is_err());
    }

    #[test]
    fn a_profile_is_a_whole_and_its_secret_stays_with_its_client() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("config.toml");
        std::fs::write(folder.path().join("secret"), "s1\n").unwrap();
        std::fs::write(
            &config,
            "[profiles.a]\nurl = 'http://h'\nclient_id = 'o1'\nclient_secret_file = 'secret'\nworkspace = 'w1'\n[profiles.b]\nurl = 'http://h'\nclient_id = 'o2'\n",
        )
        .unwrap();
        let with = |profile: &str| BusArgs {
            profile: flag(profile.to_owned()),
            config: flag(config.clone()),
            ..args()
        };
        let given = || Some("of the environment".to_owned());
        let s = with("a").settings(Who::Operator, given()).unwrap();
        assert_eq!(
            (s.url.as_str(), s.client_id.as_str(), s.client_secret.as_str()),
            ("http://h/v1/", "o1", "s1")
        );
        assert_eq!(s.workspace.as_deref(), Some("w1"));
        let s = with("b").settings(Who::Operator, given()).unwrap();
        assert_eq!(s.client_secret, "of the environment");
        let other = BusArgs {
            client_id: flag("o3".to_owned()),
            ..with("a")
        };
        assert!(other.settings(Who::Operator, None).is_err());
        let unknown = with("c").settings(Who::Operator, None).err().unwrap();
        assert!(unknown.to_string().contains("it has a, b"), "{unknown}");
    }

    #[test]
    fn a_file_is_read_again_for_its_own_bus_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("c.json");
        let write = |url: &str, secret: &str| {
            let text = format!(
                r#"{{"base_url":"{url}","producer":{{"client_id":"p1","client_secret":"{secret}"}}}}"#
            );
            std::fs::write(&path, text).unwrap();
        };
        let args = BusArgs {
            credentials_file: flag(path.clone()),
            ..BusArgs::default()
        };
        let kept = Kept {
            args,
            who: Who::Producer,
            url: "http://h/v1/".to_owned(),
        };
        write("http://h/v1/", "hunter2");
        assert_eq!(kept.read(), Ok(("p1".to_owned(), Secret::new("hunter2"))));
        write("http://other/v1/", "hunter3");
        assert!(kept.read().unwrap_err().contains("another bus"));
        std::fs::remove_file(&path).unwrap();
        assert!(kept.read().unwrap_err().contains("c.json"));
    }
}
