//! SOAP with attachments: a `multipart/related` body (RFC 2387), or an envelope alone.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::format::mime::Entity;
use crate::format::{Malformed, Parsed};

pub(crate) const SOAP_XML: &str = "application/soap+xml";
pub(crate) const RELATED: &str = "multipart/related";

#[derive(Debug)]
pub(crate) struct Package<'a> {
    pub(crate) envelope: Cow<'a, [u8]>,
    pub(crate) attachments: Vec<Entity<'a>>,
}

impl<'a> Package<'a> {
    pub(crate) fn parse(entity: &Entity<'a>) -> Parsed<Self> {
        if entity.media_type() != RELATED {
            return Ok(Self {
                envelope: Cow::Borrowed(entity.body),
                attachments: Vec::new(),
            });
        }
        let parts = entity.parts()?.into_iter().map(Entity::parse);
        let mut attachments = parts.collect::<Parsed<Vec<_>>>()?;
        let start = entity.parameter("content-type", "start")?;
        let is_root = |part: &Entity<'_>| start.as_ref().is_none_or(|id| content_id(part) == Some(bare(id)));
        let root = attachments.iter().position(is_root);
        let root = attachments.remove(root.ok_or(Malformed("no MIME part holds the SOAP envelope"))?);
        Ok(Self {
            envelope: root.decoded()?,
            attachments,
        })
    }
}

pub(crate) fn content_id<'e>(part: &'e Entity<'_>) -> Option<&'e str> {
    part.header("content-id").map(bare)
}

/// The `Content-ID` that a `cid:` URL names (RFC 2392).
pub(crate) fn named_by(url: &str) -> Option<String> {
    let id = percent_decode_str(url.strip_prefix("cid:")?).decode_utf8();
    id.ok().map(Cow::into_owned)
}

fn bare(id: &str) -> &str {
    id.trim_matches(['<', '>'])
}
