//! Compares a consumer's push headers with those on a bus, which tells only their names and digests.

use serde_json::Value;
use storybus_core::domain::networks::is_same_origin;
use storybus_core::domain::push_header::PushHeader;

use super::registry::{Existing, Settings, texts};

pub(super) const PUSH_HEADERS: &str = "push_headers";

fn headers(settings: &Settings) -> impl Iterator<Item = (&str, Option<&str>)> {
    let lines = texts(settings, PUSH_HEADERS).into_iter();
    lines.filter_map(|line| PushHeader::parse(line).ok())
}

/// The digest of a header that the consumer would keep. It keeps none for another host.
fn kept<'a>(name: &str, wanted: &Settings, existing: &'a Existing) -> Option<&'a str> {
    let [new, old] =
        [wanted, &existing.settings].map(|settings| settings.get("push_url").and_then(Value::as_str));
    let names = texts(&existing.settings, PUSH_HEADERS);
    let place = names.iter().position(|other| other.eq_ignore_ascii_case(name))?;
    let digests = texts(&existing.settings, "push_header_digests");
    is_same_origin(new?, old?).then(|| digests.get(place).copied().unwrap_or_default())
}

/// The headers before and after, without their values, if they differ.
pub(super) fn change(wanted: &Settings, existing: &Existing) -> Option<(Value, Value)> {
    let shown = |(name, value): (&str, Option<&str>)| {
        let digest = value.map(|value| PushHeader::digest(&existing.id, value));
        match digest.is_none_or(|digest| kept(name, wanted, existing) == Some(&digest)) {
            true => name.to_owned(),
            false => format!("{name}: (a new value)"),
        }
    };
    let (from, to) = (
        texts(&existing.settings, PUSH_HEADERS),
        Vec::from_iter(headers(wanted).map(shown)),
    );
    (from != to).then(|| (from.into(), to.into()))
}

/// The fault of a header whose value neither the file nor the bus has.
pub(super) fn without_value(wanted: &Settings, existing: Option<&Existing>) -> Option<String> {
    let is_kept = |name: &str| existing.is_some_and(|existing| kept(name, wanted, existing).is_some());
    let (name, _) = headers(wanted).find(|(name, value)| value.is_none() && !is_kept(name))?;
    Some(format!(
        "push_headers: the bus has no value of {name} for this host; write `{name}: value`"
    ))
}
