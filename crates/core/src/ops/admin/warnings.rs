//! What an operator should know of values that are valid and will not do what they look like.

use storybus_protocol::admin::Warning;
use storybus_protocol::admin::system_id_mistake;
use storybus_som::Family;
use storybus_som::probably_meant_type;

use crate::domain::filter::Filter;

/// How every topic begins, by SOM's schema of the envelope.
const TOPIC: &str = "som.";
/// What people put between the entries of a list.
const SEPARATORS: [char; 2] = [',', ';'];

/// The entries of a list that match nothing.
fn unmatched(
    path: &str,
    values: Option<&Vec<String>>,
    why: impl Fn(&str) -> Option<String>,
) -> impl Iterator<Item = Warning> {
    let values = values.into_iter().flatten().enumerate();
    values.filter_map(move |(at, value)| {
        Some(Warning {
            path: format!("{path}/{at}"),
            message: format!("matches no message: {}", why(value)?),
        })
    })
}

/// Of message types: SOM 1.0 keeps the namespaces of its types to itself.
pub(super) fn of_types(values: Option<&Vec<String>>) -> impl Iterator<Item = Warning> {
    unmatched("/message_types", values, |pattern| {
        if Family::reserved_namespace(pattern).is_none() {
            let meant = probably_meant_type(pattern)?;
            return Some(format!("SOM 1.0 has no such type; you probably mean `{meant}`"));
        }
        let namespace = Family::reserved_namespace(pattern)?;
        let matches = |known: &&str| match pattern.strip_suffix('*') {
            Some(prefix) => known.starts_with(prefix),
            None => *known == pattern,
        };
        if Family::TYPES.iter().any(matches) {
            return None;
        }
        let known = Family::TYPES
            .into_iter()
            .filter(|known| known.starts_with(namespace));
        let known: Vec<&str> = known.collect();
        Some(format!(
            "SOM 1.0 has no such type; in {namespace}* it has {}",
            known.join(", ")
        ))
    })
}

/// Of beginnings of topics.
pub(super) fn of_topics(values: Option<&Vec<String>>) -> impl Iterator<Item = Warning> {
    unmatched("/topic_prefixes", values, |prefix| {
        if let Some((literal, _)) = prefix.split_once('*') {
            return Some(format!(
                "a prefix has no wildcards, and the * is taken literally; give `{literal}`"
            ));
        }
        if prefix.contains(SEPARATORS) {
            return Some(format!(
                "`{prefix}` is one prefix, not a list; give each as a separate entry. In the console, write one on each line"
            ));
        }
        let begins = prefix.starts_with(TOPIC) || TOPIC.starts_with(prefix);
        (!begins).then(|| format!("every topic begins with `{TOPIC}`"))
    })
}

/// Of a consumer's sources, or a producer's system ids.
pub(super) fn of_systems(path: &str, values: Option<&Vec<String>>) -> impl Iterator<Item = Warning> {
    unmatched(path, values, |id| {
        let why = system_id_mistake(id)?;
        Some(format!(
            "only a system with exactly the id `{id}` would match: {why}"
        ))
    })
}

/// Of the filter that a consumer has now. Nothing else shows that it receives too little.
#[must_use]
pub fn filter_warnings(filter: &Filter) -> Vec<Warning> {
    let types = filter.message_types.iter().map(ToString::to_string).collect();
    of_types(Some(&types))
        .chain(of_topics(Some(&filter.topic_prefixes)))
        .chain(of_systems("/sources", Some(&filter.sources)))
        .collect()
}
