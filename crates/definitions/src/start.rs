//! What a start applies of a file: only the settings that have changed in it since they were last applied.
//!
//! Every other setting gets the value that the bus has, and an entry that an admin has deleted is left out. An
//! ordinary [plan](crate::plan()) of the result then undoes nothing that an admin has done.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use storybus_core::domain::networks::is_same_origin;

use super::file::Definitions;
use super::hidden_settings::{NOTICE_URL, PUSH_OAUTH2};
use super::names::is_built_in;
use super::plan::differences;
use super::push_headers::PUSH_HEADERS;
use super::record::{Applied, AppliedEntry};
use super::registry::{Entry, Existing, Kind, Settings, name, workspaces};

/// The part of a file that a start applies.
pub struct Changed {
    /// The entries that are not deleted, with the bus's values for their unchanged settings.
    pub definitions: Definitions,
    /// For each of those, its index in the file.
    pub indices: Vec<usize>,
    /// The differences between the file and the bus that stay, in words. They name no value.
    pub left_alone: Vec<String>,
    /// Whether the file has a new entry or a changed setting.
    pub has_edits: bool,
}

impl Changed {
    /// All of a file.
    #[must_use]
    pub fn everything(definitions: &Definitions) -> Self {
        Self {
            definitions: definitions.clone(),
            indices: (0..definitions.entries.len()).collect(),
            left_alone: Vec::new(),
            has_edits: true,
        }
    }

    /// Leaves the secrets of the entry at this place as they are.
    pub fn keep_secret(&mut self, place: usize) {
        self.definitions.entries[place].secret = None;
        let described = self.definitions.describe(&self.definitions.entries[place]);
        self.left_alone
            .push(format!("{described}: the bus keeps its own secret"));
    }
}

/// Compares a file, whose record is `now`, with its entries at the last start and with the bus. It notes in `now` the
/// ids that it finds.
pub fn changed(
    definitions: &Definitions,
    now: &mut Applied,
    before: &[Option<&AppliedEntry>],
    all: &[Existing],
) -> Changed {
    let bus = Inventory::new(all, before);
    let (mut entries, mut indices, mut left_alone, mut has_edits) =
        (Vec::new(), Vec::new(), Vec::new(), false);
    // The place of each entry of the file among `entries`.
    let mut places = Vec::<Option<usize>>::new();
    for (index, (entry, before)) in definitions.entries.iter().zip(before).enumerate() {
        let tenant = entry.parent.and_then(|parent| now.entries[parent].id.clone());
        let existing = bus.find(entry, tenant.as_deref(), *before);
        let record = &mut now.entries[index];
        let known_id = existing.map(|it| &it.id).or(before.and_then(|it| it.id.as_ref()));
        record.id = entry.id.as_ref().or(known_id).cloned();
        has_edits |= before.is_none_or(|before| before.settings != record.settings);

        let lacks_workspace = entry.parent.is_some_and(|parent| places[parent].is_none());
        if lacks_workspace || (before.is_some() && existing.is_none()) {
            let what = if lacks_workspace { "its workspace" } else { "it" };
            let described = definitions.describe(entry);
            left_alone.push(format!(
                "{described}: {what} was deleted on the bus, and is not created again"
            ));
            places.push(None);
            continue;
        }
        let mut entry = entry.clone();
        if let Some(existing) = existing {
            let is_edited =
                |key: &str| before.and_then(|it| it.settings.get(key)) != record.settings.get(key);
            let differing = bus.differing_settings(&entry, existing);
            let described = definitions.describe(&entry);
            let mut kept = keep_unedited(&mut entry, existing, is_edited);
            kept.retain(|key| differing.contains(key));
            if !kept.is_empty() {
                left_alone.push(format!("{described}: the bus keeps its own {}", kept.join(", ")));
            }
            entry.id = record.id.clone();
        }
        entry.parent = entry.parent.and_then(|parent| places[parent]);
        places.push(Some(entries.len()));
        indices.push(index);
        entries.push(entry);
    }
    Changed {
        definitions: Definitions::of_entries(entries),
        indices,
        left_alone,
        has_edits,
    }
}

/// Gives the settings that were not edited the bus's values, and returns their names.
fn keep_unedited(entry: &mut Entry, existing: &Existing, is_edited: impl Fn(&str) -> bool) -> Vec<String> {
    let [new_url, old_url] = [&entry.settings, &existing.settings].map(|it| it.get("push_url")?.as_str());
    // The other settings of an endpoint begin and end with it. Its headers, certificates and credentials are for one
    // host, so they come from the side whose URL counts.
    let goes_with_url = |key: &str| match new_url {
        None => key.starts_with("push_"),
        Some(new) => {
            let is_moved = !old_url.is_some_and(|old| is_same_origin(new, old));
            let is_for_host = [PUSH_HEADERS, "push_trust", PUSH_OAUTH2].contains(&key);
            is_moved && (is_for_host || (key.starts_with("push_") && old_url.is_none()))
        }
    };
    // The same goes for the format and the secret of notices, if one side has no address.
    let has_address = |settings: &Settings| settings.get(NOTICE_URL).is_some_and(Value::is_string);
    let lacks_address = !has_address(&entry.settings) || !has_address(&existing.settings);
    let keys = entry.settings.keys().chain(entry.state.keys());
    let kept = keys.filter(|key| {
        !is_edited(match key.as_str() {
            key if goes_with_url(key) => "push_url",
            key if lacks_address && key.starts_with("notice_") => NOTICE_URL,
            key => key,
        })
    });
    let kept = Vec::from_iter(kept.cloned());
    for key in &kept {
        if entry.state.remove(key).is_none() {
            let value = existing.settings.get(key).cloned().unwrap_or_default();
            entry.settings.insert(key.clone(), value);
        }
    }
    kept
}

/// The workspaces and clients of the bus.
struct Inventory<'a> {
    by_id: HashMap<&'a str, &'a Existing>,
    /// Without those that belong to an entry by their id.
    by_name: HashMap<(Kind, Option<&'a str>, &'a str), &'a Existing>,
    workspace_ids: HashSet<&'a str>,
    workspaces_by_name: HashMap<&'a str, &'a str>,
}

impl<'a> Inventory<'a> {
    fn new(all: &'a [Existing], before: &[Option<&AppliedEntry>]) -> Self {
        let taken = HashSet::<&str>::from_iter(before.iter().filter_map(|it| (*it)?.id.as_deref()));
        let free = all.iter().filter(|it| !taken.contains(it.id.as_str()));
        let workspaces = || all.iter().filter(|it| it.kind == Kind::Workspace);
        let key = |it: &'a Existing| (it.kind, it.tenant.as_deref(), name(&it.settings));
        Self {
            by_id: all.iter().map(|it| (it.id.as_str(), it)).collect(),
            by_name: free.map(|it| (key(it), it)).collect(),
            workspace_ids: workspaces().map(|it| it.id.as_str()).collect(),
            workspaces_by_name: workspaces()
                .map(|it| (name(&it.settings), it.id.as_str()))
                .collect(),
        }
    }

    /// What an entry is on the bus. One without a fixed id may have been renamed, or deleted and created again.
    fn find(
        &self,
        entry: &Entry,
        tenant: Option<&str>,
        before: Option<&AppliedEntry>,
    ) -> Option<&'a Existing> {
        let id = entry.id.as_ref().or(before.and_then(|it| it.id.as_ref()));
        let with_id = id.and_then(|id| self.by_id.get(id.as_str()));
        let namesake = self.by_name.get(&(entry.kind, tenant, name(&entry.settings)));
        let may_have_other_id = entry.id.is_none() || is_built_in(name(&entry.settings));
        with_id.or(namesake.filter(|_| may_have_other_id)).copied()
    }

    fn differing_settings(&self, entry: &Entry, existing: &Existing) -> Vec<String> {
        let mut entry = entry.clone();
        if entry.settings.contains_key("tenants") {
            let id_of = |text| self.workspaces_by_name.get(text).copied().unwrap_or(text);
            let ids = Value::from_iter(workspaces(&entry.settings).into_iter().map(id_of));
            entry.settings.insert("tenants".to_owned(), ids);
        }
        differences(&entry, existing, &self.workspace_ids)
            .into_keys()
            .collect()
    }
}
