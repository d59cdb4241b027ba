//! Finds the text of members and elements, byte for byte.
//!
//! serde_json's `RawValue` refuses any text in which an object begins with the member
//! `$serde_json::private::RawValue`, and a message may have one. These functions have no such exception. They check
//! the punctuation of the container that they take apart, and only the brackets and quotes of its values.

use std::collections::HashMap;

use crate::lexer;

const WHITE_SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// The members of an object in the text's order, with unescaped names. `None` if the text is not an object.
///
/// ```
/// let members = storybus_json::split_object(r#"{"a": [1.0, 2], "b": "\u0062"}"#).unwrap();
/// assert_eq!(members, [("a".to_owned(), "[1.0, 2]"), ("b".to_owned(), r#""\u0062""#)]);
/// ```
#[must_use]
pub fn split_object(text: &str) -> Option<Vec<(String, &str)>> {
    split(text, ['{', '}'], |rest| {
        let name = rest.name()?;
        rest.skip(':')?;
        Some((name, rest.value()?))
    })
}

/// The elements of an array. `None` if the text is not an array.
#[must_use]
pub fn split_array(text: &str) -> Option<Vec<&str>> {
    split(text, ['[', ']'], Rest::value)
}

fn split<'t, T>(
    text: &'t str,
    [open, close]: [char; 2],
    entry: impl Fn(&mut Rest<'t>) -> Option<T>,
) -> Option<Vec<T>> {
    let (mut rest, mut entries) = (Rest(text), Vec::new());
    rest.skip(open)?;
    while rest.skip(close).is_none() {
        if !entries.is_empty() {
            rest.skip(',')?;
        }
        entries.push(entry(&mut rest)?);
    }
    rest.0
        .trim_start_matches(WHITE_SPACE)
        .is_empty()
        .then_some(entries)
}

/// The part of a text that is not read yet.
struct Rest<'t>(&'t str);

impl<'t> Rest<'t> {
    fn skip(&mut self, punctuation: char) -> Option<()> {
        self.0 = self.0.trim_start_matches(WHITE_SPACE).strip_prefix(punctuation)?;
        Some(())
    }

    fn name(&mut self) -> Option<String> {
        self.skip('"')?;
        let mut name = String::new();
        let end = lexer::unescape(self.0, 0, lexer::plain_end(self.0.as_bytes(), 0), &mut name).ok()?;
        self.0 = &self.0[end..];
        Some(name)
    }

    fn value(&mut self) -> Option<&'t str> {
        let text = self.0.trim_start_matches(WHITE_SPACE);
        let end = match text.as_bytes().first()? {
            b'"' => string_end(text.as_bytes(), 1)?,
            b'{' | b'[' => container_end(text.as_bytes())?,
            _ => text.find(|it| matches!(it, ',' | ']' | '}') || WHITE_SPACE.contains(&it))?,
        };
        let (value, rest) = text.split_at(end);
        self.0 = rest;
        (end > 0).then_some(value)
    }
}

/// The offset behind the closing quote of the string whose content begins at `at`.
fn string_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at = lexer::plain_end(bytes, at);
        match bytes.get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => return None,
        }
    }
}

/// The offset behind the bracket that closes the first one.
fn container_end(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (1, 1_usize);
    while depth > 0 {
        let byte = bytes.get(at)?;
        at += 1;
        match byte {
            b'"' => at = string_end(bytes, at)?,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    Some(at)
}

/// Finds values by their JSON Pointers. It takes each object and array apart once, however many pointers pass it.
#[derive(Debug)]
pub struct Locator<'t> {
    text: &'t str,
    /// The members or elements of the value at each offset. Of a repeated name it has the last value.
    children: HashMap<usize, HashMap<String, &'t str>>,
}

impl<'t> Locator<'t> {
    /// A locator for the values of this text.
    #[must_use]
    pub fn new(text: &'t str) -> Self {
        Self {
            text,
            children: HashMap::new(),
        }
    }

    /// The text of the value at a pointer.
    pub fn value(&mut self, pointer: &str) -> Option<&'t str> {
        self.follow(pointer).ok()
    }

    /// The offset of the value at a pointer, or of its nearest parent that exists.
    pub fn nearest_offset(&mut self, pointer: &str) -> usize {
        let (Ok(value) | Err(value)) = self.follow(pointer);
        self.offset_of(value)
    }

    /// The error has the nearest parent that exists.
    fn follow(&mut self, pointer: &str) -> Result<&'t str, &'t str> {
        let mut value = self.text.trim_matches(WHITE_SPACE);
        for step in pointer.split('/').skip(1) {
            let children = self.children.entry(self.offset_of(value));
            let children = children.or_insert_with(|| children_of(value));
            value = children
                .get(&step.replace("~1", "/").replace("~0", "~"))
                .ok_or(value)?;
        }
        Ok(value)
    }

    fn offset_of(&self, value: &str) -> usize {
        value.as_ptr().addr() - self.text.as_ptr().addr()
    }
}

fn children_of(value: &str) -> HashMap<String, &str> {
    if let Some(members) = split_object(value) {
        return members.into_iter().collect();
    }
    let elements = split_array(value).unwrap_or_default().into_iter().enumerate();
    elements.map(|(index, it)| (index.to_string(), it)).collect()
}
