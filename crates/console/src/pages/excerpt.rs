//! The lines of a message that violations point to.

use std::collections::{BTreeMap, HashMap};

use serde_json::value::RawValue;
use storybus_json::Document;
use storybus_protocol::Violation;

use crate::text;

/// The lines before and after a marked one.
const CONTEXT: usize = 2;
/// The characters of a line that are shown.
const WIDTH: usize = 200;

pub(super) struct Line<'a> {
    pub(super) number: usize,
    pub(super) text: String,
    pub(super) violations: Vec<&'a Violation>,
}

/// Finds values in the text of a document. It reads each object and array on the way once.
struct Locator<'a> {
    text: &'a str,
    entries: HashMap<usize, HashMap<String, &'a RawValue>>,
}

impl<'a> Locator<'a> {
    /// Where the value of a JSON Pointer begins, or else the nearest value around it.
    fn offset(&mut self, pointer: &str) -> usize {
        let start = self.text.as_ptr().addr();
        let mut value = self.text.trim_start();
        for name in pointer.split('/').skip(1) {
            let entries = self
                .entries
                .entry(value.as_ptr().addr())
                .or_insert_with(|| Self::entries_of(value));
            match entries.get(&name.replace("~1", "/").replace("~0", "~")) {
                Some(inner) => value = inner.get(),
                None => break,
            }
        }
        value.as_ptr().addr() - start
    }

    fn entries_of(value: &'a str) -> HashMap<String, &'a RawValue> {
        serde_json::from_str(value).unwrap_or_else(|_| {
            let items: Vec<&RawValue> = serde_json::from_str(value).unwrap_or_default();
            items
                .into_iter()
                .enumerate()
                .map(|(n, item)| (n.to_string(), item))
                .collect()
        })
    }
}

/// The path of an unknown or a forbidden member is that of its object, and the message names the member.
fn place(violation: &Violation) -> Option<String> {
    let path = violation.path.as_ref()?;
    let member =
        violation.message.split('`').nth(1).filter(|_| {
            violation.rule.ends_with(".additionalProperties") || violation.rule.ends_with(".not")
        });
    Some(member.map_or_else(|| path.clone(), |member| format!("{path}/{member}")))
}

/// The marked lines with their context. A violation without a place belongs to the first line.
pub(super) fn lines<'a>(text: &str, violations: &'a [Violation]) -> Vec<Line<'a>> {
    let broken_at = Document::parse(text.as_bytes()).map_or_else(
        |error| Some(error.offset),
        |document| document.illegal_character(),
    );
    let starts: Vec<usize> = [0]
        .into_iter()
        .chain(text.match_indices('\n').map(|(at, _)| at + 1))
        .collect();
    let mut locator = Locator {
        text,
        entries: HashMap::new(),
    };
    let mut lines = BTreeMap::new();
    let line = |index: usize, from: usize| {
        let rest = text[from..].lines().next().unwrap_or_default();
        let lead = if from > starts[index] { "…" } else { "" };
        Line {
            number: index + 1,
            text: format!("{lead}{}", text::cut(rest, WIDTH)),
            violations: Vec::new(),
        }
    };
    for violation in violations {
        let offset = place(violation)
            .map(|path| locator.offset(&path))
            .or(broken_at)
            .unwrap_or(0);
        let index = starts.partition_point(|start| *start <= offset) - 1;
        for (near, start) in starts
            .iter()
            .enumerate()
            .take(index + CONTEXT + 1)
            .skip(index.saturating_sub(CONTEXT))
        {
            lines.entry(*start).or_insert_with(|| line(near, *start));
        }
        // In a long line, such as that of a message without line breaks, each place gets a row.
        let from = if offset - starts[index] < WIDTH {
            starts[index]
        } else {
            text.floor_char_boundary(offset - WIDTH / 4)
        };
        lines
            .entry(from)
            .or_insert_with(|| line(index, from))
            .violations
            .push(violation);
    }
    lines.into_values().collect()
}
