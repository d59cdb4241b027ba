//! The difference between two snapshots, member by member.

use std::collections::{HashMap, HashSet};
use storybus_protocol::admin::{Change, Difference};

use storybus_json::{Array, Kind, Value};

/// The most changes of a difference.
const MAX_CHANGES: usize = 200;
/// The most bytes of one name or id in a path.
const MAX_NAME: usize = 100;

type Entries<'d> = Vec<(&'d str, Value<'d>)>;

/// Compares two payloads. The order of members does not count. A new order of list entries with ids is no change,
/// and is reported separately.
#[must_use]
pub fn difference<'d>(before: Value<'d>, after: Value<'d>) -> Difference {
    let mut found = Difference::default();
    compare(&mut found, &mut Vec::new(), Some(before), Some(after));
    found
}

fn compare<'d>(
    found: &mut Difference,
    path: &mut Vec<&'d str>,
    before: Option<Value<'d>>,
    after: Option<Value<'d>>,
) {
    if let Some((old, new)) = before.zip(after).and_then(entries) {
        if before.and_then(Value::as_array).is_some() {
            compare_order(found, path, &old, &new);
        }
        let mut unmatched: HashMap<_, _> = old.iter().copied().collect();
        for (name, value) in new {
            path.push(name);
            compare(found, path, unmatched.remove(name), Some(value));
            path.pop();
        }
        for (name, value) in old.into_iter().filter(|(name, _)| unmatched.contains_key(name)) {
            path.push(name);
            compare(found, path, Some(value), None);
            path.pop();
        }
        return;
    }
    if before.map(canonical) == after.map(canonical) {
        return;
    }
    found.more = found.changes.len() == MAX_CHANGES;
    if !found.more {
        found.changes.push(Change {
            path: path.iter().map(|name| start(name, MAX_NAME)).collect(),
            before: before.map(shown),
            after: after.map(shown),
        });
    }
}

fn compare_order(found: &mut Difference, path: &[&str], old: &Entries<'_>, new: &Entries<'_>) {
    let common = |own: &Entries<'_>, other: &Entries<'_>| {
        let other: HashSet<_> = other.iter().map(|(id, _)| *id).collect();
        let ids = own.iter().filter(|(id, _)| other.contains(id));
        serde_json::Value::from_iter(ids.map(|(id, _)| *id)).to_string()
    };
    let (before, after) = (common(old, new), common(new, old));
    if before != after && found.reordered.len() < MAX_CHANGES {
        found.reordered.push(Change {
            path: path.iter().map(|name| start(name, MAX_NAME)).collect(),
            before: Some(before),
            after: Some(after),
        });
    }
}

/// The named parts of two values, if both are objects or lists with ids.
fn entries<'d>((before, after): (Value<'d>, Value<'d>)) -> Option<(Entries<'d>, Entries<'d>)> {
    match (before.kind(), after.kind()) {
        (Kind::Object(old), Kind::Object(new)) => Some((old.iter().collect(), new.iter().collect())),
        (Kind::Array(old), Kind::Array(new)) => {
            let first = old.iter().chain(new.iter()).next()?.as_object()?;
            let ids = first
                .iter()
                .map(|(name, _)| name)
                .filter(|name| name.ends_with("_id"));
            let mut candidates = ["assertion_id", "asset_id"].into_iter().chain(ids.take(2));
            candidates.find_map(|id| by_id(old, id).zip(by_id(new, id)))
        }
        _ => None,
    }
}

/// The entries of a list, if each has a different text in this member.
fn by_id<'d>(list: Array<'d>, member: &str) -> Option<Entries<'d>> {
    let mut seen = HashSet::new();
    let named = list.iter().map(|entry| {
        let id = entry.get(member)?.as_str()?;
        seen.insert(id).then_some((id, entry))
    });
    named.collect()
}

fn canonical(value: Value<'_>) -> String {
    let mut text = Vec::new();
    value.write_canonical(&mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// A value as JSON text. Its numbers stay as they were sent: the canonical form of 1.5 is 15e-1.
fn shown(value: Value<'_>) -> String {
    match value.kind() {
        Kind::Number(number) => number.text().to_owned(),
        Kind::Array(list) => format!("[{}]", Vec::from_iter(list.iter().map(shown)).join(",")),
        Kind::Object(object) => {
            let members = object
                .iter()
                .map(|(name, value)| format!("{}:{}", serde_json::Value::from(name), shown(value)));
            format!("{{{}}}", Vec::from_iter(members).join(","))
        }
        _ => canonical(value),
    }
}

fn start(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes)])
}
