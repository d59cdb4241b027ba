//! The blocks of a SOAP 1.2 envelope.
//!
//! Signature wrapping moves a signed element away and puts another in its place. So each id and
//! each block that we read may occur only once in the whole document.

use std::collections::BTreeSet;

use super::uri;
use crate::format::xml::tree::Element;
use crate::format::{Malformed, Parsed};

#[derive(Debug)]
pub(crate) struct Envelope<'a> {
    pub(super) header: &'a Element<'a>,
    pub(super) messaging: &'a Element<'a>,
    pub(super) security: Option<&'a Element<'a>>,
    pub(super) body: &'a Element<'a>,
}

impl<'a> Envelope<'a> {
    pub(crate) fn read(root: &'a Element<'a>) -> Parsed<Self> {
        if !root.is(name!(SOAP "Envelope")) {
            return Err(Malformed("the XML is not a SOAP 1.2 envelope"));
        }
        refuse_repetitions(root)?;
        let (header, body) = (root.one(name!(SOAP "Header"))?, root.one(name!(SOAP "Body"))?);
        if root.children().count() > 2 {
            return Err(Malformed("the envelope has an element next to Header and Body"));
        }
        let (messaging, security) = (name!(EB "Messaging"), name!(WSSE "Security"));
        let mut unknown = header
            .children()
            .filter(|block| !block.is(messaging) && !block.is(security));
        if unknown.any(must_be_understood) {
            return Err(Malformed("an unknown SOAP header block has mustUnderstand"));
        }
        Ok(Self {
            header,
            messaging: header.one(messaging)?,
            security: header.optional(security)?,
            body,
        })
    }

    pub(crate) fn has_empty_body(&self) -> bool {
        self.body.text().is_ok_and(|text| text.is_empty())
    }
}

fn must_be_understood(block: &Element<'_>) -> bool {
    let flag = block.attribute_in(uri::SOAP, "mustUnderstand");
    matches!(flag.map(str::trim_ascii), Some("true" | "1"))
}

fn refuse_repetitions(root: &Element<'_>) -> Parsed<()> {
    let (all, mut seen) = (root.descendants(), BTreeSet::new());
    for element in &all {
        // One element may have the same value as `id` and as `wsu:Id`.
        let ids: BTreeSet<&str> = element.ids().collect();
        if !ids.into_iter().all(|id| seen.insert(id)) {
            return Err(Malformed("two XML elements have the same id"));
        }
    }
    for name in [
        name!(SOAP "Body"),
        name!(EB "Messaging"),
        name!(WSSE "Security"),
        name!(DS "Signature"),
    ] {
        if all.iter().filter(|element| element.is(name)).count() > 1 {
            return Err(name.not_once);
        }
    }
    Ok(())
}
