//! The settings of single sign-on, and the roles that they give a user.

use std::collections::HashSet;
use std::net::IpAddr;

use http::uri::Authority;
use serde::Deserialize;
use serde_json::Value;
use storybus_core::domain::grants::Grants;
use storybus_core::ops::admin::limits::MAX_TENANTS;
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::{OperatorRole, Rights};

use crate::digest::digest;

/// A session's cookie has so many hashes of groups, of so many characters. Browsers keep 4,096 bytes.
const MAX_GROUPS: usize = 100;
const GROUP_LENGTH: usize = 12;

/// How the console reaches an OpenID Connect provider. `docs/access.md` describes the members.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub(super) issuer: String,
    pub(super) client_id: String,
    pub(super) client_secret: Option<ClientSecret>,
    pub(crate) redirect_url: String,
    #[serde(default = "default_scopes")]
    pub(super) scopes: Vec<String>,
    pub(crate) claim: String,
    #[serde(default)]
    pub(super) trusted_audiences: Vec<String>,
    #[serde(default)]
    pub(super) assume_verified: bool,
    roles: Vec<Mapping>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Mapping {
    value: String,
    role: OperatorRole,
    /// Absent: all. `null` is no list, so a template that lost its value grants nothing.
    #[serde(default, deserialize_with = "list")]
    workspaces: Option<Vec<WorkspaceId>>,
}

fn list<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<WorkspaceId>>, D::Error> {
    let texts = Option::<Vec<String>>::deserialize(deserializer)?.unwrap_or_default();
    let no_id = |_| {
        serde::de::Error::custom("workspaces takes ids, not names; `storybus workspaces list` shows them")
    };
    texts
        .iter()
        .map(|text| text.parse().map_err(no_id))
        .collect::<Result<_, _>>()
        .map(Some)
}

fn default_scopes() -> Vec<String> {
    vec!["email".to_owned(), "profile".to_owned()]
}

/// Whether a host, with or without a port, is this machine.
pub(crate) fn is_loopback(authority: &str) -> bool {
    authority.parse::<Authority>().is_ok_and(|authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host == "localhost"
            || host.ends_with(".localhost")
            || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    })
}

/// Whether the network cannot read what is sent to this address.
pub(super) fn is_private(url: &str) -> bool {
    url.parse::<http::Uri>().is_ok_and(|url| match url.scheme_str() {
        Some("https") => true,
        Some("http") => url.host().is_some_and(is_loopback),
        _ => false,
    })
}

impl Settings {
    /// Reads the settings from JSON.
    ///
    /// # Errors
    ///
    /// What is wrong, without any value of the text: one of them is a secret.
    pub fn parse(json: &str) -> Result<Self, String> {
        let settings: Self = serde_json::from_str(json.trim_start_matches('\u{FEFF}')).map_err(|error| {
            match error.to_string() {
                text if text.starts_with("invalid") => format!(
                    "the value at line {} column {} has the wrong form",
                    error.line(),
                    error.column()
                ),
                text => text,
            }
        })?;
        if !is_private(&settings.issuer) || !is_private(&settings.redirect_url) {
            return Err("issuer and redirect_url must begin with https://".to_owned());
        }
        if !settings.redirect_url.ends_with("/console/sso") {
            return Err("redirect_url must be the address of the bus and end with /console/sso".to_owned());
        }
        if settings.roles.is_empty() {
            return Err("roles needs at least one entry".to_owned());
        }
        for (number, mapping) in (1..).zip(&settings.roles) {
            let count = mapping.workspaces.as_ref().map_or(1, Vec::len);
            if mapping.value.trim().is_empty() {
                return Err(format!("entry {number} of roles has an empty value"));
            } else if !(1..=MAX_TENANTS).contains(&count) {
                return Err(format!(
                    "entry {number} of roles: workspaces must have 1 to {MAX_TENANTS} ids; for all workspaces, leave it out"
                ));
            }
        }
        Ok(settings)
    }

    /// Whether the claim is an address that users may type in themselves.
    pub(super) fn claim_needs_verification(&self) -> bool {
        matches!(self.claim.as_str(), "email" | "phone_number")
    }

    /// The values of the claim. `None` if these claims lack it.
    pub(super) fn values(&self, claims: &Value) -> Option<Vec<String>> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            _ => None,
        };
        Some(match member(claims, &self.claim)? {
            Value::Array(values) => values.iter().filter_map(text).collect(),
            // As ZITADEL lists roles.
            Value::Object(members) => {
                let held = members
                    .iter()
                    .filter(|(_, value)| value.is_object() || **value == true);
                held.map(|(name, _)| name.clone()).collect()
            }
            value => vec![text(value)?],
        })
    }

    /// A value of another provider or claim is another group, so it gives no role after a change.
    fn group(&self, value: &str) -> String {
        let value = match self.claim.as_str() {
            "email" => &value.to_ascii_lowercase(),
            _ => value,
        };
        let mut hash = digest(&[&self.issuer, &self.client_id, &self.claim, value]);
        hash.truncate(GROUP_LENGTH);
        hash
    }

    /// What a session keeps of the claim's values: first those that give a role, in the order of `roles`.
    pub(super) fn groups(&self, values: &[String]) -> Vec<String> {
        let all: Vec<String> = values.iter().map(|value| self.group(value)).collect();
        let mut left: HashSet<&String> = all.iter().collect();
        let mapped = self.roles.iter().map(|mapping| self.group(&mapping.value));
        let ordered = mapped.chain(all.iter().cloned());
        ordered
            .filter(|group| left.remove(group))
            .take(MAX_GROUPS)
            .collect()
    }

    /// The roles of a user with these groups. `None` if no entry of `roles` matches.
    pub(super) fn grants(&self, groups: &[String]) -> Option<Grants> {
        let matching = self
            .roles
            .iter()
            .filter(|mapping| groups.contains(&self.group(&mapping.value)));
        let rights = matching.map(|mapping| Rights {
            role: mapping.role,
            tenants: mapping.workspaces.clone().unwrap_or_default(),
        });
        Grants::of(rights.collect())
    }
}

/// The member with this name. A dot leads into an object, unless it is part of a name.
fn member<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        let mut dots = path.match_indices('.');
        dots.find_map(|(at, _)| member(object.get(&path[..at])?, &path[at + 1..]))
    })
}
