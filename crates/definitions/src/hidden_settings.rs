//! Compares the settings that have a secret: `notice_url`, `notice_secret` and `push_oauth2`.
//!
//! A bus answers such a setting without its secret, and has the secret's digest in `SETTING_digest`. A file
//! that has the setting as the bus answers it keeps the stored secret.

use serde_json::Value;
use storybus_core::domain::networks::{is_same_origin, origin_of};
use storybus_core::domain::notice_address::NoticeAddress;
use storybus_core::domain::push_header::PushHeader;
use storybus_core::ops::admin::notice_settings::{NEEDS_WHOLE_SECRET, NEEDS_WHOLE_URL};
use storybus_core::ops::admin::oauth2_settings::NEEDS_SECRET;
use storybus_protocol::admin::HIDDEN_NOTICE_SECRET;

use super::registry::{Existing, Settings};

pub(super) const NOTICE_URL: &str = "notice_url";
const NOTICE_SECRET: &str = "notice_secret";
pub(super) const PUSH_OAUTH2: &str = "push_oauth2";
pub(super) const HIDDEN_SETTINGS: [&str; 3] = [NOTICE_URL, NOTICE_SECRET, PUSH_OAUTH2];
const NEW_VALUE: &str = "(a new value)";

/// A file's setting as a bus would answer it, and its secret if the file has that.
fn split<'a>(key: &str, value: &'a Value) -> (Value, Option<&'a str>) {
    match (key, value) {
        (NOTICE_URL, Value::String(url)) if !NoticeAddress::is_origin(url) => {
            (origin_of(url).into(), Some(url))
        }
        (NOTICE_SECRET, Value::String(secret)) if secret != HIDDEN_NOTICE_SECRET => {
            (HIDDEN_NOTICE_SECRET.into(), Some(secret))
        }
        (PUSH_OAUTH2, Value::Object(credentials)) => {
            let mut shown = credentials.clone();
            shown.retain(|name, value| name != "client_secret" && *value != serde_json::json!({}));
            (shown.into(), value["client_secret"].as_str())
        }
        _ => (value.clone(), None),
    }
}

/// The digest of the secret that the bus would keep for this setting. It keeps none for another host.
fn kept_digest<'a>(key: &str, wanted: &Settings, existing: &'a Existing) -> Option<&'a str> {
    let stored = &existing.settings;
    let (new, old) = (wanted.get(key)?, stored.get(key)?);
    let has_same_origin = |new: &Value, old: &Value| Some(is_same_origin(new.as_str()?, old.as_str()?));
    let is_kept = match key {
        NOTICE_URL => has_same_origin(new, old)?,
        PUSH_OAUTH2 => {
            has_same_origin(&new["token_url"], &old["token_url"])?
                && has_same_origin(wanted.get("push_url")?, stored.get("push_url")?)?
        }
        _ => true,
    };
    let digest = stored.get(&format!("{key}_digest")).and_then(Value::as_str);
    is_kept.then(|| digest.unwrap_or_default())
}

/// The setting before and after, without its secret, if they differ.
pub(super) fn change(key: &str, wanted: &Settings, existing: &Existing) -> Option<(Value, Value)> {
    let (mut to, secret) = split(key, wanted.get(key)?);
    let digest = secret.map(|secret| PushHeader::digest(&existing.id, secret));
    if digest.is_some_and(|digest| kept_digest(key, wanted, existing) != Some(&digest)) {
        match &mut to {
            Value::String(text) => *text = format!("{text} {NEW_VALUE}"),
            credentials => credentials["client_secret"] = NEW_VALUE.into(),
        }
    }
    let from = existing.settings.get(key).cloned().unwrap_or_default();
    (from != to).then_some((from, to))
}

/// The faults of the settings whose secret neither the file nor the bus has.
pub(super) fn without_secret(wanted: &Settings, existing: Option<&Existing>) -> Vec<String> {
    let settings = [
        (NOTICE_URL, "", NEEDS_WHOLE_URL),
        (NOTICE_SECRET, "", NEEDS_WHOLE_SECRET),
        (PUSH_OAUTH2, "/client_secret", NEEDS_SECRET),
    ];
    let faults = settings.into_iter().filter_map(|(key, member, why)| {
        let (_, secret) = split(key, wanted.get(key).filter(|value| !value.is_null())?);
        let kept = existing.and_then(|existing| kept_digest(key, wanted, existing));
        secret.or(kept).is_none().then(|| format!("{key}{member}: {why}"))
    });
    faults.collect()
}
