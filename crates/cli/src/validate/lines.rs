//! Finds the line on which a part of a message stands.

use storybus_core::domain::message::MAX_DEPTH;
use storybus_json::Locator;

/// The lines of one JSON text.
pub(super) struct Lines<'t> {
    text: &'t str,
    /// The offset of each line feed.
    ends: Vec<usize>,
    locator: Locator<'t>,
}

impl<'t> Lines<'t> {
    pub(super) fn of(text: &'t str) -> Self {
        Self {
            text,
            ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
            locator: Locator::new(text),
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
        let steps = Vec::from_iter(pointer.split('/').take(1 + MAX_DEPTH));
        let offset = self.locator.nearest_offset(&steps.join("/"));
        self.before_offset(offset)
    }
}
