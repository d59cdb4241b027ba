//! What keeps a relay or a receiver from starting with a file that has just got a partner.

use std::path::Path;

use toml::{Table, Value};

use super::file;
use crate::exit::Failure;
use crate::sender::settings::Purpose;
use crate::text_file;

/// What the default domain of each protocol derives from.
const AS2_ADDRESS: [&str; 2] = ["from", "to"];
const AS4_ADDRESS: [&str; 7] = [
    "from",
    "to",
    "from_type",
    "to_type",
    "service",
    "action",
    "domain",
];

/// Sentences for people.
pub(super) fn of_new_partner(path: &Path, name: &str) -> Vec<String> {
    let faults = match file::read_each(path, Purpose::Receive) {
        Ok((_, faults)) => Vec::from_iter(faults.into_iter().map(Failure::from)),
        Err(failure) => vec![failure],
    };
    let shown = path.display();
    let mut warnings = Vec::from_iter(
        faults
            .iter()
            .map(|fault| format!("nothing starts with {shown} until you correct it: {fault}")),
    );
    // Loading compares only usable partners, and the certificate of a new one often comes later.
    let text = text_file::read(path, file::LONGEST).map(|file| file.text);
    let root = text.unwrap_or_default().parse::<Table>().unwrap_or_default();
    let as2 = with_same_address(&root, name, "as2", &AS2_ADDRESS);
    let as4 = with_same_address(&root, name, "as4", &AS4_ADDRESS);
    let mut others = as2
        .iter()
        .map(|it| ("as2", it))
        .chain(as4.iter().map(|it| ("as4", it)));
    if faults.is_empty()
        && let Some((protocol, (other, _))) = others.find(|(_, (_, table))| table.get("domain").is_none())
    {
        warnings.push(format!(
            "{other} and {name} would share their message ids, so nothing starts with {shown} once both have \
             their certificates: set a different {protocol}.domain for {name}"
        ));
    }
    if let Some((other, _)) = as2.first() {
        warnings.push(format!(
            "{other} has the same AS2 names as {name}, so `storybus receive` cannot use this file: \
             agree on different names, or give the receiver a file with only one of them"
        ));
    }
    warnings
}

/// The other partners whose table of this protocol has the same values for these settings.
fn with_same_address<'a>(
    root: &'a Table,
    name: &str,
    protocol: &str,
    settings: &[&str],
) -> Vec<(&'a String, &'a Value)> {
    let partners = root
        .get("partners")
        .and_then(Value::as_table)
        .into_iter()
        .flatten();
    let (new, mut others): (Vec<_>, Vec<_>) = partners
        .filter_map(|(partner, table)| Some((partner, table.get(protocol)?)))
        .partition(|(partner, _)| *partner == name);
    others.retain(|(_, other)| {
        new.first()
            .is_some_and(|(_, new)| settings.iter().all(|it| new.get(it) == other.get(it)))
    });
    others
}
