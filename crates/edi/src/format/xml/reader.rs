//! Turns the tokens of `xmlparser` into well-formed events with resolved namespaces.
//!
//! Each limit is checked before the work that it bounds, so the time for a token has a fixed bound.

use std::rc::Rc;

use xmlparser::{ElementEnd, StrSpan, Token, Tokenizer, XmlCharExt as _};

use crate::format::{Malformed, Parsed};

const MAX_DEPTH: usize = 64;
/// Of one element, including namespace declarations.
const MAX_ATTRIBUTES: usize = 64;
/// Declarations of an element and its ancestors.
const MAX_BINDINGS: usize = 128;
const MAX_NAMESPACE: usize = 512;

const XML: &str = "http://www.w3.org/XML/1998/namespace";
pub(super) const ILL_FORMED: Malformed = Malformed("the XML is not well-formed");
const NOT_UTF8: Malformed = Malformed("the XML is not version 1.0 in UTF-8");

#[derive(Debug)]
pub(super) enum Event<'a> {
    Start(Tag<'a>),
    End,
    /// With references resolved and line ends normalised. Comments are left out.
    Text(String),
    /// A processing instruction: its target and content.
    Instruction(&'a str, String),
}

#[derive(Debug)]
pub(super) struct Tag<'a> {
    pub(super) name: Name<'a>,
    /// In canonical order, without namespace declarations.
    pub(super) attributes: Vec<(Name<'a>, String)>,
    pub(super) scope: Scope<'a>,
}

/// An absent prefix or namespace is empty.
#[derive(Debug)]
pub(super) struct Name<'a> {
    pub(super) prefix: &'a str,
    pub(super) local: &'a str,
    pub(super) namespace: Rc<str>,
}

impl Name<'_> {
    pub(super) fn expanded(&self) -> (&str, &str) {
        (&self.namespace, self.local)
    }
}

/// The namespace declarations in force, innermost first. Elements share those of their ancestors.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope<'a>(Option<Rc<Binding<'a>>>);

#[derive(Debug)]
pub(super) struct Binding<'a> {
    pub(super) prefix: &'a str,
    pub(super) namespace: Rc<str>,
    outer: Scope<'a>,
}

impl<'a> Scope<'a> {
    fn bindings(&self) -> impl Iterator<Item = &Binding<'a>> {
        std::iter::successors(self.0.as_deref(), |binding| binding.outer.0.as_deref())
    }

    pub(super) fn get(&self, prefix: &str) -> Option<&Binding<'a>> {
        self.bindings().find(|binding| binding.prefix == prefix)
    }

    fn bind(self, prefix: &'a str, namespace: &str) -> Parsed<Self> {
        if namespace.len() > MAX_NAMESPACE || self.bindings().count() == MAX_BINDINGS {
            return Err(Malformed(
                "the XML has too many namespaces, or one that is too long",
            ));
        }
        let is_unbound = namespace.is_empty() && !prefix.is_empty();
        if is_unbound || prefix == "xmlns" || (prefix == "xml") != (namespace == XML) {
            return Err(ILL_FORMED);
        }
        Ok(Self(Some(Rc::new(Binding {
            prefix,
            namespace: namespace.into(),
            outer: self,
        }))))
    }

    fn resolve(&self, (prefix, local): Written<'a>, is_attribute: bool) -> Parsed<Name<'a>> {
        let namespace = match (prefix, self.get(prefix)) {
            ("", _) if is_attribute => Rc::default(),
            (_, Some(binding)) => binding.namespace.clone(),
            ("", None) => Rc::default(),
            ("xml", None) => XML.into(),
            (_, None) => return Err(Malformed("the XML uses a prefix that it does not declare")),
        };
        Ok(Name {
            prefix,
            local,
            namespace,
        })
    }
}

/// A prefix and a local name.
type Written<'a> = (&'a str, &'a str);

/// Gives each event of one complete document to `sink`.
pub(super) fn read<'a>(bytes: &'a [u8], mut sink: impl FnMut(Event<'a>) -> Parsed<()>) -> Parsed<()> {
    let source = str::from_utf8(bytes).map_err(|_| NOT_UTF8)?;
    let written = |prefix: StrSpan<'a>, local: StrSpan<'a>| {
        // The tokenizer reads `:a` as `a`.
        match prefix.is_empty() && bytes[..local.start()].ends_with(b":") {
            true => Err(ILL_FORMED),
            false => Ok((prefix.as_str(), local.as_str())),
        }
    };
    let mut open: Vec<(Written<'a>, Scope<'a>)> = Vec::new();
    let (mut name, mut attributes, mut is_complete) = (("", ""), Vec::new(), false);
    for token in Tokenizer::from(source) {
        match token.map_err(|_| ILL_FORMED)? {
            Token::Declaration {
                version, encoding, ..
            } => {
                let is_utf8 = encoding.is_none_or(|name| name.eq_ignore_ascii_case("utf-8"));
                if version.as_str() != "1.0" || !is_utf8 {
                    return Err(NOT_UTF8);
                }
            }
            Token::DtdStart { .. }
            | Token::EmptyDtd { .. }
            | Token::EntityDeclaration { .. }
            | Token::DtdEnd { .. } => return Err(Malformed("the XML has a DTD, which is not allowed")),
            Token::Comment { .. } => {}
            Token::ProcessingInstruction { target, content, .. } => {
                if target.eq_ignore_ascii_case("xml") {
                    return Err(ILL_FORMED);
                }
                let content = line_ends(content.map_or("", |content| content.as_str()));
                sink(Event::Instruction(target.as_str(), content))?;
            }
            Token::ElementStart { .. } if open.len() == MAX_DEPTH => {
                return Err(Malformed("the XML is nested more than 64 levels deep"));
            }
            Token::ElementStart { prefix, local, .. } => name = written(prefix, local)?,
            Token::Attribute { .. } if attributes.len() == MAX_ATTRIBUTES => {
                return Err(Malformed("an XML element has more than 64 attributes"));
            }
            Token::Attribute {
                prefix, local, value, ..
            } => {
                let value = line_ends(&value).replace(['\n', '\t'], " ");
                attributes.push((written(prefix, local)?, unescape(&value)?));
            }
            Token::ElementEnd { end, .. } => {
                if let ElementEnd::Close(prefix, local) = end {
                    name = written(prefix, local)?;
                } else {
                    let outer = open.last().map(|(_, scope)| scope.clone()).unwrap_or_default();
                    let tag = tag(name, std::mem::take(&mut attributes), outer)?;
                    open.push((name, tag.scope.clone()));
                    sink(Event::Start(tag))?;
                }
                if end != ElementEnd::Open {
                    open.pop()
                        .filter(|(opened, _)| *opened == name)
                        .ok_or(ILL_FORMED)?;
                    is_complete = open.is_empty();
                    sink(Event::End)?;
                }
            }
            Token::Text { text } => sink(Event::Text(unescape(&line_ends(&text))?))?,
            Token::Cdata { text, .. } => sink(Event::Text(line_ends(&text)))?,
        }
    }
    is_complete.then_some(()).ok_or(ILL_FORMED)
}

fn tag<'a>(
    name: Written<'a>,
    mut given: Vec<(Written<'a>, String)>,
    mut scope: Scope<'a>,
) -> Parsed<Tag<'a>> {
    given.sort_unstable_by_key(|(name, _)| *name);
    if given.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err(ILL_FORMED);
    }
    let mut plain = Vec::new();
    for (name, value) in given {
        match name {
            ("", "xmlns") => scope = scope.bind("", &value)?,
            ("xmlns", prefix) => scope = scope.bind(prefix, &value)?,
            _ => plain.push((name, value)),
        }
    }
    let mut attributes = Vec::new();
    for (name, value) in plain {
        attributes.push((scope.resolve(name, true)?, value));
    }
    attributes.sort_unstable_by(|(one, _), (other, _)| one.expanded().cmp(&other.expanded()));
    // Two prefixes may name one namespace.
    if attributes
        .windows(2)
        .any(|pair| pair[0].0.expanded() == pair[1].0.expanded())
    {
        return Err(ILL_FORMED);
    }
    Ok(Tag {
        name: scope.resolve(name, false)?,
        attributes,
        scope,
    })
}

fn line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn unescape(mut text: &str) -> Parsed<String> {
    let mut out = String::with_capacity(text.len());
    while let Some((before, after)) = text.split_once('&') {
        let reference;
        (reference, text) = after.split_once(';').ok_or(ILL_FORMED)?;
        out.push_str(before);
        out.push(character(reference).ok_or(Malformed("the XML has an unknown entity or character"))?);
    }
    Ok(out + text)
}

fn character(reference: &str) -> Option<char> {
    let (digits, radix) = match reference {
        "amp" => return Some('&'),
        "apos" => return Some('\''),
        "gt" => return Some('>'),
        "lt" => return Some('<'),
        "quot" => return Some('"'),
        _ => match reference.strip_prefix("#x") {
            Some(digits) => (digits, 16),
            None => (reference.strip_prefix('#')?, 10),
        },
    };
    let number = u32::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with('+'))?;
    char::from_u32(number).filter(|char| char.is_xml_char())
}
