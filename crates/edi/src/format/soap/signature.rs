//! The XML signature of an envelope, and what it covers. The caller does the cryptography.

use std::collections::BTreeSet;
use std::ptr;

use super::envelope::Envelope;
use super::{package, uri};
use crate::format::mime::base64;
use crate::format::xml::canonical;
use crate::format::xml::tree::Element;
use crate::format::{Malformed, Parsed};

const MAX_REFERENCES: usize = 24;
const MAX_PREFIXES: usize = 32;
const TRANSFORM: Malformed =
    Malformed("the signature must use exclusive canonicalization, and the content transform for attachments");

#[derive(Debug)]
pub(crate) struct Signature {
    /// In canonical form.
    pub(crate) signed_info: Vec<u8>,
    pub(crate) value: Vec<u8>,
    pub(crate) references: Vec<(Reference, Target)>,
}

/// A `ds:Reference`. Its transform follows from its URI.
#[derive(Debug, Clone)]
pub(crate) struct Reference {
    pub(crate) uri: String,
    /// The `PrefixList` of the canonicalization.
    pub(crate) inclusive: Vec<String>,
    /// SHA-256.
    pub(crate) digest: Vec<u8>,
}

#[derive(Debug)]
pub(crate) enum Target {
    /// In canonical form.
    Element(Vec<u8>),
    /// Its `Content-ID`.
    Attachment(String),
}

impl Signature {
    /// Refuses a signature unless it covers the very `eb:Messaging` and Body of `envelope`, and
    /// exactly these attachments. `None`: the envelope is not signed.
    pub(crate) fn read(envelope: &Envelope<'_>, attachments: &[&str]) -> Parsed<Option<Self>> {
        let Some(security) = envelope.security else {
            return Ok(None);
        };
        let Some(signature) = security.optional(name!(DS "Signature"))? else {
            return Ok(None);
        };
        let info = signature.one(name!(DS "SignedInfo"))?;
        if info.one(name!(DS "SignatureMethod"))?.attribute("Algorithm") != Some(uri::RSA_SHA256) {
            return Err(Malformed("the signature must use rsa-sha256"));
        }
        let inclusive = exclusive(info.one(name!(DS "CanonicalizationMethod"))?)?;
        // A signature may also cover other header blocks, a timestamp or a token, and nothing deeper.
        let blocks = envelope.header.children().chain(security.children());
        let signable: Vec<_> = blocks.chain([envelope.body]).collect();
        let mut unsigned_elements = vec![envelope.messaging, envelope.body];
        let mut unsigned_attachments: BTreeSet<&str> = attachments.iter().copied().collect();
        let mut references = Vec::new();
        for element in info.all(name!(DS "Reference")) {
            if references.len() == MAX_REFERENCES {
                return Err(Malformed("the signature has more than 24 references"));
            }
            let reference = Reference::read(element)?;
            let target = if let Some(id) = reference.uri.strip_prefix('#') {
                let found = signable.iter().find(|block| block.ids().any(|known| known == id));
                let found = *found.ok_or(Malformed(
                    "the signature covers an element in an unexpected place",
                ))?;
                unsigned_elements.retain(|element| !ptr::eq(*element, found));
                Target::Element(canonical::element(found, &reference.inclusive)?)
            } else {
                let id =
                    package::named_by(&reference.uri).filter(|id| unsigned_attachments.remove(id.as_str()));
                Target::Attachment(id.ok_or(Malformed("the signature covers something outside the message"))?)
            };
            references.push((reference, target));
        }
        if !unsigned_elements.is_empty() || !unsigned_attachments.is_empty() {
            return Err(Malformed(
                "the signature does not cover Messaging, Body and every attachment",
            ));
        }
        Ok(Some(Self {
            signed_info: canonical::element(info, &inclusive)?,
            value: base64(signature.one(name!(DS "SignatureValue"))?.text()?.as_bytes())?,
            references,
        }))
    }
}

impl Reference {
    fn read(element: &Element<'_>) -> Parsed<Self> {
        if element.one(name!(DS "DigestMethod"))?.attribute("Algorithm") != Some(uri::SHA256) {
            return Err(Malformed("the signature's digests must use SHA-256"));
        }
        let uri = element.attribute("URI").unwrap_or_default().to_owned();
        let transform = element.one(name!(DS "Transforms"))?.one(name!(DS "Transform"))?;
        let inclusive = match uri.starts_with("cid:") {
            true if transform.attribute("Algorithm") == Some(uri::CONTENT_SIGNATURE) => Vec::new(),
            true => return Err(TRANSFORM),
            false => exclusive(transform)?,
        };
        Ok(Self {
            uri,
            inclusive,
            digest: digest(element)?,
        })
    }
}

pub(super) fn digest(reference: &Element<'_>) -> Parsed<Vec<u8>> {
    base64(reference.one(name!(DS "DigestValue"))?.text()?.as_bytes())
}

/// The `PrefixList` of a method, which must be exclusive canonicalization.
fn exclusive(method: &Element<'_>) -> Parsed<Vec<String>> {
    if method.attribute("Algorithm") != Some(uri::EXCLUSIVE) {
        return Err(TRANSFORM);
    }
    let list = method.optional(name!(EXCLUSIVE "InclusiveNamespaces"))?;
    let list = list
        .and_then(|list| list.attribute("PrefixList"))
        .unwrap_or_default();
    if list.len() > 1024 || list.split_ascii_whitespace().count() > MAX_PREFIXES {
        return Err(Malformed("a PrefixList of the signature is too long"));
    }
    Ok(list.split_ascii_whitespace().map(str::to_owned).collect())
}
