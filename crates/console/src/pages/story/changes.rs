//! What a snapshot has changed, in lines for an editor.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::words;
use crate::marks::Marked;
use crate::text;
use crate::values::printed;
use crate::zone::Zone;

/// The most lines of one snapshot.
const MOST: usize = 40;
/// The most members of a path. Deeper changes are named by their start.
const DEPTH: usize = 5;
/// These come first, in this order.
const FIRST: [&str; 8] = [
    "headline",
    "story_type",
    "lifecycle",
    "priority",
    "editorial_gates",
    "compliance",
    "assets",
    "story_meaning",
];
/// Members whose values are terms of SOM.
const TERMS: [&str; 10] = [
    "phase",
    "level",
    "story_type",
    "status",
    "state",
    "severity",
    "credibility",
    "confidence",
    "acquisition_state",
    "evidential_position",
];

/// One change.
pub(super) struct Line {
    /// What has changed, such as "Headline" or "Asset".
    pub(super) label: String,
    /// The name of a list's entry.
    pub(super) name: Option<String>,
    /// What happened to it, or which of its members has changed.
    pub(super) what: String,
    pub(super) value: Option<Marked>,
}

pub(super) struct Changes {
    zone: Zone,
    pub(super) lines: Vec<Line>,
    pub(super) more: bool,
}

/// The noun and the name of a list's entry.
type Entry<'a> = Option<(&'static str, &'a str)>;

/// Members that every snapshot changes, or that only repeat another change.
fn is_bookkeeping(name: &str) -> bool {
    name.ends_with("_at") || name.starts_with('_') || matches!(name, "sequence_number" | "previous_phase")
}

/// `None` for a value that is too large for a line.
fn shown(path: &[&str], value: &Value, zone: &Zone) -> Option<String> {
    match value {
        Value::String(term) if path.last().is_some_and(|name| TERMS.contains(name)) => Some(text::term(term)),
        Value::Bool(yes) => Some(if *yes { "yes" } else { "no" }.to_owned()),
        Value::Null => Some(String::new()),
        Value::Array(items) if items.is_empty() => Some(String::new()),
        Value::Array(items) if !items.iter().all(Value::is_string) => None,
        Value::Object(_) => None,
        _ => Some(printed(&value.to_string(), Some(zone))),
    }
}

impl Changes {
    pub(super) fn none(zone: &Zone) -> Self {
        Self {
            zone: zone.clone(),
            lines: Vec::new(),
            more: false,
        }
    }

    /// Compares two payloads.
    pub(super) fn between(before: &Value, after: &Value, zone: &Zone) -> Self {
        let mut changes = Self::none(zone);
        changes.members(None, &mut Vec::new(), before, after);
        changes
    }

    fn add(&mut self, line: impl FnOnce() -> Line) {
        self.more = self.lines.len() == MOST;
        if !self.more {
            self.lines.push(line());
        }
    }

    fn members<'a>(
        &mut self,
        entry: Entry<'_>,
        path: &mut Vec<&'a str>,
        before: &'a Value,
        after: &'a Value,
    ) {
        let names = |value: &'a Value| value.as_object().into_iter().flat_map(|members| members.keys());
        let gone = names(before).filter(|name| after.get(name).is_none());
        let mut names: Vec<_> = names(after)
            .chain(gone)
            .filter(|name| !is_bookkeeping(name))
            .collect();
        names.sort_by_key(|name| {
            let is_minor = !matches!(name.as_str(), "summary" | "status" | "level" | "phase");
            (
                FIRST
                    .iter()
                    .position(|first| first == name)
                    .unwrap_or(FIRST.len()),
                is_minor,
            )
        });
        for name in names {
            path.push(name);
            self.compare(entry, path, &before[name], &after[name]);
            path.pop();
        }
    }

    fn compare<'a>(
        &mut self,
        entry: Entry<'_>,
        path: &mut Vec<&'a str>,
        before: &'a Value,
        after: &'a Value,
    ) {
        if self.more || before == after {
            return;
        }
        if let (None, [name]) = (entry, &path[..])
            && let Some((noun, id)) = words::list(name)
        {
            self.order(name, noun, id, before, after);
            return self.entries(noun, id, before, after);
        }
        let is_object = |value: &Value| value.is_object() || value.is_null();
        if is_object(before) && is_object(after) && path.len() < DEPTH && path[..] != ["extensions"] {
            return self.members(entry, path, before, after);
        }
        let member = words::member(path);
        let (value, verb) = match (shown(path, before, &self.zone), shown(path, after, &self.zone)) {
            (Some(before), Some(after)) if before == after => return,
            (Some(before), Some(after)) if path.last().is_some_and(|name| TERMS.contains(name)) => {
                (Some(Marked::replaced(&before, &after)), "")
            }
            (Some(before), Some(after)) => match Marked::between(&before, &after) {
                Some(marked) => (Some(marked), ""),
                None => (None, "changed in too many places to mark"),
            },
            _ if before.is_null() => (None, "added"),
            _ if after.is_null() => (None, "removed"),
            _ => (None, "changed"),
        };
        self.add(|| match entry {
            Some((noun, name)) => Line {
                label: noun.to_owned(),
                name: Some(name.to_owned()),
                what: format!("{member} {verb}").trim_end().to_owned(),
                value,
            },
            None => Line {
                label: text::capitalised(&member),
                name: None,
                what: verb.to_owned(),
                value,
            },
        });
    }

    /// In SOM the first tag decides the routing. Of other lists, only the fact of a new order is told.
    fn order(&mut self, list: &str, noun: &str, id: &str, before: &Value, after: &Value) {
        let [before, after] = [before, after].map(|list| list.as_array().map_or(&[][..], Vec::as_slice));
        let ids = |list: &[Value]| {
            Vec::from_iter(
                list.iter()
                    .map(|entry| entry.get(id).unwrap_or(entry).to_string()),
            )
        };
        let (old, new) = (ids(before), ids(after));
        let common = |one: &[String], other: &[String]| {
            let other: HashSet<_> = other.iter().collect();
            Vec::from_iter(one.iter().filter(|id| other.contains(id)).cloned())
        };
        let line = |label: String, what: &str, value| Line {
            label,
            name: None,
            what: what.to_owned(),
            value,
        };
        match before.first().zip(after.first()) {
            Some((was, is)) if list == "tags" && old[0] != new[0] => self.add(|| {
                line(
                    "Primary tag".to_owned(),
                    "",
                    Some(Marked::replaced(&words::name(was), &words::name(is))),
                )
            }),
            _ if common(&old, &new) != common(&new, &old) => {
                self.add(|| line(format!("{noun} order"), "changed", None))
            }
            _ => {}
        }
    }

    /// Entries are matched by their ids.
    fn entries<'a>(&mut self, noun: &'static str, id: &str, before: &'a Value, after: &'a Value) {
        let [before, after] = [before, after].map(|list| list.as_array().map_or(&[][..], Vec::as_slice));
        let differing = |one: &'a [Value], other: &'a [Value]| {
            let other: HashSet<_> = other.iter().collect();
            Vec::from_iter(one.iter().filter(|entry| !other.contains(entry)))
        };
        let (before, after) = (differing(before, after), differing(after, before));
        let key = |entry: &Value| entry.get(id).unwrap_or(entry).to_string();
        let mut unmatched: HashMap<_, _> = before.iter().map(|entry| (key(entry), *entry)).collect();
        let whole = |entry: &Value, verb: &str| {
            let details = [
                "/asset_type",
                "/severity",
                "/credibility",
                "/status",
                "/review/state",
            ];
            let details = details
                .into_iter()
                .filter_map(|pointer| words::text_at(entry, pointer));
            let details: Vec<_> = details.map(|term| text::term(term).to_lowercase()).collect();
            Line {
                label: noun.to_owned(),
                name: Some(words::name(entry)),
                what: match details.join(", ") {
                    details if details.is_empty() => verb.to_owned(),
                    details => format!("{verb} ({details})"),
                },
                value: None,
            }
        };
        for entry in after {
            match unmatched.remove(&key(entry)) {
                Some(old) => self.members(Some((noun, &words::name(entry))), &mut Vec::new(), old, entry),
                None => self.add(|| whole(entry, "added")),
            }
        }
        for entry in before.iter().filter(|entry| unmatched.contains_key(&key(entry))) {
            self.add(|| whole(entry, "removed"));
        }
    }
}
