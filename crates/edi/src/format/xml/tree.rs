//! A small document as a tree. Lookups refuse an ambiguous name instead of taking the first.

use super::reader::{self, Event, ILL_FORMED, Tag};
use crate::format::{Malformed, Parsed};

/// An envelope with certificate chains and sixteen attachments stays far below both.
const MAX_BYTES: usize = 256 * 1024;
const MAX_NODES: usize = 10_000;

/// The name of an element to look for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    pub(crate) namespace: &'static str,
    pub(crate) local: &'static str,
    pub(crate) not_once: Malformed,
}

#[derive(Debug)]
pub(crate) struct Element<'a> {
    pub(super) tag: Tag<'a>,
    pub(super) content: Vec<Node<'a>>,
}

#[derive(Debug)]
pub(super) enum Node<'a> {
    Element(Element<'a>),
    Text(String),
}

impl<'a> Element<'a> {
    /// The root of a document. Like SOAP, it allows no processing instructions.
    pub(crate) fn parse(bytes: &'a [u8]) -> Parsed<Self> {
        const TOO_LARGE: Malformed = Malformed("the XML has more than 256 KiB or 10,000 nodes");
        if bytes.len() > MAX_BYTES {
            return Err(TOO_LARGE);
        }
        let (mut open, mut root, mut nodes) = (Vec::<Self>::new(), None, 0);
        reader::read(bytes, |event| {
            let node = match event {
                Event::Start(tag) => {
                    let content = Vec::new();
                    open.push(Self { tag, content });
                    return Ok(());
                }
                Event::End => Node::Element(open.pop().ok_or(ILL_FORMED)?),
                Event::Text(text) => Node::Text(text),
                Event::Instruction(..) => return Err(Malformed("the XML has a processing instruction")),
            };
            match open.last_mut() {
                Some(parent) => parent.content.push(node),
                None => root = Some(node),
            }
            nodes += 1;
            (nodes <= MAX_NODES).then_some(()).ok_or(TOO_LARGE)
        })?;
        match root {
            Some(Node::Element(root)) => Ok(root),
            _ => Err(ILL_FORMED),
        }
    }

    pub(crate) fn is(&self, wanted: Wanted) -> bool {
        self.tag.name.expanded() == (wanted.namespace, wanted.local)
    }

    pub(crate) fn children(&self) -> impl Iterator<Item = &Self> {
        self.content.iter().filter_map(|node| match node {
            Node::Element(element) => Some(element),
            Node::Text(_) => None,
        })
    }

    /// This element and all below it.
    pub(crate) fn descendants(&self) -> Vec<&Self> {
        let (mut all, mut next) = (vec![self], 0);
        while let Some(&element) = all.get(next) {
            all.extend(element.children());
            next += 1;
        }
        all
    }

    pub(crate) fn all(&self, wanted: Wanted) -> impl Iterator<Item = &Self> {
        self.children().filter(move |child| child.is(wanted))
    }

    pub(crate) fn optional(&self, wanted: Wanted) -> Parsed<Option<&Self>> {
        let mut found = self.all(wanted);
        let first = found.next();
        found.next().map_or(Ok(first), |_| Err(wanted.not_once))
    }

    pub(crate) fn one(&self, wanted: Wanted) -> Parsed<&Self> {
        self.optional(wanted)?.ok_or(wanted.not_once)
    }

    /// An attribute without a prefix.
    pub(crate) fn attribute(&self, local: &str) -> Option<&str> {
        self.attribute_in("", local)
    }

    pub(crate) fn attribute_in(&self, namespace: &str, local: &str) -> Option<&str> {
        let mut attributes = self.tag.attributes.iter();
        let (_, value) = attributes.find(|(name, _)| name.expanded() == (namespace, local))?;
        Some(value)
    }

    /// Every attribute that some system takes for an id, in any namespace.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        let attributes = self.tag.attributes.iter();
        attributes.filter_map(|(name, value)| name.local.eq_ignore_ascii_case("id").then_some(value.as_str()))
    }

    /// All of its text without the white space around it. A comment, which no signature covers,
    /// does not cut it short.
    pub(crate) fn text(&self) -> Parsed<String> {
        let mut all = String::new();
        for node in &self.content {
            match node {
                Node::Text(text) => all.push_str(text),
                Node::Element(_) => return Err(Malformed("the XML has an element where text must be")),
            }
        }
        Ok(all.trim_ascii().to_owned())
    }
}
