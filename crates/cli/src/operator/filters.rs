//! Warnings about filters that look right and match nothing.

use storybus_protocol::admin::{Producer, system_id_mistake};
use storybus_som::probably_meant_type;

use super::api::Api;
use super::flags;
use crate::example::som_types;
use crate::output;
use crate::output::json::plain;

/// Warns about message types that no message can have, or that look like a slip.
pub(super) fn check_types(patterns: &[String]) {
    for pattern in flags::list(patterns) {
        if let Some(why) = never_published(pattern) {
            output::note(&format!("--type {} matches nothing: {why}", plain(pattern)));
        } else if let Some(meant) = probably_meant_type(pattern) {
            output::note(&format!(
                "--type {} matches nothing of SOM 1.0: you probably mean {}",
                plain(pattern),
                output::quoted(&meant)
            ));
        }
    }
}

/// Warns about topic prefixes that no topic has.
pub(super) fn check_topics(prefixes: &[String]) {
    for prefix in flags::list(prefixes) {
        let why = if let Some((literal, _)) = prefix.split_once('*') {
            format!("a prefix has no wildcards, and the * is taken literally. Give {literal:?}")
        } else if prefix.contains(';') {
            "it is one prefix, not a list. Separate prefixes with commas".to_owned()
        } else if !prefix.starts_with("som.") && !"som.".starts_with(prefix) {
            "every topic begins with som.".to_owned()
        } else {
            continue;
        };
        output::note(&format!(
            "--topic-prefix {} matches nothing: {why}",
            plain(prefix)
        ));
    }
}

/// Warns about a producer's system ids that look like a pattern or a list.
pub(super) fn check_system_ids(ids: &[String]) {
    for id in flags::list(ids) {
        if let Some(why) = system_id_mistake(id) {
            output::note(&format!(
                "--system-id {} matches only a system with exactly this id: {why}",
                plain(id)
            ));
        }
    }
}

/// Warns about systems that no producer of the workspace publishes for.
pub(super) fn check_sources(api: &Api, sources: &[String]) {
    let sources = flags::list(sources);
    if sources.is_empty() {
        return;
    }
    // Without an answer there is no warning: the request itself has succeeded.
    let Ok(producers) = api.all::<Producer>() else {
        return;
    };
    for source in sources {
        if !producers
            .iter()
            .any(|producer| producer.system_ids.iter().any(|id| id == source))
        {
            let why = system_id_mistake(source)
                .map(|why| format!(": {why}"))
                .unwrap_or_default();
            output::note(&format!(
                "--source {} matches nothing yet: no producer of this workspace publishes for this system_id{why}",
                plain(source)
            ));
        }
    }
}

/// Why the bus takes no message of these types. SOM 1.0 reserves the namespaces of its types; others are free to use.
fn never_published(pattern: &str) -> Option<String> {
    let (prefix, is_family) = match pattern.strip_suffix('*') {
        Some(prefix) => (prefix, true),
        None => (pattern, false),
    };
    let matches = |known: &str| known == prefix || (is_family && known.starts_with(prefix));
    let namespace = som_types()
        .filter_map(|known| known.rfind('.').and_then(|dot| known.get(..=dot)))
        .find(|namespace| prefix.starts_with(namespace))?;
    if som_types().any(matches) {
        return None;
    }
    let known: Vec<&str> = som_types().filter(|known| known.starts_with(namespace)).collect();
    Some(format!(
        "SOM 1.0 has no such type, and the bus refuses its messages. In {namespace}* there {} {}",
        if known.len() == 1 { "is" } else { "are" },
        known.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_types_that_the_bus_rejects_are_warned_of() {
        for (pattern, named) in [
            ("story.contxt", "there is story.context"),
            ("system.audi", "there is system.audit"),
            (
                "link.commited",
                "link.committed, link.gate_changed, link.withdrawn",
            ),
            ("telling.start.*", "telling.started"),
            ("skill.warning.lowered", "skill.warning.raised"),
        ] {
            let why = never_published(pattern).unwrap();
            assert!(why.contains(named), "{why}");
        }
        for pattern in [
            "*",
            "story.*",
            "skill.*",
            "skill.run.completed",
            "skill.warning.*",
            "com.example.x",
            "storyboard.made",
            "link.committed",
        ] {
            assert_eq!(never_published(pattern), None, "{pattern}");
        }
    }
}
