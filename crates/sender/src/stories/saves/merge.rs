//! Applies a program's changes to a snapshot that other systems may have changed too.
//!
//! It is a three-way merge. `base` is the program's last state, `ours` its present state, and `theirs` the payload
//! of the story's last snapshot. If both sides have changed a value, ours wins.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use storybus_protocol::StoryType;

use crate::stories::state::{Members, WATCHED_LISTS, empty_form, invalidated_asset, text};

const INVALIDATED: &str = "INVALIDATED";

pub(super) fn story_type(payload: &Members) -> Option<StoryType> {
    StoryType::parse(text(payload, "story_type"))
}

pub(super) fn merge(base: &Members, ours: &Members, theirs: &Members) -> Members {
    let has_ended = |payload| story_type(payload).is_some_and(StoryType::is_terminal);
    if has_ended(theirs) && !has_ended(ours) {
        // The builder refuses a live state of an ended story.
        return ours.clone();
    }
    let is_takedown = |payload| story_type(payload).is_some_and(StoryType::is_takedown);
    if is_takedown(theirs) && !is_takedown(base) && !is_takedown(ours) {
        // The program archives a story of whose takedown it does not know. Its text must not come back.
        return theirs.clone();
    }
    let mut merged = Members::new();
    for name in names(ours, theirs) {
        let (base, theirs) = (base.get(name), theirs.get(name));
        // A list or an object that the program has dropped may still have the entries of others.
        let emptied = base.and_then(|_| empty_form(name));
        let ours = ours.get(name).or(emptied.as_ref());
        let id = WATCHED_LISTS.iter().find(|(_, list, _)| list == name);
        let value = match (ours, theirs, id) {
            (Some(Value::Array(own)), Some(Value::Array(others)), Some((.., id))) if ours != base => {
                let base = base.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                Some(merge_entries(id, base, own, others).into())
            }
            _ => merge_value(base, ours, theirs),
        };
        merged.extend(value.map(|value| (name.clone(), value)));
    }
    if base.is_empty() {
        keep_invalidations(&mut merged, theirs);
    }
    if is_takedown(ours) && !is_takedown(theirs) {
        merged.insert("story_type".to_owned(), text(ours, "story_type").into());
    }
    merged
}

/// Without a last state, nothing shows that the program wants back an asset which another system has invalidated.
fn keep_invalidations(merged: &mut Members, theirs: &Members) {
    let assets = theirs
        .get("assets")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let invalidated = assets.filter(|it| it["status"] == INVALIDATED);
    let ids = HashSet::<_>::from_iter(invalidated.filter_map(|it| it["asset_id"].as_str()));
    let own = merged
        .get_mut("assets")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    for asset in own.filter(|it| it["asset_id"].as_str().is_some_and(|id| ids.contains(id))) {
        asset["status"] = INVALIDATED.into();
    }
}

fn names<'a>(ours: &'a Members, theirs: &'a Members) -> impl Iterator<Item = &'a String> {
    ours.keys()
        .chain(theirs.keys().filter(|name| !ours.contains_key(*name)))
}

/// `None` is a missing member or entry.
fn merge_value(base: Option<&Value>, ours: Option<&Value>, theirs: Option<&Value>) -> Option<Value> {
    match (ours, theirs) {
        _ if theirs == base => ours.cloned(),
        _ if ours == base => theirs.cloned(),
        (Some(Value::Object(ours)), Some(Value::Object(theirs))) => {
            let member = |name: &String| {
                let base = base.and_then(|base| base.get(name));
                Some((name.clone(), merge_value(base, ours.get(name), theirs.get(name))?))
            };
            Some(Value::Object(names(ours, theirs).filter_map(member).collect()))
        }
        _ => ours.cloned(),
    }
}

/// An entry's id, and how many entries before it have the same. SOM lets an id repeat.
type EntryKey<'a> = (Option<&'a str>, usize);

fn with_keys<'a>(id: &str, entries: impl IntoIterator<Item = &'a Value>) -> Vec<(EntryKey<'a>, &'a Value)> {
    let mut seen = HashMap::<_, usize>::new();
    let with_key = |entry: &'a Value| {
        let id = entry[id].as_str();
        let count = seen.entry(id).or_default();
        *count += 1;
        ((id, *count - 1), entry)
    };
    entries.into_iter().map(with_key).collect()
}

/// Our entries in our order, and then those that only they have.
fn merge_entries(id: &str, base: &[Value], ours: &[Value], theirs: &[Value]) -> Vec<Value> {
    // The builder writes the entries of lost assets again, in the same order as for the libraries' `save`.
    let known = HashSet::<_>::from_iter(base.iter().map(|it| it[id].as_str()));
    let theirs = theirs
        .iter()
        .filter(|it| !is_lost_asset(it) || known.contains(&it[id].as_str()));
    let (ours, theirs) = (with_keys(id, ours), with_keys(id, theirs));
    let [in_base, in_ours, in_theirs] =
        [with_keys(id, base), ours.clone(), theirs.clone()].map(HashMap::<_, _>::from_iter);
    let only_theirs = theirs.iter().filter(|(key, _)| !in_ours.contains_key(key));
    ours.iter()
        .chain(only_theirs)
        .filter_map(|(key, _)| {
            let [base, ours, theirs] = [&in_base, &in_ours, &in_theirs].map(|side| side.get(key).copied());
            merge_value(base, ours, theirs)
        })
        .collect()
}

fn is_lost_asset(entry: &Value) -> bool {
    let names = entry["asset_id"].as_str().zip(entry["asset_type"].as_str());
    names.is_some_and(|(id, kind)| *entry == invalidated_asset(id, kind))
}
