//! Builds XML. Names are literals, and every value is escaped, so no text can become markup.

use xmlparser::XmlCharExt as _;

/// An element under construction.
#[derive(Debug, Clone)]
pub(crate) struct Xml {
    name: &'static str,
    attributes: String,
    content: String,
}

impl Xml {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            attributes: String::new(),
            content: String::new(),
        }
    }

    pub(crate) fn with(mut self, attribute: &'static str, value: &str) -> Self {
        self.attributes.extend([" ", attribute, "=\""]);
        escape_attribute(value, &mut self.attributes);
        self.attributes.push('"');
        self
    }

    /// Leaves the attribute out if the value is empty.
    pub(crate) fn with_any(self, attribute: &'static str, value: &str) -> Self {
        if value.is_empty() {
            self
        } else {
            self.with(attribute, value)
        }
    }

    pub(crate) fn text(mut self, text: &str) -> Self {
        escape_text(text, &mut self.content);
        self
    }

    pub(crate) fn child(mut self, child: Self) -> Self {
        self.content.push_str(&child.render());
        self
    }

    pub(crate) fn children(self, children: impl IntoIterator<Item = Self>) -> Self {
        children.into_iter().fold(self, Self::child)
    }

    pub(crate) fn render(&self) -> String {
        format!("<{0}{1}>{2}</{0}>", self.name, self.attributes, self.content)
    }
}

/// As the canonical form escapes.
pub(super) fn escape_text(text: &str, out: &mut String) {
    for char in text.chars() {
        match char {
            '>' => out.push_str("&gt;"),
            _ => escape(char, out),
        }
    }
}

/// As the canonical form escapes.
pub(super) fn escape_attribute(value: &str, out: &mut String) {
    for char in value.chars() {
        match char {
            '"' => out.push_str("&quot;"),
            '\t' => out.push_str("&#x9;"),
            '\n' => out.push_str("&#xA;"),
            _ => escape(char, out),
        }
    }
}

fn escape(char: char, out: &mut String) {
    match char {
        '&' => out.push_str("&amp;"),
        '<' => out.push_str("&lt;"),
        '\r' => out.push_str("&#xD;"),
        _ if char.is_xml_char() => out.push(char),
        // XML 1.0 cannot express it. The reader refuses such characters, so no signed text gets here.
        _ => out.push(char::REPLACEMENT_CHARACTER),
    }
}
