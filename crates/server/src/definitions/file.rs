//! The format of a definitions file: reading, checking and writing.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use storybus_core::ops::admin::Purpose;
use storybus_core::ops::admin::consumers::{DEFAULT_MAX_RECEIVES, DEFAULT_VISIBILITY_SECONDS};
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::members::{self, settings_of};
use super::registry::{Entry, Existing, Kind, name, system_ids};
use crate::text_file;

/// Room for more than 10,000 clients.
const MAX_BYTES: usize = 4 * 1024 * 1024;
const FAULTS_SHOWN: usize = 20;
const STATE: [&str; 2] = ["paused", "disabled"];
/// These stay as they are if the file leaves them out: their default is admin of all workspaces.
const RIGHTS: [&str; 2] = ["role", "tenants"];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with workspaces and operators")]
struct File {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    workspaces: Vec<Workspace>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    operators: Vec<Operator>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a workspace")]
struct Workspace {
    name: String,
    id: Option<String>,
    #[serde(default)]
    strict_message_types: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    producers: Vec<Producer>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    consumers: Vec<Consumer>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a producer")]
struct Producer {
    name: String,
    id: Option<String>,
    secret: Option<Secret>,
    system_ids: Vec<String>,
    message_types: Vec<String>,
    role_arn: Option<String>,
    disabled: Option<bool>,
    rate: Option<Rate>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with per_second and burst")]
struct Rate {
    per_second: i64,
    burst: i64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a consumer")]
struct Consumer {
    name: String,
    id: Option<String>,
    secret: Option<Secret>,
    #[serde(default)]
    message_types: Vec<String>,
    #[serde(default)]
    topic_prefixes: Vec<String>,
    #[serde(default)]
    sources: Vec<String>,
    #[serde(default = "number::<DEFAULT_MAX_RECEIVES>")]
    max_receives: i64,
    #[serde(default = "number::<DEFAULT_VISIBILITY_SECONDS>")]
    visibility_seconds: i64,
    reader_role_arn: Option<String>,
    push_url: Option<String>,
    paused: Option<bool>,
    disabled: Option<bool>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an operator")]
struct Operator {
    name: String,
    id: Option<String>,
    secret: Option<Secret>,
    role: Option<String>,
    tenants: Option<Vec<String>>,
    role_arn: Option<String>,
    disabled: Option<bool>,
}

fn number<const N: u32>() -> i64 {
    N.into()
}

/// Only characters that OAuth libraries send unchanged. An error never quotes the value.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
struct Secret(ClientSecret);

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        match String::deserialize(deserializer) {
            Ok(text) if (8..=128).contains(&text.len()) && text.bytes().all(plain) => {
                Ok(Self(ClientSecret(text)))
            }
            _ => Err(D::Error::custom(
                "a secret must be a string of 8 to 128 characters of A-Z a-z 0-9 - _ .",
            )),
        }
    }
}

/// Why definitions cannot be applied. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub struct Faults(pub(super) Vec<String>);

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [only] = self.0.as_slice() {
            return f.write_str(only);
        }
        write!(f, "{} faults", self.0.len())?;
        for fault in self.0.iter().take(FAULTS_SHOWN) {
            write!(f, "\n  {fault}")?;
        }
        match self.0.len().saturating_sub(FAULTS_SHOWN) {
            0 => Ok(()),
            more => write!(f, "\n  and {more} more"),
        }
    }
}

/// A definitions file in which every value is valid. It serializes with its secrets.
#[derive(Debug, Clone)]
pub struct Definitions {
    file: File,
    /// Each workspace comes before its clients.
    pub(super) entries: Vec<Entry>,
}

impl Serialize for Definitions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        without_nulls(&self.file).serialize(serializer)
    }
}

impl Definitions {
    /// Reads a file; `-` is the standard input.
    pub fn read(path: &Path) -> Result<Self, Faults> {
        let text = match path.as_os_str() == "-" {
            true => text_file::read_from(std::io::stdin().lock(), MAX_BYTES),
            false => text_file::read(path, MAX_BYTES),
        };
        Self::parse(&text.map_err(|error| Faults(vec![error.to_string()]))?.text)
    }

    /// Reads JSON if the text starts with `{`, which TOML never does, and TOML otherwise.
    pub fn parse(text: &str) -> Result<Self, Faults> {
        let file = parse(text).map_err(|fault| Faults(vec![fault.replace(char::is_control, " ")]))?;
        let mut entries = Vec::new();
        for workspace in &file.workspaces {
            let parent = Some(entries.len());
            entries.push(entry(Kind::Workspace, None, workspace));
            entries.extend(
                workspace
                    .producers
                    .iter()
                    .map(|p| entry(Kind::Producer, parent, p)),
            );
            entries.extend(
                workspace
                    .consumers
                    .iter()
                    .map(|c| entry(Kind::Consumer, parent, c)),
            );
        }
        entries.extend(file.operators.iter().map(|o| entry(Kind::Operator, None, o)));
        let definitions = Self { file, entries };
        match definitions.faults() {
            faults if faults.is_empty() => Ok(definitions),
            faults => Err(Faults(faults)),
        }
    }

    /// Whether a client has a fixed secret.
    #[must_use]
    pub fn has_secrets(&self) -> bool {
        self.entries.iter().any(|entry| entry.secret.is_some())
    }

    /// Valid filters and permissions that match no message.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for entry in &self.entries {
            let warnings = match entry.kind {
                Kind::Producer => members::producer(&entry.settings).warnings(),
                Kind::Consumer => members::consumer(&entry.settings).warnings(),
                Kind::Workspace | Kind::Operator => continue,
            };
            all.extend(
                warnings
                    .iter()
                    .map(|w| format!("{}: {}", self.describe(entry), w.message)),
            );
        }
        all
    }

    pub(super) fn workspace_of(&self, entry: &Entry) -> Option<&str> {
        entry.parent.map(|parent| name(&self.entries[parent].settings))
    }

    pub(super) fn describe(&self, entry: &Entry) -> String {
        entry
            .kind
            .describe(name(&entry.settings), self.workspace_of(entry))
    }

    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        let (mut ids, mut names, mut systems) = (HashSet::new(), HashMap::new(), HashMap::new());
        for (index, entry) in self.entries.iter().enumerate() {
            let mut fault = |text: String| faults.push(format!("{}: {text}", self.describe(entry)));
            let settings = &entry.settings;
            let violations = match entry.kind {
                Kind::Workspace => members::workspace(settings).faults(Purpose::Create),
                Kind::Producer => members::producer(settings).faults(Purpose::Create),
                Kind::Consumer => members::consumer(settings).faults(Purpose::Create),
                Kind::Operator => members::operator(settings).faults(Purpose::Create),
            };
            for violation in violations {
                let path = violation.path.as_deref().unwrap_or_default();
                fault(format!("{}: {}", path.trim_start_matches('/'), violation.message));
            }
            if let Some(id) = &entry.id {
                let letter = &entry.kind.noun()[..1];
                let valid = id.parse::<ConnectionId>().is_ok() || id.parse::<WorkspaceId>().is_ok();
                if !valid || !id.starts_with(letter) {
                    fault(format!(
                        "id: must start with {letter} and have 2 to 64 characters of A-Z a-z 0-9 - _, such as {letter}-test"
                    ));
                } else if !ids.insert(id) {
                    fault(format!("the id {id} is in the file twice"));
                }
            }
            let other_has_id = names.insert((entry.kind, entry.parent, name(settings)), entry.id.is_some());
            if other_has_id.is_some_and(|other| !other || entry.id.is_none()) {
                fault("the name is in the file twice; rename one, or give each its id".to_owned());
            }
            for system in system_ids(settings) {
                if let Some(other) = systems.insert(system, index).filter(|other| *other != index) {
                    let other = self.describe(&self.entries[other]);
                    fault(format!(
                        "{other} has the system_id {system:?} too; a system has one producer on the whole bus"
                    ));
                }
            }
        }
        faults
    }
}

fn parse(text: &str) -> Result<File, String> {
    if text.trim_start().starts_with('{') {
        return serde_json::from_str(text).map_err(|error| error.to_string());
    }
    // The parser's own text shows the line, which may have a secret.
    toml::from_str(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
        let hint = match error.message().contains("map, expected a sequence") {
            true => "; write double brackets, such as [[workspaces]], and that before its clients",
            false => "",
        };
        format!("line {line}: {}{hint}", error.message())
    })
}

fn entry(kind: Kind, parent: Option<usize>, definition: &impl Serialize) -> Entry {
    let mut settings = settings_of(definition);
    settings.retain(|key, _| key != "producers" && key != "consumers");
    let mut text = |key: &str| settings.remove(key)?.as_str().map(str::to_owned);
    let (id, secret) = (text("id"), text("secret").map(ClientSecret));
    settings.retain(|key, value| !(RIGHTS.contains(&key.as_str()) && value.is_null()));
    let state = STATE.iter().filter_map(|key| settings.remove_entry(*key));
    let state = state.filter(|(_, value)| !value.is_null()).collect();
    Entry {
        kind,
        id,
        secret,
        settings,
        state,
        parent,
    }
}

/// The syntax of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// TOML.
    Toml,
    /// JSON.
    Json,
}

/// Writes workspaces and clients as a file, sorted by name. Without `ids`, only those that share
/// their name have one.
pub fn export(all: &[Existing], format: Format, ids: bool) -> anyhow::Result<String> {
    let mut groups: HashMap<_, Vec<&Existing>> = HashMap::new();
    for one in all {
        groups
            .entry((one.kind, one.tenant.as_deref()))
            .or_default()
            .push(one);
    }
    for group in groups.values_mut() {
        group.sort_by_key(|one| (name(&one.settings), &one.id));
    }
    let mut group = |kind, tenant| groups.remove(&(kind, tenant)).unwrap_or_default();
    let workspaces = group(Kind::Workspace, None);
    let mut file = File {
        workspaces: definitions_of(&workspaces, ids)?,
        operators: definitions_of(&group(Kind::Operator, None), ids)?,
    };
    for (workspace, existing) in file.workspaces.iter_mut().zip(workspaces) {
        workspace.producers = definitions_of(&group(Kind::Producer, Some(&existing.id)), ids)?;
        workspace.consumers = definitions_of(&group(Kind::Consumer, Some(&existing.id)), ids)?;
    }
    Ok(match format {
        Format::Toml => toml::to_string(&file)?,
        Format::Json => format!("{:#}\n", without_nulls(&file)),
    })
}

fn definitions_of<T: Default + Serialize + DeserializeOwned>(
    sorted: &[&Existing],
    ids: bool,
) -> serde_json::Result<Vec<T>> {
    let known = settings_of(&T::default());
    let mut definitions = Vec::new();
    for namesakes in sorted.chunk_by(|a, b| name(&a.settings) == name(&b.settings)) {
        for one in namesakes {
            let mut settings = one.settings.clone();
            settings.retain(|key, value| {
                known.contains_key(key) && !(STATE.contains(&key.as_str()) && *value == false)
            });
            if ids || namesakes.len() > 1 {
                settings.insert("id".to_owned(), one.id.as_str().into());
            }
            definitions.push(serde_json::from_value(settings.into())?);
        }
    }
    Ok(definitions)
}

fn without_nulls(file: &File) -> Value {
    fn strip(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(strip),
            Value::Object(members) => {
                members.retain(|_, member| !member.is_null());
                members.values_mut().for_each(strip);
            }
            _ => {}
        }
    }
    let mut value = settings_of(file).into();
    strip(&mut value);
    value
}
