//! Compares definitions with a bus, and makes the changes. Nothing is ever deleted.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use storybus_protocol::admin::ClientSecret;

use super::conflicts::{Release, beyond_capacity, is_admin, role_releases, system_releases};
use super::file::{Definitions, Faults};
use super::hidden_settings::{self, HIDDEN_SETTINGS};
use super::matching::{Found, Workspace, find, operators_workspaces};
use super::push_headers::{self, PUSH_HEADERS};
use super::registry::{Entry, Existing, Kind, Registry, Settings, inventory, name, workspaces};

const SNAPSHOT_DAYS: &str = "snapshot_days";

/// What happens to a workspace or client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// The bus does not have it.
    Create,
    /// A setting or its secret differs.
    Update,
    /// It is as the file says.
    Unchanged,
    /// It is in a workspace of the file, but not in the file. It stays.
    Unlisted,
}

/// A setting that differs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Difference {
    /// On the bus.
    pub from: Value,
    /// In the file.
    pub to: Value,
}

/// The result for one workspace or client.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Change {
    /// What happens to it.
    pub action: Action,
    /// What it is.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// The name of a producer's or consumer's workspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workspace: Option<String>,
    /// The id of that workspace, once it exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Its id, if it exists or the id is fixed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The settings that an update replaces.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, Difference>,
    /// Whether an update replaces the secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_secret: bool,
    /// The secret that the bus has generated for a new client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<ClientSecret>,
    /// The index of its entry in the definitions. An unlisted client has none.
    #[serde(skip)]
    pub entry: Option<usize>,
}

impl Change {
    fn new(action: Action, kind: Kind, settings: &Settings, workspace: Option<&str>) -> Self {
        Self {
            action,
            kind,
            name: name(settings).to_owned(),
            workspace: workspace.map(str::to_owned),
            tenant: None,
            id: None,
            settings: BTreeMap::new(),
            replaces_secret: false,
            client_secret: None,
            entry: None,
        }
    }

    /// Names it in a message.
    #[must_use]
    pub fn describe(&self) -> String {
        self.kind.describe(&self.name, self.workspace.as_deref())
    }

    /// The argument of an update with these settings.
    fn with(&self, settings: Settings) -> Existing {
        Existing {
            kind: self.kind,
            tenant: self.tenant.clone(),
            id: self.id.clone().unwrap_or_default(),
            settings,
        }
    }
}

/// Why definitions were not applied, or only in part.
#[derive(Debug)]
pub enum Failed<E> {
    /// They conflict with what the bus has. Nothing was changed.
    Conflicts(Faults),
    /// The bus could not be read. Nothing was changed.
    Read(E),
    /// The write to this workspace or client failed. Earlier changes stay.
    Write(String, E),
}

/// What applying definitions would do.
pub struct Plan<'a> {
    entries: &'a [Entry],
    /// One for each entry, then the unlisted clients.
    changes: Vec<Change>,
    /// The indices of the changes, in the order in which they are made.
    order: Vec<usize>,
    releases: Vec<Release>,
    /// The workspaces of the operators, by the index of their entries.
    workspaces: HashMap<usize, Vec<Workspace>>,
    warnings: Vec<String>,
}

/// Compares definitions with a bus. What the bus would refuse is a conflict.
pub async fn plan<'a, R: Registry>(
    definitions: &'a Definitions,
    registry: &mut R,
) -> Result<Plan<'a>, Failed<R::Error>> {
    let (all, mut warnings, mut faults) = (
        inventory(registry).await.map_err(Failed::Read)?,
        Vec::new(),
        Vec::new(),
    );
    let found = find(definitions, &all, &mut warnings).map_err(Failed::Conflicts)?;
    let listed: HashMap<&str, usize> = (found.iter().enumerate())
        .filter_map(|(index, existing)| Some(((*existing)?.id.as_str(), index)))
        .collect();
    let mut plan = Plan {
        entries: &definitions.entries,
        changes: Vec::new(),
        order: Vec::new(),
        releases: system_releases(definitions, &all, &listed, &mut faults),
        workspaces: operators_workspaces(definitions, &all, &found).map_err(Failed::Conflicts)?,
        warnings,
    };
    plan.releases
        .extend(role_releases(definitions, &all, &listed, &mut faults));
    plan.compare(definitions, &all, &found, registry)
        .await
        .map_err(Failed::Read)?;
    plan.keep_omitted_snapshot_days();
    faults.extend(
        plan.refusals(definitions, &all, &found, registry)
            .await
            .map_err(Failed::Read)?,
    );
    if !keeps_an_admin(plan.entries, &all, &found, &listed, registry)
        .await
        .map_err(Failed::Read)?
    {
        faults.push("no admin of all workspaces could log in afterwards; keep one enabled".to_owned());
    }
    Faults::check(faults).map_err(Failed::Conflicts)?;

    // New admins come before others lose that role, and the caller may take away its own rights last.
    let caller = registry.caller();
    plan.order = (0..plan.changes.len()).collect();
    plan.order
        .sort_by_key(|index| match (&plan.entries[*index], found[*index]) {
            (entry, existing) if entry.kind != Kind::Operator || is_admin(Some(entry), existing) => 0,
            (_, Some(existing)) if Some(&existing.id) == caller.as_ref() => 2,
            _ => 1,
        });
    for other in all.iter().filter(|other| !listed.contains_key(other.id.as_str())) {
        if let Some(workspace) = other.tenant.as_deref().and_then(|tenant| listed.get(tenant)) {
            let workspace = Some(name(&plan.entries[*workspace].settings));
            plan.order.push(plan.changes.len());
            plan.changes.push(Change {
                id: Some(other.id.clone()),
                tenant: other.tenant.clone(),
                ..Change::new(Action::Unlisted, other.kind, &other.settings, workspace)
            });
        }
    }
    Ok(plan)
}

/// The bus refuses the change that would leave it without an admin who can log in.
async fn keeps_an_admin<R: Registry>(
    entries: &[Entry],
    all: &[Existing],
    found: &Found<'_>,
    listed: &HashMap<&str, usize>,
    registry: &mut R,
) -> Result<bool, R::Error> {
    let entry_of = |one: &Existing| listed.get(one.id.as_str()).map(|index| &entries[*index]);
    let operators = || all.iter().filter(|one| one.kind == Kind::Operator);
    let loses_role = |one| is_admin(None, Some(one)) && !is_admin(entry_of(one), Some(one));
    let gets_secret = |(entry, existing): (&Entry, &Option<&Existing>)| {
        entry.kind == Kind::Operator
            && is_admin(Some(entry), *existing)
            && (existing.is_none() || entry.secret.is_some())
    };
    if !operators().any(loses_role) || entries.iter().zip(found).any(gets_secret) {
        return Ok(true);
    }
    let admins: Vec<_> = operators()
        .filter(|one| is_admin(entry_of(one), Some(one)))
        .collect();
    for admin in admins {
        if registry.can_log_in(admin).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a setting has a secret, which a [`Difference`] lacks because it is printed.
fn has_secret(key: &str) -> bool {
    key == PUSH_HEADERS || HIDDEN_SETTINGS.contains(&key)
}

/// The settings of an entry that differ on the bus. `known` are the ids of its workspaces.
pub(super) fn differences(
    entry: &Entry,
    existing: &Existing,
    known: &HashSet<&str>,
) -> BTreeMap<String, Difference> {
    // Neither the order of an operator's workspaces counts, nor one that was deleted.
    let (wanted, held) = (workspaces(&entry.settings), workspaces(&existing.settings));
    let has_its_workspaces = wanted.is_empty() == held.is_empty()
        && BTreeSet::from_iter(
            wanted
                .iter()
                .filter(|id| known.contains(*id) || !held.contains(id)),
        ) == BTreeSet::from_iter(held.iter().filter(|id| known.contains(*id)));
    let settings = entry.settings.iter().chain(&entry.state);
    settings
        .filter(|(key, _)| (*key != "tenants" || !has_its_workspaces) && !has_secret(key))
        // An older bus lacks some settings, and behaves as their defaults say.
        .filter(|(key, to)| existing.settings.contains_key(*key) || !entry.kind.is_default(key, to))
        .filter_map(|(key, to)| {
            let from = existing.settings.get(key).cloned().unwrap_or_default();
            (from != *to).then(|| (key.clone(), Difference { from, to: to.clone() }))
        })
        .chain(
            push_headers::change(&entry.settings, existing)
                .map(|(from, to)| (PUSH_HEADERS.to_owned(), Difference { from, to })),
        )
        .chain(HIDDEN_SETTINGS.into_iter().filter_map(|key| {
            let (from, to) = hidden_settings::change(key, &entry.settings, existing)?;
            Some((key.to_owned(), Difference { from, to }))
        }))
        .collect()
}

impl Plan<'_> {
    /// An entry with the ids of an operator's workspaces. Until one is created, its name stands in.
    fn resolved(&self, index: usize) -> Entry {
        let mut entry = self.entries[index].clone();
        if let Some(workspaces) = self.workspaces.get(&index) {
            let ids = workspaces.iter().map(|workspace| match workspace {
                Workspace::Existing(id) => id.clone(),
                Workspace::New(at) => self.changes[*at]
                    .id
                    .clone()
                    .unwrap_or_else(|| format!("{} (new)", self.changes[*at].name)),
            });
            entry.settings.insert("tenants".to_owned(), ids.collect());
        }
        entry
    }

    /// Adds the change of each entry.
    async fn compare<R: Registry>(
        &mut self,
        definitions: &Definitions,
        all: &[Existing],
        found: &Found<'_>,
        registry: &mut R,
    ) -> Result<(), R::Error> {
        let known = all.iter().filter(|one| one.kind == Kind::Workspace);
        let known: HashSet<&str> = known.map(|one| one.id.as_str()).collect();
        for (index, (entry, existing)) in self.entries.iter().zip(found).enumerate() {
            let mut change = Change::new(
                Action::Create,
                entry.kind,
                &entry.settings,
                definitions.workspace_of(entry),
            );
            change.tenant = entry.parent.and_then(|parent| Some(found[parent]?.id.clone()));
            change.entry = Some(index);
            change.id.clone_from(&entry.id);
            if let Some(existing) = existing {
                change.id = Some(existing.id.clone());
                change.settings = differences(&self.resolved(index), existing, &known);
                if let Some(secret) = &entry.secret {
                    change.replaces_secret = !registry.has_secret(existing, secret).await?;
                }
                let same = change.settings.is_empty() && !change.replaces_secret;
                change.action = if same { Action::Unchanged } else { Action::Update };
            }
            if change
                .settings
                .get("push_url")
                .is_some_and(|url| url.to.is_null())
            {
                self.warnings.push(format!(
                    "{}: removing push_url deletes its signing secret; a later endpoint gets a new one",
                    change.describe()
                ));
            }
            self.changes.push(change);
        }
        Ok(())
    }

    /// What the limits of this bus do not allow.
    async fn refusals<R: Registry>(
        &self,
        definitions: &Definitions,
        all: &[Existing],
        found: &Found<'_>,
        registry: &mut R,
    ) -> Result<Vec<String>, R::Error> {
        let mut faults = Vec::new();
        for ((entry, existing), change) in self.entries.iter().zip(found).zip(&self.changes) {
            let mut missing = hidden_settings::without_secret(&entry.settings, *existing);
            missing.extend(push_headers::without_value(&entry.settings, *existing));
            faults.extend(
                missing
                    .iter()
                    .map(|fault| format!("{}: {fault}", change.describe())),
            );
            if existing.is_none() && entry.kind == Kind::Operator && !entry.settings.contains_key("role") {
                faults.push(format!(
                    "{}: role: a new operator needs one; write viewer, reader, operator or admin",
                    change.describe()
                ));
            }
        }
        let limits = registry.limits().await?;
        faults.extend(beyond_capacity(definitions, all, found, &limits));
        for (entry, change) in self.entries.iter().zip(&self.changes) {
            let mut written = entry.settings.clone();
            written.retain(|key, _| change.action == Action::Create || change.settings.contains_key(key));
            let mut own = entry.faults_on(&written, &limits);
            if let (Action::Create, Kind::Workspace, Some(id)) = (change.action, entry.kind, &entry.id)
                && registry.has_history(id).await?
            {
                own.push("a deleted workspace had this id; choose another id".to_owned());
            }
            faults.extend(own.iter().map(|fault| format!("{}: {fault}", change.describe())));
        }
        Ok(faults)
    }

    /// Leaves `snapshot_days` as it is where the file omits it, with a warning: a shorter time deletes last snapshots
    /// within seconds.
    fn keep_omitted_snapshot_days(&mut self) {
        for change in &mut self.changes {
            let Some(days) = change
                .settings
                .get(SNAPSHOT_DAYS)
                .filter(|days| days.to.is_null())
            else {
                continue;
            };
            self.warnings.push(format!(
                "{}: the file omits {SNAPSHOT_DAYS}, so the bus keeps its own value. Add `{SNAPSHOT_DAYS} = {}` to the file, \
                 or reset it with storybus workspaces update --snapshot-days 0, which can delete last snapshots",
                change.describe(),
                days.from
            ));
            change.settings.remove(SNAPSHOT_DAYS);
            if change.settings.is_empty() {
                change.action = Action::Unchanged;
            }
        }
    }

    /// The changes, in the order in which they are made.
    #[must_use]
    pub fn changes(&self) -> Vec<&Change> {
        self.order.iter().map(|index| &self.changes[*index]).collect()
    }

    /// What may not be meant, although it can be applied.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Makes the changes. `done` gets each one at once, with the client's fixed secret if it has
    /// one, so that a later failure loses no generated secret.
    pub async fn apply<R: Registry>(
        mut self,
        registry: &mut R,
        mut done: impl FnMut(&Change, Option<&ClientSecret>) -> Result<(), R::Error> + Send,
    ) -> Result<(), Failed<R::Error>> {
        for (index, settings) in std::mem::take(&mut self.releases) {
            let change = &self.changes[index];
            let released = registry.update(&change.with(settings)).await;
            released.map_err(|error| Failed::Write(change.describe(), error))?;
        }
        for index in std::mem::take(&mut self.order) {
            let entry = (index < self.entries.len()).then(|| self.resolved(index));
            if let Some(parent) = entry.as_ref().and_then(|entry| entry.parent) {
                self.changes[index].tenant = self.changes[parent].id.clone();
            }
            let change = &mut self.changes[index];
            let result = match &entry {
                Some(entry) => write(registry, entry, change, &mut done).await,
                None => done(change, None),
            };
            result.map_err(|error| Failed::Write(change.describe(), error))?;
        }
        Ok(())
    }
}

async fn write<R: Registry>(
    registry: &mut R,
    entry: &Entry,
    change: &mut Change,
    done: &mut (impl FnMut(&Change, Option<&ClientSecret>) -> Result<(), R::Error> + Send),
) -> Result<(), R::Error> {
    let fixed = entry.secret.as_ref();
    if change.action == Action::Create {
        let created = registry.create(change.tenant.as_deref(), entry).await?;
        change.id = Some(created.id);
        change.client_secret = created.secret.filter(|_| fixed.is_none());
        done(change, fixed)?;
        // Only an update can pause or disable.
        if entry.state.values().any(|state| *state == true) {
            registry.update(&change.with(entry.state.clone())).await?;
        }
        return Ok(());
    }
    if let Some((difference, ids)) = change
        .settings
        .get_mut("tenants")
        .zip(entry.settings.get("tenants"))
    {
        difference.to = ids.clone();
    }
    let changed = change
        .settings
        .iter()
        .map(|(key, difference)| match entry.settings.get(key) {
            Some(value) if has_secret(key) => (key.clone(), value.clone()),
            _ => (key.clone(), difference.to.clone()),
        });
    let changed = change.with(changed.collect());
    if !changed.settings.is_empty() {
        registry.update(&changed).await?;
    }
    if let Some(secret) = fixed.filter(|_| change.replaces_secret) {
        registry.set_secret(&changed, secret).await?;
    }
    done(change, fixed)
}
