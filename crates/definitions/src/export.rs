//! Writes a bus's workspaces and clients as a definitions file.

use std::collections::{HashMap, HashSet};

use anyhow::Context as _;
use serde_json::Value;
use storybus_core::ops::admin::without_key;

use super::format::{Definable, Defined, File, STATE, without_nulls};
use super::hidden_settings::{NOTICE_URL, PUSH_OAUTH2};
use super::push_headers::PUSH_HEADERS;
use super::registry::{Existing, Kind, name, texts, workspaces};

/// The syntax of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// TOML.
    Toml,
    /// JSON.
    Json,
}

/// A definitions file.
pub struct Export {
    /// Its content.
    pub text: String,
    /// What it leaves out, and what must not be shared.
    pub warnings: Vec<String>,
}

/// Writes workspaces and clients sorted by name. Without `ids`, only those that share their name
/// have one, and operators name the other workspaces by name.
pub fn export(all: &[Existing], format: Format, ids: bool) -> anyhow::Result<Export> {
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
    let (existing, mut operators, mut warnings) = (
        group(Kind::Workspace, None),
        group(Kind::Operator, None),
        Vec::new(),
    );
    let known: HashSet<&str> = existing.iter().map(|workspace| workspace.id.as_str()).collect();
    // Without its deleted workspaces, its list would be empty, and that means all.
    operators.retain(|operator| {
        let own = workspaces(&operator.settings);
        let has_rights = own.is_empty() || own.iter().any(|id| known.contains(id));
        let described = || Kind::Operator.describe(name(&operator.settings), None);
        warnings.extend(
            (!has_rights).then(|| format!("{} is left out: all its workspaces were deleted", described())),
        );
        has_rights
    });
    let has_key = |one: &Existing| {
        let url = one.settings.get("push_url").and_then(Value::as_str);
        url.is_some_and(|url| without_key(url).ends_with('…'))
    };
    if all.iter().any(has_key) {
        warnings.push(
            "the file has whole push URLs and token URLs; if one has a key, keep the file secret".to_owned(),
        );
    }
    if all
        .iter()
        .any(|one| !texts(&one.settings, PUSH_HEADERS).is_empty())
    {
        warnings.push("push_headers has names only; for another bus, write each as `Name: value`".to_owned());
    }
    let is_used = |setting| all.iter().any(|one| one.settings.contains_key(setting));
    if is_used(PUSH_OAUTH2) {
        warnings.push("push_oauth2 lacks its client_secret; for another bus, add it".to_owned());
    }
    if is_used(NOTICE_URL) {
        let why =
            "notice_url has only the host; for another bus, write the whole address and any notice_secret";
        warnings.push(why.to_owned());
    }
    let mut file = File {
        workspaces: entries(&existing, ids)?,
        operators: entries(&operators, ids)?,
    };
    let mut references = HashMap::new();
    for (workspace, existing) in file.workspaces.iter_mut().zip(existing) {
        workspace.producers = entries(&group(Kind::Producer, Some(&existing.id)), ids)?;
        workspace.consumers = entries(&group(Kind::Consumer, Some(&existing.id)), ids)?;
        let by_name = workspace.id.is_none() && !known.contains(workspace.name.as_str());
        references.insert(&existing.id, if by_name { &workspace.name } else { &existing.id });
    }
    for tenants in file
        .operators
        .iter_mut()
        .filter_map(|operator| operator.members.tenants.as_mut())
    {
        *tenants = tenants
            .iter()
            .filter_map(|id| Some((*references.get(id)?).clone()))
            .collect();
        tenants.sort();
    }
    let text = match format {
        Format::Toml => toml::to_string(&file).context(
            "TOML cannot hold null or a very large number, as a registration may have; export JSON instead",
        )?,
        Format::Json => format!("{:#}\n", without_nulls(&file)),
    };
    Ok(Export { text, warnings })
}

fn entries<M: Definable>(sorted: &[&Existing], ids: bool) -> serde_json::Result<Vec<Defined<M>>> {
    let mut entries = Vec::new();
    for namesakes in sorted.chunk_by(|a, b| name(&a.settings) == name(&b.settings)) {
        for one in namesakes {
            // An answer also has ids and times, and a newer bus may have more settings.
            let is_known =
                |key: &str, value: &Value| M::deserialize(&serde_json::json!({key: value})).is_ok();
            let mut settings = one.settings.clone();
            settings.retain(|key, value| {
                let is_unset = value.is_null()
                    || (key == PUSH_HEADERS && *value == Value::Array(Vec::new()))
                    || (STATE.contains(&key.as_str()) && *value == false);
                !is_unset && is_known(key, value)
            });
            if ids || namesakes.len() > 1 {
                settings.insert("id".to_owned(), one.id.as_str().into());
            }
            entries.push(serde_json::from_value(settings.into())?);
        }
    }
    Ok(entries)
}
