//! Reads the file of partners. One with a table `as2` or `as4` is an EDI partner, any other a REST
//! partner.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;
use serde::de::{IgnoredAny, IntoDeserializer as _};
use storybus_edi::{ConnectionConfig, Partner, PartnerConfig};
use storybus_host::signals::Reload;
use storybus_host::toml_error;
use storybus_sender::message::Target;
use storybus_sender::ports::SystemClock;
use storybus_sender::transport::connection::NO_MEMORY;
use storybus_sender::transport::{RestConfig, RestConfigError, RestTransport};
use tokio::sync::mpsc;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::exit::{self, Failure};
use crate::sender::settings::{BUS, Purpose};
use crate::text_file;

/// The file when a command needs one and none is named.
pub(crate) const DEFAULT_FILE: &str = "partners.toml";
/// What to ask a REST partner about its keys.
pub(crate) const REAL_PARTNER_GUIDE: &str = "docs/rest-partners.md#connect-a-real-partner";
/// The largest file of partners: thousands of them.
pub(super) const LONGEST: usize = 16 * 1024 * 1024;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Outline {
    #[serde(default)]
    partners: BTreeMap<String, IgnoredAny>,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Partners {
    pub(crate) rest: Vec<(Target, Arc<RestTransport>)>,
    /// The AS2 and the AS4 partners.
    pub(crate) edi: Vec<Arc<Partner>>,
    /// Those whose settings, keys, certificates or secrets cannot be used, and why. The others go on.
    pub(crate) unusable: Vec<(Target, String)>,
    /// Each EDI entry with its [`PartnerConfig::recipient_owner`], including the unusable ones.
    recipient_owners: Vec<(Target, String)>,
}

/// Fails if the file as a whole is invalid.
pub(crate) fn read(path: &Path, purpose: Purpose) -> Result<Partners, Failure> {
    let (partners, faults) = read_each(path, purpose)?;
    faults
        .into_iter()
        .next()
        .map_or(Ok(partners), |fault| Err(unusable(path, fault)))
}

/// What `make` makes of the file now, and again at each SIGHUP. A later fault is only logged.
pub(crate) fn watch<T: Send + 'static>(
    path: Option<&Path>,
    purpose: Purpose,
    make: impl Fn(Partners) -> Result<T, Failure> + Send + 'static,
) -> Result<(T, mpsc::Receiver<T>), Failure> {
    let (sender, reloads) = mpsc::channel(1);
    let Some(path) = path.map(Path::to_owned) else {
        return Ok((make(Partners::default())?, reloads));
    };
    let mut reload = Reload::listen().context("cannot listen for signals")?;
    let consequence = match purpose {
        Purpose::Send { .. } => "its messages wait",
        Purpose::Receive => "its requests are refused with 403",
    };
    let mut current = read(&path, purpose)?;
    let first = make(current.clone())?;
    current.keep_earlier(&Partners::default(), consequence);
    tokio::spawn(async move {
        loop {
            reload.requested().await;
            let path = path.clone();
            let Ok(partners) = tokio::task::spawn_blocking(move || read(&path, purpose)).await else {
                continue;
            };
            let made = partners.and_then(|mut partners| {
                partners.keep_earlier(&current, consequence);
                let made = make(partners.clone())?;
                current = partners;
                Ok(made)
            });
            match made {
                Ok(made) => drop(sender.send(made).await),
                Err(error) => tracing::error!(%error, "cannot reload the partners, so the earlier ones stay"),
            }
        }
    });
    Ok((first, reloads))
}

/// The partners, and the faults that make the whole file invalid.
pub(super) fn read_each(path: &Path, purpose: Purpose) -> Result<(Partners, Vec<anyhow::Error>), Failure> {
    let file = text_file::read(path, LONGEST).map_err(|error| unusable(path, error.into()))?;
    parse(&file.text, directory(path), purpose).map_err(|error| unusable(path, error))
}

pub(super) fn unusable(path: &Path, error: anyhow::Error) -> Failure {
    Failure::new(
        exit::UNUSABLE,
        error.context(format!("the partners of {}", path.display())),
    )
}

/// The paths of keys and certificates are relative to it.
pub(super) fn directory(file: &Path) -> &Path {
    file.parent().unwrap_or(Path::new(""))
}

pub(super) fn names(text: &str) -> Result<Vec<String>> {
    let outline: Outline = toml::from_str(text).map_err(|error| located(text, &error))?;
    Ok(outline.partners.into_keys().collect())
}

pub(super) fn target(name: &str) -> Result<Target> {
    if name == BUS {
        bail!("{BUS} is the bus itself: give the partner another name");
    }
    Ok(Target::new(name)?)
}

fn parse(text: &str, directory: &Path, purpose: Purpose) -> Result<(Partners, Vec<anyhow::Error>)> {
    if names(text)?.is_empty() {
        bail!("it names none: give each a table [partners.NAME] with its url");
    }
    let root = DeTable::parse(text).map_err(|error| located(text, &error))?;
    let tables = root
        .get_ref()
        .values()
        .filter_map(|partners| partners.get_ref().as_table());
    let (mut partners, mut faults) = (Partners::default(), Vec::new());
    for (name, table) in tables.flatten() {
        let name = name.get_ref();
        let added = partners.add(name, table.clone(), text, directory, purpose);
        faults.extend(added.with_context(|| format!("[partners.{name}]")).err());
    }
    for partner in partners.edi.iter_mut().filter_map(Arc::get_mut) {
        partner.protect_recipients(&partners.recipient_owners);
    }
    Ok((partners, faults))
}

impl Partners {
    /// Fails with the fault of the first unusable partner that is needed.
    pub(crate) fn require(&self, path: &Path, is_needed: impl Fn(&Target) -> bool) -> Result<(), Failure> {
        let fault = self.unusable.iter().find(|(target, _)| is_needed(target));
        fault.map_or(Ok(()), |(_, why)| Err(unusable(path, anyhow!(why.clone()))))
    }

    /// A line for each partner with a setting that can deliver a message twice.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let rest = self.rest.iter().filter(|(_, it)| it.risks_copies());
        let edi = self.edi.iter().filter(|it| it.risks_copies());
        let targets = rest.map(|(target, _)| target).chain(edi.map(|it| it.target()));
        targets.map(|target| {
            format!(
                "{target}: trust_retry_after can deliver a message twice, because a proxy may answer its own \
                 timeout with 503 and Retry-After; remove the setting"
            )
        })
    }

    /// Logs each unusable partner, and gives it its earlier settings if it has any.
    fn keep_earlier(&mut self, earlier: &Self, consequence: &str) {
        for (target, error) in std::mem::take(&mut self.unusable) {
            let rest = earlier.rest.iter().find(|(name, _)| *name == target);
            let edi = earlier.edi.iter().find(|it| {
                *it.target() == target && !self.edi.iter().any(|other| other.shares_message_ids(it))
            });
            if rest.is_some() || edi.is_some() {
                tracing::error!(
                    error,
                    "cannot use a partner's new settings, so the earlier ones stay"
                );
            } else {
                tracing::error!(
                    error,
                    "cannot use a partner, so {consequence}; correct it and send SIGHUP"
                );
                self.unusable.push((target, error));
            }
            self.rest.extend(rest.cloned());
            self.edi.extend(edi.cloned());
        }
    }

    fn set_aside(&mut self, target: Target, error: impl Into<anyhow::Error>) {
        let why = Failure::from(error.into().context(format!("[partners.{target}]"))).to_string();
        self.unusable.push((target, why));
    }

    fn add(
        &mut self,
        name: &str,
        mut table: Spanned<DeValue<'_>>,
        text: &str,
        directory: &Path,
        purpose: Purpose,
    ) -> Result<()> {
        let (target, clock) = (target(name)?, Arc::new(SystemClock));
        let invalid = |error| located(text, &error);
        if ["as2", "as4"]
            .iter()
            .any(|name| table.get_ref().get(*name).is_some())
        {
            let config = PartnerConfig::deserialize(table.into_deserializer()).map_err(invalid)?;
            let owner = config.recipient_owner().map(|it| (target.clone(), it.to_owned()));
            self.recipient_owners.extend(owner);
            let partner = match Partner::new(target.clone(), config, directory, clock) {
                Ok(partner) if purpose != Purpose::Receive && !partner.states_memory() => {
                    self.set_aside(target, anyhow!(NO_MEMORY));
                    return Ok(());
                }
                Ok(partner) => partner,
                Err(error) => {
                    self.set_aside(target, error);
                    return Ok(());
                }
            };
            if let Some(other) = self.edi.iter().find(|other| other.shares_message_ids(&partner)) {
                let table = partner.protocol();
                let same = if table == "as2" {
                    "AS2 names and domain"
                } else {
                    "domain, which by default derives from the parties, the service and the action"
                };
                bail!(
                    "{} has the same {same}, so equal keys would share a message id: \
                     set a different {table}.domain for the newer of the two, such as \"retailer.hub.example\"",
                    other.target()
                );
            }
            self.edi.push(Arc::new(partner));
        } else {
            let mut shared = DeTable::new();
            if let DeValue::Table(settings) = table.get_mut() {
                shared.extend(
                    ConnectionConfig::SETTINGS
                        .iter()
                        .filter_map(|name| settings.remove_entry(*name)),
                );
            }
            let shared = Spanned::new(table.span(), DeValue::Table(shared));
            let config = RestConfig::deserialize(table.into_deserializer()).map_err(invalid)?;
            let connection = ConnectionConfig::deserialize(shared.into_deserializer()).map_err(invalid)?;
            let transport = || -> Result<_> {
                let mut connection = connection.read(&config.url, directory, clock.clone())?;
                if let Purpose::Send { rest_timeout } = purpose {
                    connection.timeout.get_or_insert(rest_timeout);
                }
                Ok(RestTransport::with_connection(config, connection, clock)?)
            };
            match transport() {
                Ok(transport) => self.rest.push((target, Arc::new(transport))),
                Err(error)
                    if purpose == Purpose::Receive
                        && error.downcast_ref() == Some(&RestConfigError::NoMemory) => {}
                Err(error) => self.set_aside(target, error),
            }
        }
        Ok(())
    }
}

fn located(text: &str, error: &toml::de::Error) -> anyhow::Error {
    anyhow!(toml_error::explain(text, error.span(), error.message()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SEND: Purpose = Purpose::Send {
        rest_timeout: crate::sender::settings::REST_TIMEOUT,
    };

    fn wrong(text: &str) -> String {
        match parse(text, Path::new(""), SEND) {
            Ok((partners, faults)) => {
                let unusable = partners.unusable.into_iter().map(|(_, why)| why);
                faults
                    .iter()
                    .map(|fault| format!("{fault:#}"))
                    .chain(unusable)
                    .collect()
            }
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn a_file_names_partners() {
        let (partners, _) = parse(
            "[partners.acme]\nurl = 'https://acme.example/orders'\nmemory = '48h'\n[partners.acme.headers]\nX-Team = 'news'\n[partners.b]\nurl = 'http://127.0.0.1:1/'\ndedupes = false\n",
            Path::new(""),
            SEND,
        )
        .unwrap();
        let names: Vec<&str> = partners.rest.iter().map(|(target, _)| target.as_str()).collect();
        assert_eq!(names, ["acme", "b"]);
    }

    #[test]
    fn only_sending_needs_to_know_whether_a_partner_recognises_a_retry() {
        for settings in ["", "dedupes = true"] {
            let text = format!("[partners.a]\nurl = 'http://h/'\n{settings}");
            let told = wrong(&text);
            assert!(
                told.contains("memory = ") && told.contains("dedupes = false"),
                "{told}"
            );
            let (partners, faults) = parse(&text, Path::new(""), Purpose::Receive).unwrap();
            assert!(partners.unusable.is_empty() && faults.is_empty());
        }
    }

    #[test]
    fn a_rest_partner_has_the_commands_time_limit_unless_it_has_its_own() {
        use storybus_sender::transport::Transport as _;
        for (settings, seconds) in [("", 30), ("timeout = '3s'", 3)] {
            let text = format!("[partners.a]\nurl = 'http://h/'\ndedupes = false\n{settings}");
            let (partners, _) = parse(&text, Path::new(""), SEND).unwrap();
            assert_eq!(
                partners.rest[0].1.attempt_timeout(),
                Some(Duration::from_secs(seconds))
            );
        }
    }

    #[test]
    fn what_is_wrong_is_told_without_the_secret_beside_it() {
        let text = "[partners.acme]\nurl = 'https://acme.example/'\n[partners.acme.headers]\nAuthorization = 'hunter2' x\n";
        let told = wrong(text);
        assert!(told.contains("line 4") && !told.contains("hunter2"), "{told}");
        for (text, word) in [
            ("", "names none"),
            ("[partners.bus]\nurl = 'http://h/'", "the bus itself"),
            ("[partners.'a b']\nurl = 'http://h/'", "without spaces"),
            ("[partners.a]\nurl = 'ftp://h/'", "[partners.a]: url: "),
            ("[partners.a]\nurl = 'http://h/'\nmemry = '1h'", "memry"),
            ("[a]\nurl = 'http://h/'", "unknown field"),
        ] {
            let told = wrong(text);
            assert!(told.contains(word), "{text}: {told}");
        }
    }
}
