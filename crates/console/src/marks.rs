//! A text with the words marked that have changed.

use askama::Template;
use similar::{Algorithm, DiffTag, capture_diff_slices};

use crate::text;

/// The most words and spaces from a text's first change to its last: the work grows with their square.
const COMPARED: usize = 1500;
/// The most characters of a changed part.
const CHANGED: usize = 1000;
/// Of a longer unchanged part, only so many characters are shown next to each change.
const CONTEXT: usize = 150;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    Same,
    Removed,
    Added,
}

#[derive(Template)]
#[template(path = "marked.html")]
pub(crate) struct Marked {
    parts: Vec<(Mark, String)>,
}

/// Words, and what is between them. In scripts without spaces each character is a word.
fn words(text: &str) -> Vec<&str> {
    let stands_alone = |c: char| matches!(c, '\u{3000}'..='\u{9FFF}' | '\u{FF00}'..='\u{FFEF}');
    let (mut words, mut start, mut last) = (Vec::new(), 0, None::<char>);
    for (at, c) in text.char_indices() {
        if last.is_some_and(|last| {
            last.is_whitespace() != c.is_whitespace() || stands_alone(last) || stands_alone(c)
        }) {
            words.push(&text[start..at]);
            start = at;
        }
        last = Some(c);
    }
    words.extend(last.map(|_| &text[start..]));
    words
}

impl Marked {
    /// One value in the place of another.
    pub(crate) fn replaced(before: &str, after: &str) -> Self {
        let mut marked = Self { parts: Vec::new() };
        marked.replace(&mut before.to_owned(), &mut after.to_owned());
        marked
    }

    /// `None` if the changes are too far apart to find them quickly.
    pub(crate) fn between(before: &str, after: &str) -> Option<Self> {
        let (old, new) = (words(before), words(after));
        let same_start = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
        let ends = old[same_start..].iter().rev().zip(new[same_start..].iter().rev());
        let same = same_start + ends.take_while(|(a, b)| a == b).count();
        // A pure addition or removal needs no search, however long it is.
        if old.len().min(new.len()) > same && old.len().max(new.len()) - same > COMPARED {
            return None;
        }
        let (mut marked, mut removed, mut added) = (Self { parts: Vec::new() }, String::new(), String::new());
        for step in capture_diff_slices(Algorithm::Myers, &old, &new) {
            let (tag, from, to) = step.as_tag_tuple();
            let (from, to) = (old[from].concat(), new[to].concat());
            // A space between two changed words belongs to the change.
            let is_within = from.trim().is_empty() && !removed.is_empty() && !added.is_empty();
            if tag == DiffTag::Equal && !is_within {
                marked.replace(&mut removed, &mut added);
                marked.parts.push((Mark::Same, to));
            } else {
                removed.push_str(&from);
                added.push_str(&to);
            }
        }
        marked.replace(&mut removed, &mut added);
        marked.shorten();
        Some(marked)
    }

    /// Cuts long parts. It comes after the comparison, so that no cut looks like a change.
    fn shorten(&mut self) {
        let last = self.parts.len().saturating_sub(1);
        for (index, (mark, part)) in self.parts.iter_mut().enumerate() {
            let length = part.chars().count();
            if *mark != Mark::Same {
                *part = text::cut(part, CHANGED);
            } else if length > 3 * CONTEXT {
                let start = part.chars().take(if index == 0 { 0 } else { CONTEXT });
                let end = part
                    .chars()
                    .skip(if index == last { length } else { length - CONTEXT });
                *part = start.chain(['…']).chain(end).collect();
            }
        }
    }

    /// Moves both texts to the parts.
    fn replace(&mut self, removed: &mut String, added: &mut String) {
        let ends_with_space = removed.ends_with(' ') && added.ends_with(' ');
        if ends_with_space {
            removed.pop();
            added.pop();
        }
        if !removed.is_empty() {
            self.parts.push((Mark::Removed, std::mem::take(removed)));
        }
        if !added.is_empty() {
            self.parts.push((Mark::Added, std::mem::take(added)));
        }
        if ends_with_space {
            self.parts.push((Mark::Same, " ".to_owned()));
        }
    }
}
