//! Finds what the entries of a file, and the workspaces that its operators name, mean on a bus.

use std::collections::{HashMap, HashSet};

use super::file::{Definitions, Faults};
use super::names::{as_printed, is_built_in, skeleton, spelled_out};
use super::registry::{Existing, Kind, name, workspaces};

/// For each entry, what it is on the bus. `None` if it is new.
pub(super) type Found<'a> = Vec<Option<&'a Existing>>;

/// An entry means what has its id, or else its name.
pub(super) fn find<'a>(
    definitions: &Definitions,
    all: &'a [Existing],
    warnings: &mut Vec<String>,
) -> Result<Found<'a>, Faults> {
    let by_id: HashMap<&str, &Existing> = all.iter().map(|one| (one.id.as_str(), one)).collect();
    let fixed: HashSet<&str> = definitions
        .entries
        .iter()
        .filter_map(|entry| entry.id.as_deref())
        .collect();
    let mut by_name: HashMap<_, Vec<&Existing>> = HashMap::new();
    for one in all.iter().filter(|one| !fixed.contains(one.id.as_str())) {
        by_name
            .entry((one.kind, one.tenant.as_deref(), name(&one.settings)))
            .or_default()
            .push(one);
    }
    let (mut found, mut faults) = (Vec::<Option<&Existing>>::new(), Vec::new());
    for entry in &definitions.entries {
        let tenant = entry.parent.and_then(|parent| Some(found[parent]?.id.as_str()));
        let namesakes = by_name.get(&(entry.kind, tenant, name(&entry.settings)));
        let with_id = entry.id.as_deref().map(|id| by_id.get(id));
        let result = match (with_id, namesakes.map_or(&[][..], Vec::as_slice)) {
            (Some(Some(one)), _) if one.tenant.as_deref() != tenant => Err(format!(
                "the id {} is in another workspace, and a client cannot move; choose another id",
                one.id
            )),
            (Some(Some(one)), _) | (None, [one]) => Ok(Some(*one)),
            (_, []) => Ok(None),
            // Every bus has its own, so the export of another bus has another id for it.
            (Some(None), [one]) if is_built_in(name(&one.settings)) => {
                warnings.push(format!(
                    "{}: this bus has created it itself, and it keeps the id {}",
                    definitions.describe(entry),
                    one.id
                ));
                Ok(Some(*one))
            }
            (Some(None), [one, ..]) => Err(format!(
                "it exists with the id {}, and an id cannot change; use that id, or none. For the file of another bus, give apply --ignore-ids",
                one.id
            )),
            (None, [first, second, ..]) => Err(format!(
                "several have this name on the bus, such as {} and {}; add the id of the one that you mean",
                first.id, second.id
            )),
        };
        found.push(result.unwrap_or_else(|fault| {
            faults.push(format!("{}: {fault}", definitions.describe(entry)));
            None
        }));
    }
    Faults::check(faults)?;
    Faults::check(twins(definitions, all, &found, warnings))?;
    Ok(found)
}

/// A new name that is printed like one on the bus is a fault, unless the file has both. Names that
/// only look alike get a warning.
fn twins(
    definitions: &Definitions,
    all: &[Existing],
    found: &Found<'_>,
    warnings: &mut Vec<String>,
) -> Vec<String> {
    let listed: HashSet<&str> = found.iter().flatten().map(|one| one.id.as_str()).collect();
    let (mut unlisted, mut similar, mut faults) = (HashMap::new(), HashMap::new(), Vec::new());
    for one in all.iter().filter(|one| !listed.contains(one.id.as_str())) {
        let (place, own) = (one.tenant.clone(), name(&one.settings));
        unlisted.insert((one.kind, place.clone(), as_printed(own)), one);
        similar.insert((one.kind, place, skeleton(own)), own);
    }
    let mut entries: Vec<_> = definitions.entries.iter().zip(found).collect();
    entries.sort_by_key(|(_, existing)| existing.is_none());
    for (entry, existing) in entries {
        let place = entry
            .parent
            .map(|parent| found[parent].map_or_else(|| parent.to_string(), |w| w.id.clone()));
        let (own, described) = (name(&entry.settings), || definitions.describe(entry));
        let other = similar
            .insert((entry.kind, place.clone(), skeleton(own)), own)
            .filter(|other| *other != own);
        match (existing, unlisted.get(&(entry.kind, place, as_printed(own))), other) {
            (None, Some(twin), _) => faults.push(format!(
                "{}: the bus has {} ({}), and the file has {}; they differ only in spaces or invisible characters. Write the bus's name, or add its id to rename it",
                described(), spelled_out(name(&twin.settings)), twin.id, spelled_out(own)
            )),
            (None, None, Some(other)) => warnings.push(format!(
                "{}: it is new, and its name {} looks like {}", described(), spelled_out(own), spelled_out(other)
            )),
            _ => {}
        }
    }
    faults
}

/// A workspace that an operator's entry names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workspace {
    /// It has this id on the bus.
    Existing(String),
    /// The entry with this index creates it.
    New(usize),
}

/// The workspaces of each operator whose entry has `tenants`, by the entry's index. Each is given by
/// id, or by a name that one workspace has once the file is applied.
pub(super) fn operators_workspaces(
    definitions: &Definitions,
    all: &[Existing],
    found: &Found<'_>,
) -> Result<HashMap<usize, Vec<Workspace>>, Faults> {
    let (mut by_id, mut by_name) = (HashMap::new(), HashMap::<&str, Vec<Workspace>>::new());
    let entries = || definitions.entries.iter().zip(found).enumerate();
    for (index, (entry, existing)) in entries().filter(|(_, (entry, _))| entry.kind == Kind::Workspace) {
        let workspace = existing.map_or(Workspace::New(index), |one| Workspace::Existing(one.id.clone()));
        let ids = entry.id.iter().chain(existing.map(|one| &one.id));
        by_id.extend(ids.map(|id| (id.as_str(), workspace.clone())));
        by_name.entry(name(&entry.settings)).or_default().push(workspace);
    }
    for one in all.iter().filter(|one| one.kind == Kind::Workspace) {
        let workspace = Workspace::Existing(one.id.clone());
        if by_id.insert(&one.id, workspace.clone()).is_none() {
            by_name.entry(name(&one.settings)).or_default().push(workspace);
        }
    }
    let (mut resolved, mut faults) = (HashMap::new(), Vec::new());
    for (index, (entry, existing)) in
        entries().filter(|(_, (entry, _))| entry.settings.contains_key("tenants"))
    {
        let (held, mut own) = (
            existing.map(|one| workspaces(&one.settings)).unwrap_or_default(),
            Vec::new(),
        );
        for text in workspaces(&entry.settings) {
            let why = match (by_id.get(text), by_name.get(text).map_or(&[][..], Vec::as_slice)) {
                (Some(workspace), _) | (None, [workspace]) => Ok(workspace.clone()),
                // It was deleted, and a file that worked before must not stop a start.
                (None, []) if held.contains(&text) => Ok(Workspace::Existing(text.to_owned())),
                (None, []) => Err("is neither the name nor the id of a workspace, in the file or on the bus"),
                (None, _) => Err("is the name of several workspaces; give the id of one"),
            };
            match why {
                Ok(workspace) if own.contains(&workspace) => {}
                Ok(workspace) => own.push(workspace),
                Err(why) => faults.push(
                    format!("{}: tenants: \"{text:.200}\" {why}", definitions.describe(entry))
                        .replace(char::is_control, " "),
                ),
            }
        }
        resolved.insert(index, own);
    }
    Faults::check(faults).map(|()| resolved)
}
