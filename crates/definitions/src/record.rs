//! The record of what was applied, which a start compares its file with.
//!
//! A start writes all of it, and `apply` the entries that it has applied. The record also keeps entries that the start's
//! file lacks, for as long as the bus has them: such an entry may come back, and is then compared as an edit.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::file::{Definitions, digest_of};
use super::format::STATE;
use super::names::FIRST_OPERATOR;
use super::plan::Change;
use super::registry::{Existing, Kind, name};

/// In place of a digest: the setting counts as edited, whatever the file says.
const UNKNOWN: &str = "";

/// The last applied definition of each workspace and client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// Those of the last start's file in its order, and then the others. A workspace comes before its clients.
    pub entries: Vec<AppliedEntry>,
}

/// One entry of an applied file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedEntry {
    kind: Kind,
    /// Its name in the file. Empty if no entry means it any more.
    name: String,
    /// The index of its workspace among the entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parent: Option<usize>,
    /// Its id on the bus, also after its deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A digest of each setting that the file has. Defaults have none, so a new release's settings change no entry.
    pub(super) settings: BTreeMap<String, String>,
    /// A slow, salted hash of its fixed secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    #[serde(default)]
    listing: Listing,
    /// If a start has disabled the client: its `times_disabled` after that. An admin's later disabling changes that count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled_as: Option<u32>,
}

/// Whether the file that the bus starts with has an entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Listing {
    /// It had it when the bus last looked.
    #[default]
    InFile,
    /// It had it once.
    Removed,
    /// `apply` has taken the entry from another file, or from a version that the bus has not seen yet.
    Elsewhere,
}

/// An entry that is now as its file says.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Done {
    /// With its id on the bus, and without a parent.
    entry: AppliedEntry,
    /// The id of a producer's or consumer's workspace.
    tenant: Option<String>,
    /// Whether its file has the id. Entries with ids may share a name.
    has_fixed_id: bool,
}

/// What a bus has done with a list of [`Done`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Noted {
    /// False if it has never started with definitions.
    pub has_record: bool,
    /// The ids of the clients that it has enabled, because their entries are back in its file.
    pub enabled: Vec<String>,
    /// Why it has not noted them.
    pub error: Option<String>,
}

impl Done {
    /// The entries of these changes. `record` is that of the whole file, and `is_complete` false after a failed write.
    #[must_use]
    pub fn of(
        definitions: &Definitions,
        record: &Applied,
        changes: &[Change],
        is_complete: bool,
    ) -> Vec<Self> {
        let done = changes.iter().filter_map(|change| {
            let index = change.entry?;
            let entry = AppliedEntry {
                id: change.id.clone(),
                parent: None,
                ..record.entries[index].clone()
            };
            Some(Self {
                entry,
                tenant: change.tenant.clone(),
                has_fixed_id: definitions.entries[index].id.is_some(),
            })
        });
        let mut done = Vec::from_iter(done);
        // A new client is paused or disabled by a second write, which may be the one that has failed.
        if let Some(last) = done.last_mut().filter(|_| !is_complete) {
            let settings = last.entry.settings.iter_mut();
            for (_, digest) in settings.filter(|(key, _)| STATE.contains(&key.as_str())) {
                UNKNOWN.clone_into(digest);
            }
        }
        done
    }
}

impl AppliedEntry {
    /// Whether a start has disabled its client, and the file has it again without disabling it.
    #[must_use]
    pub fn has_returned(&self) -> bool {
        let is_disabled = self.settings.get("disabled") == Some(&digest_of(true.into()));
        self.disabled_as.is_some() && self.listing == Listing::InFile && !is_disabled
    }

    /// Notes that the start's file no longer has it.
    pub fn note_removal(&mut self) {
        self.listing = Listing::Removed;
    }

    fn is_namesake_of(&self, other: &Self) -> bool {
        (self.parent, self.kind, &self.name) == (other.parent, other.kind, &other.name)
    }

    /// No entry of a file means it from now on, and the next start drops it.
    fn forget(&mut self) {
        (self.name, self.listing, self.disabled_as) = (String::new(), Listing::Elsewhere, None);
    }
}

impl Applied {
    /// The record of this file, without the hashes of its secrets, and with only its fixed ids.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Self {
        let entries = definitions.entries.iter().map(|entry| {
            let written =
                (entry.settings.iter().chain(&entry.state)).filter(|(key, _)| entry.written.contains(key));
            AppliedEntry {
                kind: entry.kind,
                name: name(&entry.settings).to_owned(),
                parent: entry.parent,
                id: entry.id.clone(),
                settings: written
                    .map(|(key, value)| (key.clone(), digest_of(value.clone())))
                    .collect(),
                secret: None,
                listing: Listing::InFile,
                disabled_as: None,
            }
        });
        Self {
            entries: entries.collect(),
        }
    }

    /// Forgets what has left both the file and the bus. If such an entry comes back, it is new.
    pub fn forget_deleted(&mut self, all: &[Existing]) {
        let existing = HashSet::<&str>::from_iter(all.iter().map(|it| it.id.as_str()));
        for entry in self
            .entries
            .iter_mut()
            .filter(|it| it.listing == Listing::Removed)
        {
            if !entry.id.as_deref().is_some_and(|id| existing.contains(id)) {
                entry.forget();
                entry.id = None;
            }
        }
    }

    /// For each entry of a newer record, the same one in this record: that with its fixed id, or else with its name.
    #[must_use]
    pub fn predecessors(&self, newer: &Self) -> Vec<Option<&AppliedEntry>> {
        Vec::from_iter(
            self.places_of(newer)
                .into_iter()
                .map(|index| self.entries.get(index?)),
        )
    }

    /// The record of a start that has applied the edits of a newer file only in part. Each of those settings counts as
    /// edited at the next start, whether the file keeps the edit or takes it back.
    #[must_use]
    pub fn interrupted_by(&self, newer: &Self) -> Self {
        let mut record = self.clone();
        for (index, entry) in self.places_of(newer).into_iter().zip(&newer.entries) {
            if let Some(index) = index {
                let (old, new) = (&self.entries[index].settings, &entry.settings);
                let edited = old
                    .keys()
                    .chain(new.keys())
                    .filter(|key| old.get(*key) != new.get(*key));
                let unknown = edited.map(|key| (key.clone(), UNKNOWN.to_owned()));
                record.entries[index].settings.extend(unknown);
            }
        }
        record
    }

    /// Adds to the record of a start's file those entries of the last record that the file lacks and the bus has. Returns the
    /// clients that have just left the file, each with its index: disable them, and [note](AppliedEntry::note_removal) that.
    pub fn inherit<'a>(&mut self, last: &Self, all: &'a [Existing]) -> Vec<(usize, &'a Existing)> {
        let existing = HashMap::<&str, _>::from_iter(all.iter().map(|it| (it.id.as_str(), it)));
        let (mut places, mut removed) = (self.places_by_id(), Vec::new());
        for old in last.entries.iter().filter(|it| !it.name.is_empty()) {
            let Some(&one) = old.id.as_deref().and_then(|id| existing.get(id)) else {
                continue;
            };
            if let Some(&index) = places.get(&one.id) {
                self.entries[index].disabled_as = old.disabled_as;
                continue;
            }
            let mut entry = old.clone();
            entry.parent = one.tenant.as_ref().and_then(|id| places.get(id).copied());
            // The first operator is in every export, but belongs to no file.
            let is_first_operator = entry.kind == Kind::Operator && entry.name == FIRST_OPERATOR;
            match entry.listing {
                Listing::InFile if entry.kind == Kind::Workspace || is_first_operator => entry.note_removal(),
                Listing::InFile => removed.push((self.entries.len(), one)),
                Listing::Removed | Listing::Elsewhere => {}
            }
            places.insert(one.id.clone(), self.entries.len());
            self.entries.push(entry);
        }
        removed
    }

    /// Notes entries that were applied. `served` is the record of the start's file as it is now. Only an entry that it
    /// has is disabled when a later start misses it. Where another file differs from it, that counts as an admin's change.
    pub fn note(&mut self, done: Vec<Done>, served: &Self) {
        let (mut places, served) = (self.places_by_id(), Listed::in_file(served));
        for Done {
            mut entry,
            tenant,
            has_fixed_id,
        } in done
        {
            let Some(id) = entry.id.clone() else { continue };
            entry.parent = tenant.and_then(|id| places.get(&id).copied());
            let index = *places.entry(id).or_insert(self.entries.len());
            let old = self.entries.get(index).cloned();
            let in_file = served.find(&entry, entry.parent.map(|parent| &self.entries[parent]));
            let is_served = in_file.is_some();
            // An admin may have deleted its client, and created it again.
            let namesake = || {
                self.entries
                    .iter()
                    .find(|it| it.is_namesake_of(&entry) && !has_fixed_id)
            };
            if let Some(last) = old
                .as_ref()
                .or_else(namesake)
                .filter(|it| it.listing == Listing::InFile)
            {
                entry.settings = settings_after_apply(last, &entry, in_file);
            }
            let was_served = old.as_ref().is_some_and(|old| old.listing == Listing::InFile);
            entry.listing = match is_served || was_served {
                true => Listing::InFile,
                false => Listing::Elsewhere,
            };
            entry.disabled_as = old.as_ref().and_then(|old| old.disabled_as);
            entry.secret = entry.secret.or_else(|| old.as_ref()?.secret.clone());
            // The start's file must still find a client that another file has renamed.
            if let Some(old) = old.as_ref().filter(|_| was_served && !is_served) {
                entry.name.clone_from(&old.name);
            }
            let has_new_name = old.as_ref().is_none_or(|old| old.name != entry.name);
            if has_new_name && !has_fixed_id {
                self.forget_namesakes(&entry);
            }
            match self.entries.get_mut(index) {
                Some(old) => *old = entry,
                None => self.entries.push(entry),
            }
        }
    }

    /// The entry's name means another client now: an admin has deleted or renamed the one that it meant.
    fn forget_namesakes(&mut self, entry: &AppliedEntry) {
        while let Some(index) = self
            .entries
            .iter()
            .position(|it| it.is_namesake_of(entry))
            .filter(|_| !entry.name.is_empty())
        {
            self.entries[index].forget();
            let clients = self.entries.iter_mut().filter(|it| it.parent == Some(index));
            clients.for_each(AppliedEntry::forget);
        }
    }

    fn places_by_id(&self) -> HashMap<String, usize> {
        let entries = self.entries.iter().enumerate();
        entries
            .filter_map(|(index, it)| Some((it.id.clone()?, index)))
            .collect()
    }

    fn places_of(&self, newer: &Self) -> Vec<Option<usize>> {
        let fixed = HashSet::<&str>::from_iter(newer.entries.iter().filter_map(|it| it.id.as_deref()));
        let (mut by_id, mut by_name) = (HashMap::new(), HashMap::new());
        // Of several with one name, that of the last start's file counts.
        for (index, entry) in self.entries.iter().enumerate().rev() {
            match entry.id.as_deref().filter(|id| fixed.contains(id)) {
                Some(id) => by_id.insert(id, index),
                None => by_name.insert((entry.kind, entry.parent, &entry.name), index),
            };
        }
        let mut found = Vec::<Option<usize>>::new();
        for entry in &newer.entries {
            let parent = entry.parent.and_then(|parent| found[parent]);
            let namesake = by_name.get(&(entry.kind, parent, &entry.name));
            found.push(match &entry.id {
                Some(id) => by_id.get(id.as_str()).copied(),
                None => namesake.copied(),
            });
        }
        found
    }
}

/// The digests for an entry of the start's file. A setting keeps its last one, unless it was applied as that file has it now.
fn settings_after_apply(
    last: &AppliedEntry,
    applied: &AppliedEntry,
    in_file: Option<&AppliedEntry>,
) -> BTreeMap<String, String> {
    let keys = last.settings.keys().chain(applied.settings.keys());
    let digests = keys.filter_map(|key| {
        let is_as_in_file = in_file.is_some_and(|it| it.settings.get(key) == applied.settings.get(key));
        let source = if is_as_in_file { applied } else { last };
        Some((key.clone(), source.settings.get(key)?.clone()))
    });
    digests.collect()
}

/// How a file says which workspace or client it means.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Reference<'a> {
    Id(&'a str),
    Name(Kind, &'a str),
}

/// The entries of a file, each with its workspace.
struct Listed<'a>(HashMap<(Reference<'a>, Option<Reference<'a>>), &'a AppliedEntry>);

impl<'a> Listed<'a> {
    fn in_file(file: &'a Applied) -> Self {
        let reference = |it: &'a AppliedEntry| {
            let name = Reference::Name(it.kind, &it.name);
            it.id.as_deref().map_or(name, Reference::Id)
        };
        let with_workspace =
            |it: &'a AppliedEntry| (reference(it), it.parent.map(|at| reference(&file.entries[at])));
        Self(file.entries.iter().map(|it| (with_workspace(it), it)).collect())
    }

    fn find<'b>(
        &'b self,
        entry: &'b AppliedEntry,
        workspace: Option<&'b AppliedEntry>,
    ) -> Option<&'b AppliedEntry> {
        fn references(it: &AppliedEntry) -> [Reference<'_>; 2] {
            let id = it.id.as_deref().unwrap_or_default();
            [Reference::Id(id), Reference::Name(it.kind, &it.name)]
        }
        let workspaces = workspace.map_or([None; 2], |it| references(it).map(Some));
        let mut keys = references(entry)
            .into_iter()
            .flat_map(|own| workspaces.map(|it| (own, it)));
        keys.find_map(|key| self.0.get(&key)).map(|it| &**it)
    }
}
