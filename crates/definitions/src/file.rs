//! A definitions file, and the checks that need no bus.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};
use sha2::{Digest as _, Sha256};
use storybus_core::ops::admin::limits::MAX_TENANTS;
use storybus_core::ops::admin::{Members, members_of};
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::format::{Defined, File, MAX_ENTRIES, STATE, parse, too_many, without_nulls};
use super::registry::{Entry, Kind, name, system_ids, workspaces};
use storybus_host::text_file;

const MAX_BYTES: usize = 4 * 1024 * 1024;
const FAULTS_SHOWN: usize = 20;

/// Why definitions cannot be applied. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub struct Faults(pub(super) Vec<String>);

impl Faults {
    pub(super) fn check(faults: Vec<String>) -> Result<(), Self> {
        if faults.is_empty() {
            Ok(())
        } else {
            Err(Self(faults))
        }
    }
}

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
    path: Option<PathBuf>,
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
        let mut definitions = Self::parse(&text.map_err(|error| Faults(vec![error.to_string()]))?.text)?;
        definitions.path = (path.as_os_str() != "-" && path.is_file()).then(|| path.to_owned());
        Ok(definitions)
    }

    /// The file that they are from, if it can be read again. A pipe cannot.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Reads JSON if the text starts with `{`, which TOML never does, and TOML otherwise.
    pub fn parse(text: &str) -> Result<Self, Faults> {
        let file = parse(text).map_err(|fault| Faults(vec![fault.replace(char::is_control, " ")]))?;
        Self::of(file)
    }

    /// The same definitions for another bus, which generates ids of its own.
    pub fn without_ids(mut self) -> Result<Self, Faults> {
        let mut names = HashMap::new();
        for workspace in &mut self.file.workspaces {
            names.extend(workspace.id.take().map(|id| (id, workspace.name.clone())));
            workspace
                .producers
                .iter_mut()
                .for_each(|producer| producer.id = None);
            workspace
                .consumers
                .iter_mut()
                .for_each(|consumer| consumer.id = None);
        }
        for operator in &mut self.file.operators {
            operator.id = None;
            for workspace in operator.members.tenants.iter_mut().flatten() {
                *workspace = names.get(workspace).unwrap_or(workspace).clone();
            }
        }
        Self::of(self.file)
    }

    fn of(file: File) -> Result<Self, Faults> {
        let clients = file
            .workspaces
            .iter()
            .map(|w| 1 + w.producers.len() + w.consumers.len());
        if clients.sum::<usize>() + file.operators.len() > MAX_ENTRIES {
            return Err(Faults(vec![too_many()]));
        }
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
        let definitions = Self {
            file,
            path: None,
            entries,
        };
        Faults::check(definitions.faults()).map(|()| definitions)
    }

    /// The SHA-256 of what the file says. Comments, layout and the order of keys do not count.
    #[must_use]
    pub fn digest(&self) -> String {
        digest_of(without_nulls(&self.file))
    }

    /// Its workspaces and clients.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Entries without a file, for a plan.
    pub(super) fn of_entries(entries: Vec<Entry>) -> Self {
        Self {
            file: File::default(),
            path: None,
            entries,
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
        let of_entry = |entry| {
            let warnings = Entry::warnings(entry).into_iter();
            warnings.map(move |warning| format!("{}: {}", self.describe(entry), warning.message))
        };
        self.entries.iter().flat_map(of_entry).collect()
    }

    /// The id of the first entry with this name, in the workspace with that name.
    #[must_use]
    pub fn id_of(&self, kind: Kind, workspace: Option<&str>, own: &str) -> Option<&str> {
        let is_it = |entry: &&Entry| {
            (entry.kind, self.workspace_of(entry), name(&entry.settings)) == (kind, workspace, own)
        };
        self.entries.iter().find(is_it)?.id.as_deref()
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
            entry.faults().into_iter().for_each(&mut fault);
            if workspaces(settings).len() > MAX_TENANTS {
                fault(format!("tenants: must have at most {MAX_TENANTS} entries"));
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

/// The SHA-256 of a value, whatever the order of its keys.
pub(super) fn digest_of(mut value: serde_json::Value) -> String {
    value.sort_all_objects();
    let digest = Sha256::digest(value.to_string());
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn entry<M: Members>(kind: Kind, parent: Option<usize>, defined: &Defined<M>) -> Entry {
    let mut written = members_of(&defined.members);
    written.retain(|_, value| !value.is_null());
    written.insert("name".to_owned(), defined.name.as_str().into());
    let mut settings = members_of(&M::defaults());
    settings.extend(written.clone());
    Entry {
        kind,
        id: defined.id.clone(),
        secret: defined.secret.clone().map(|secret| secret.0),
        state: STATE
            .iter()
            .filter_map(|key| settings.remove_entry(*key))
            .collect(),
        settings,
        written: written.keys().cloned().collect(),
        parent,
    }
}
