//! Exclusive XML Canonicalization 1.0, without comments: the bytes that a signature covers.

use std::rc::Rc;

use super::reader::{self, Event, Name, Tag};
use super::tree::{Element, Node};
use super::writer::{escape_attribute, escape_text};
use crate::format::{Malformed, Parsed};

/// The canonical form repeats namespace declarations, so it can be far larger than its source.
const MAX_ELEMENT: usize = 512 * 1024;

/// `inclusive` is the `PrefixList` of the transform.
pub(crate) fn element(element: &Element<'_>, inclusive: &[String]) -> Parsed<Vec<u8>> {
    let mut output = Output::new(inclusive, MAX_ELEMENT);
    output.element(element)?;
    Ok(output.text.into_bytes())
}

/// Builds no tree, so the document may be large.
pub(crate) fn document(bytes: &[u8], limit: usize) -> Parsed<Vec<u8>> {
    let mut output = Output::new(&[], limit);
    reader::read(bytes, |event| {
        match event {
            Event::Start(tag) => output.start(&tag),
            Event::End => output.end(),
            Event::Text(text) => escape_text(&text, &mut output.text),
            Event::Instruction(target, content) => output.instruction(target, &content),
        }
        output.check()
    })?;
    Ok(output.text.into_bytes())
}

struct Output<'a, 'i> {
    text: String,
    limit: usize,
    inclusive: &'i [String],
    /// The prefix and name of each open element, and the length of `declared` before it.
    open: Vec<(&'a str, &'a str, usize)>,
    /// The declarations that open elements have written.
    declared: Vec<(&'a str, Rc<str>)>,
    has_root: bool,
}

impl<'a, 'i> Output<'a, 'i> {
    fn new(inclusive: &'i [String], limit: usize) -> Self {
        Self {
            text: String::new(),
            limit,
            inclusive,
            open: Vec::new(),
            declared: Vec::new(),
            has_root: false,
        }
    }

    fn check(&self) -> Parsed<()> {
        let fits = self.text.len() <= self.limit;
        fits.then_some(())
            .ok_or(Malformed("the canonical form of the XML is too large"))
    }

    fn element(&mut self, element: &Element<'a>) -> Parsed<()> {
        self.start(&element.tag);
        for node in &element.content {
            match node {
                Node::Element(child) => self.element(child)?,
                Node::Text(text) => escape_text(text, &mut self.text),
            }
        }
        self.end();
        self.check()
    }

    fn start(&mut self, tag: &Tag<'a>) {
        let Name { prefix, local, .. } = tag.name;
        self.open.push((prefix, local, self.declared.len()));
        self.has_root = true;
        self.text.push('<');
        self.name(prefix, local);
        self.declare(tag);
        for (name, value) in &tag.attributes {
            self.attribute(name.prefix, name.local, value);
        }
        self.text.push('>');
    }

    /// Writes each namespace that the tag uses or the list names, unless an ancestor has written it.
    fn declare(&mut self, tag: &Tag<'a>) {
        let of_attributes = tag.attributes.iter().map(|(name, _)| name.prefix);
        let mut prefixes: Vec<&str> = of_attributes.filter(|prefix| !prefix.is_empty()).collect();
        prefixes.push(tag.name.prefix);
        for prefix in self.inclusive {
            prefixes.push(if prefix == "#default" { "" } else { prefix });
        }
        prefixes.sort_unstable();
        for binding in prefixes.into_iter().filter_map(|prefix| tag.scope.get(prefix)) {
            let written = self
                .declared
                .iter()
                .rfind(|(prefix, _)| *prefix == binding.prefix);
            if binding.prefix == "xml" || written.map_or("", |(_, name)| name) == &*binding.namespace {
                continue;
            }
            match binding.prefix {
                "" => self.attribute("", "xmlns", &binding.namespace),
                prefix => self.attribute("xmlns", prefix, &binding.namespace),
            }
            self.declared.push((binding.prefix, binding.namespace.clone()));
        }
    }

    fn end(&mut self) {
        if let Some((prefix, local, declared)) = self.open.pop() {
            self.declared.truncate(declared);
            self.text.push_str("</");
            self.name(prefix, local);
            self.text.push('>');
        }
    }

    fn instruction(&mut self, target: &str, content: &str) {
        let (before, after) = match (self.open.is_empty(), self.has_root) {
            (false, _) => ("", ""),
            (true, false) => ("", "\n"),
            (true, true) => ("\n", ""),
        };
        let space = if content.is_empty() { "" } else { " " };
        self.text
            .extend([before, "<?", target, space, content, "?>", after]);
    }

    fn attribute(&mut self, prefix: &str, local: &str, value: &str) {
        self.text.push(' ');
        self.name(prefix, local);
        self.text.push_str("=\"");
        escape_attribute(value, &mut self.text);
        self.text.push('"');
    }

    fn name(&mut self, prefix: &str, local: &str) {
        let colon = if prefix.is_empty() { "" } else { ":" };
        self.text.extend([prefix, colon, local]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(xml: &str) -> Parsed<String> {
        document(xml.as_bytes(), 100_000).map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn a_document_has_the_form_that_libxml2_gives() {
        let expected = "<?first a?>\n\
            <a:root xmlns:a=\"urn:a\" xmlns:b=\"urn:b\" z=\"&quot;1&quot;\" a:x=\"&lt;\" b:y=\"&#x9;2 \">\n  \
            <plain xmlns=\"urn:d\" xml:lang=\"de\"><none xmlns=\"\"><a:same></a:same></none></plain>\n  \
            <b:text>€ &amp; &#xD;&lt;raw&gt;<?inner?></b:text>\n</a:root>\n<?last?>";
        assert_eq!(
            form(include_str!("../../../tests/data/mixed.xml")).unwrap(),
            expected
        );
    }

    #[test]
    fn an_element_takes_only_used_and_listed_namespaces_from_its_ancestors() {
        let xml = b"<r xmlns='urn:d' xmlns:a='urn:a' xmlns:b='urn:b' xml:lang='de'><a:e><a:f/></a:e></r>";
        let root = Element::parse(xml).unwrap();
        let child = root.children().next().unwrap();
        let listed = ["b", "#default", "b", "unknown"].map(str::to_owned);
        for (inclusive, declarations) in [
            (&[][..], r#"xmlns:a="urn:a""#),
            (&listed, r#"xmlns="urn:d" xmlns:a="urn:a" xmlns:b="urn:b""#),
        ] {
            let expected = format!("<a:e {declarations}><a:f></a:f></a:e>");
            assert_eq!(element(child, inclusive).unwrap(), expected.as_bytes());
        }
    }

    #[test]
    fn what_is_not_well_formed_has_no_form() {
        for xml in [
            "",
            "<a>",
            "<a",
            "<a></b>",
            "<a/><a/>",
            "<a/>text",
            "<:a/>",
            "<p:a/>",
            "<a b='1' b='2'/>",
            "<a xmlns:p='urn:1' xmlns:p='urn:2'/>",
            "<a xmlns:p='urn:1' xmlns:q='urn:1' p:b='1' q:b='2'/>",
            "<a xmlns:p=''/>",
            "<a xmlns:xml='urn:1'/>",
            "<a>&nbsp;</a>",
            "<a>&#0;</a>",
            "<a>&#+65;</a>",
            "<a>&amp</a>",
            "<!DOCTYPE a><a/>",
            "<?xml version='1.0' encoding='ISO-8859-1'?><a/>",
            "<?xml\tversion='1.0' encoding='ISO-8859-1'?><a/>",
        ] {
            assert!(form(xml).is_err(), "{xml}");
        }
    }

    #[test]
    fn each_dimension_has_a_limit() {
        let numbered = |count, text: &str| -> String {
            (0..count)
                .map(|number: usize| text.replace('N', &number.to_string()))
                .collect()
        };
        let nested = |count, tag: &str| numbered(count, tag) + &"</a>".repeat(count);
        let namespace = |length| format!("xmlns:p='{}'", "u".repeat(length));
        let cases: [(usize, &dyn Fn(usize) -> String); 5] = [
            (64, &|count| nested(count, "<a>")),
            (64, &|count| format!("<a{}/>", numbered(count, " aN=''"))),
            (32, &|count| {
                nested(count, "<a xmlns:pN='u' xmlns:qN='u' xmlns:rN='u' xmlns:sN='u'>")
            }),
            (512, &|length| format!("<a {}/>", namespace(length))),
            // The form repeats the declaration in each child.
            (191, &|count| {
                format!("<a {}>{}</a>", namespace(500), "<p:b/>".repeat(count))
            }),
        ];
        for (limit, xml) in cases {
            assert!(
                form(&xml(limit)).is_ok() && form(&xml(limit + 1)).is_err(),
                "{limit}"
            );
        }
    }
}
