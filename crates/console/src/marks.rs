//! A text with the words marked that have changed.

use askama::Template;
use similar::{Algorithm, DiffTag, capture_diff_slices};

use crate::text;

/// Only so many characters of each text are compared: the work grows with their square.
const COMPARED: usize = 1000;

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

    pub(crate) fn between(before: &str, after: &str) -> Self {
        // Long texts begin shortly before their first difference, so that it is within the compared part.
        let same = before
            .bytes()
            .zip(after.bytes())
            .take_while(|(old, new)| old == new)
            .count();
        let start = before.floor_char_boundary(if same > COMPARED / 2 { same - 100 } else { 0 });
        let lead = if start > 0 { "…" } else { "" };
        let [before, after] =
            [before, after].map(|it| format!("{lead}{}", text::cut(&it[start..], COMPARED)));
        let (old, new) = (words(&before), words(&after));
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
        marked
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
