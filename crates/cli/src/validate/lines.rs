//! Finds the line on which a part of a message stands.

use std::collections::HashMap;

use serde_json::value::RawValue;
use storybus_core::domain::message::MAX_DEPTH;

/// The lines of one JSON text.
pub(super) struct Lines<'t> {
    text: &'t str,
    /// The offset of each line feed.
    ends: Vec<usize>,
    /// The members or elements of each value that a pointer has passed, by the value's offset.
    children: HashMap<usize, HashMap<String, &'t RawValue>>,
}

impl<'t> Lines<'t> {
    pub(super) fn of(text: &'t str) -> Self {
        Self {
            text,
            ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
            children: HashMap::new(),
        }
    }

    /// How many lines come before this byte. The end of the text is on its last line.
    pub(super) fn before_offset(&self, offset: usize) -> usize {
        let offset = offset.min(self.text.trim_end().len());
        self.ends.partition_point(|end| *end < offset)
    }

    /// The column of this byte, in characters from 1.
    pub(super) fn column_of(&self, offset: usize) -> usize {
        let before = &self.text[..self
            .text
            .floor_char_boundary(offset.min(self.text.trim_end().len()))];
        before.chars().rev().take_while(|it| *it != '\n').count() + 1
    }

    /// How many lines come before the value of a JSON Pointer, or before the nearest parent that exists.
    pub(super) fn before_value(&mut self, pointer: &str) -> usize {
        let mut value = self.text.trim_start();
        for segment in pointer.split('/').skip(1).take(MAX_DEPTH) {
            let name = segment.replace("~1", "/").replace("~0", "~");
            let children = self.children.entry(self.offset_of(value));
            match children.or_insert_with(|| children_of(value)).get(&name) {
                Some(child) => value = child.get(),
                None => break,
            }
        }
        self.before_offset(self.offset_of(value))
    }

    fn offset_of(&self, part: &str) -> usize {
        part.as_ptr().addr() - self.text.as_ptr().addr()
    }
}

/// Of a repeated member name this keeps the last value.
fn children_of(value: &str) -> HashMap<String, &RawValue> {
    if value.starts_with('{') {
        return serde_json::from_str(value).unwrap_or_default();
    }
    let elements: Vec<&RawValue> = serde_json::from_str(value).unwrap_or_default();
    let indexed = elements.into_iter().enumerate();
    indexed.map(|(index, it)| (index.to_string(), it)).collect()
}
