//! What a bus would refuse because of its other workspaces and clients. A plan finds it before the
//! first write.

use std::collections::HashMap;

use serde_json::Value;
use storybus_core::domain::connection::AwsRole;
use storybus_protocol::admin::Limits;

use super::file::Definitions;
use super::matching::Found;
use super::registry::{Entry, Existing, Kind, Settings, name, system_ids};

/// The index of a producer's entry, and its settings without what moves to another producer.
pub(super) type Release = (usize, Settings);

/// A system has one producer at a time, so its old producer must give it up first.
pub(super) fn system_releases(
    definitions: &Definitions,
    all: &[Existing],
    listed: &HashMap<&str, usize>,
    faults: &mut Vec<String>,
) -> Vec<Release> {
    let mut wanted_by = HashMap::new();
    for (index, entry) in definitions.entries.iter().enumerate() {
        wanted_by.extend(
            system_ids(&entry.settings)
                .into_iter()
                .map(|system| (system, index)),
        );
    }
    let mut releases = Vec::new();
    for owner in all {
        let own = listed.get(owner.id.as_str());
        let (moving, staying): (Vec<_>, Vec<_>) = system_ids(&owner.settings)
            .into_iter()
            .partition(|system| wanted_by.get(system).is_some_and(|by| Some(by) != own));
        match (moving.first(), own) {
            (None, _) => {}
            (Some(_), Some(own)) => releases.push((*own, Settings::from_iter([("system_ids".to_owned(), staying.into())]))),
            (Some(system), None) => faults.push(format!(
                "{}: the system_id {system:?} belongs to producer {:?} ({}), which is not in the file; if that is the same producer, add its id here, with the name that it should have; otherwise take the system_id from it first",
                definitions.describe(&definitions.entries[wanted_by[system]]),
                name(&owner.settings),
                owner.id
            )),
        }
    }
    releases
}

/// The same for an AWS role, which has one producer in a workspace.
pub(super) fn role_releases(
    definitions: &Definitions,
    all: &[Existing],
    listed: &HashMap<&str, usize>,
    faults: &mut Vec<String>,
) -> Vec<Release> {
    fn role(kind: Kind, settings: &Settings) -> Option<AwsRole<'_>> {
        AwsRole::of_arn(settings.get("role_arn")?.as_str()?).filter(|_| kind == Kind::Producer)
    }
    let taken = |entry: &Entry, other: &Settings| {
        format!(
            "{}: role_arn: producer {:?} has this AWS role too; a role has one producer in a workspace",
            definitions.describe(entry),
            name(other)
        )
    };
    let (mut wanted_by, mut releases) = (HashMap::new(), Vec::new());
    for (index, entry) in definitions.entries.iter().enumerate() {
        if let Some(other) =
            role(entry.kind, &entry.settings).and_then(|role| wanted_by.insert((entry.parent, role), index))
        {
            faults.push(taken(entry, &definitions.entries[other].settings));
        }
    }
    for owner in all {
        let workspace = owner.tenant.as_deref().and_then(|id| listed.get(id)).copied();
        let wanted = role(owner.kind, &owner.settings).and_then(|role| wanted_by.get(&(workspace, role)));
        match (wanted, listed.get(owner.id.as_str())) {
            (Some(by), Some(own)) if by != own => {
                releases.push((*own, Settings::from_iter([("role_arn".to_owned(), Value::Null)])))
            }
            (Some(by), None) => faults.push(taken(&definitions.entries[*by], &owner.settings)),
            _ => {}
        }
    }
    releases
}

/// More workspaces, or more consumers in one, than the bus holds.
pub(super) fn beyond_capacity(
    definitions: &Definitions,
    all: &[Existing],
    found: &Found<'_>,
    limits: &Limits,
) -> Vec<String> {
    let mut counts: HashMap<(Kind, Option<String>), u32> = HashMap::new();
    for one in all {
        *counts.entry((one.kind, one.tenant.clone())).or_default() += 1;
    }
    let new = definitions
        .entries
        .iter()
        .zip(found)
        .filter(|(_, existing)| existing.is_none());
    let beyond = new.filter_map(|(entry, _)| {
        let (most, what) = match entry.kind {
            Kind::Workspace => (limits.max_tenants?, "workspaces"),
            Kind::Consumer => (limits.max_consumers?, "consumers in a workspace"),
            Kind::Producer | Kind::Operator => return None,
        };
        let place = entry
            .parent
            .map(|parent| found[parent].map_or_else(|| parent.to_string(), |w| w.id.clone()));
        let count = counts.entry((entry.kind, place)).or_default();
        *count += 1;
        (*count > most).then(|| {
            format!(
                "{}: this bus holds at most {most} {what}",
                definitions.describe(entry)
            )
        })
    });
    beyond.collect()
}

/// Whether an operator is an enabled admin of all workspaces, once its entry is applied.
pub(super) fn is_admin(entry: Option<&Entry>, existing: Option<&Existing>) -> bool {
    let wanted = entry
        .into_iter()
        .flat_map(|entry| [&entry.settings, &entry.state]);
    let layers: Vec<&Settings> = wanted.chain(existing.map(|one| &one.settings)).collect();
    let setting = |key: &str| layers.iter().find_map(|settings| settings.get(key));
    setting("role").is_none_or(|role| role == "admin")
        && setting("tenants")
            .and_then(Value::as_array)
            .is_none_or(Vec::is_empty)
        && setting("disabled").is_none_or(|disabled| disabled == false)
}
