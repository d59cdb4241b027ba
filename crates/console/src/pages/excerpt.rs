//! The lines of a message that violations point to.

use std::collections::BTreeMap;

use storybus_json::{Document, Locator};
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
    let mut locator = Locator::new(text);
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
            .map(|path| locator.nearest_offset(&path))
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
