//! The CMS structures of S/MIME: signed and enveloped data (RFC 5652), compressed data (RFC 3274).

use std::borrow::Cow;

use super::ber::{Algorithm, CONTEXT, IMPLICIT, INTEGER, OCTETS, OID, Reader, SEQUENCE, SET, der};
use super::{Malformed, Parsed};

// Object identifiers below 1.2.840.113549.1, encoded.
pub(crate) const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
pub(crate) const SIGNED: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
pub(crate) const ENVELOPED: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x03";
pub(crate) const COMPRESSED: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x01\x09";
pub(crate) const ZLIB: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x03\x08";
pub(crate) const CONTENT_TYPE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x03";
pub(crate) const MESSAGE_DIGEST: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04";
pub(crate) const SIGNING_TIME: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x05";

/// The most signers or recipients. Each signer costs a pass over the content.
const MAX_PARTIES: usize = 8;
const TOO_MANY: Malformed = Malformed("the CMS data has more than 8 signers or recipients");

#[derive(Debug)]
pub(crate) enum Content<'a> {
    Signed(Vec<Signer<'a>>),
    Enveloped(Envelope<'a>),
    /// A zlib stream.
    Compressed(Cow<'a, [u8]>),
}

#[derive(Debug)]
pub(crate) struct Signer<'a> {
    pub(crate) digest: &'a [u8],
    /// Without attributes, the signature covers the content itself.
    pub(crate) attributes: Option<Attributes<'a>>,
    pub(crate) algorithm: Algorithm<'a>,
    pub(crate) signature: Cow<'a, [u8]>,
}

#[derive(Debug)]
pub(crate) struct Attributes<'a> {
    /// The bytes that the signature covers.
    pub(crate) signed: Vec<u8>,
    pub(crate) message_digest: &'a [u8],
}

#[derive(Debug)]
pub(crate) struct Envelope<'a> {
    pub(crate) recipients: Vec<Recipient<'a>>,
    pub(crate) cipher: &'a [u8],
    pub(crate) iv: &'a [u8],
    pub(crate) encrypted: Cow<'a, [u8]>,
}

#[derive(Debug)]
pub(crate) struct Recipient<'a> {
    pub(crate) id: CertificateId<'a>,
    pub(crate) algorithm: Algorithm<'a>,
    pub(crate) encrypted_key: Cow<'a, [u8]>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum CertificateId<'a> {
    Issued { issuer: &'a [u8], serial: &'a [u8] },
    Key(&'a [u8]),
}

pub(crate) fn parse(bytes: &[u8]) -> Parsed<Content<'_>> {
    let mut info = Reader(bytes).enter(SEQUENCE)?;
    let kind = info.take(OID)?.content;
    let mut data = info.enter(CONTEXT)?.enter(SEQUENCE)?;
    let _version = data.take(INTEGER)?;
    match kind {
        SIGNED => signers(data).map(Content::Signed),
        ENVELOPED => envelope(data).map(Content::Enveloped),
        COMPRESSED => compressed(data).map(Content::Compressed),
        _ => Err(Malformed(
            "the CMS content type is not supported; encrypt with AES-CBC, not GCM",
        )),
    }
}

/// The certificates of a `.p7b` file, which is signed data without signers.
pub(crate) fn certificates(bytes: &[u8]) -> Parsed<Vec<&[u8]>> {
    let mut info = Reader(bytes).enter(SEQUENCE)?;
    let _kind = info.take(OID)?;
    let mut data = info.enter(CONTEXT)?.enter(SEQUENCE)?;
    let _version_digests_and_content = (data.take(INTEGER)?, data.take(SET)?, data.take(SEQUENCE)?);
    let (mut set, mut all) = (data.enter(CONTEXT)?, Vec::new());
    while !set.is_empty() {
        all.push(set.any()?.raw);
    }
    Ok(all)
}

fn signers(mut data: Reader<'_>) -> Parsed<Vec<Signer<'_>>> {
    let _digests = data.take(SET)?;
    let _content = data.take(SEQUENCE)?;
    // Only configured certificates are trusted, so those in the message do not matter.
    let _certificates = data.optional(CONTEXT)?;
    let _revocations = data.optional(CONTEXT + 1)?;
    let (mut infos, mut signers) = (data.enter(SET)?, Vec::new());
    while !infos.is_empty() {
        if signers.len() == MAX_PARTIES {
            return Err(TOO_MANY);
        }
        let mut info = infos.enter(SEQUENCE)?;
        let _version = info.take(INTEGER)?;
        let _id = info.any()?;
        signers.push(Signer {
            digest: info.algorithm()?.oid,
            attributes: info
                .optional(CONTEXT)?
                .map(|set| attributes(set.content))
                .transpose()?,
            algorithm: info.algorithm()?,
            signature: info.any()?.octets()?,
        });
    }
    Ok(signers)
}

fn attributes(content: &[u8]) -> Parsed<Attributes<'_>> {
    let mut all = Reader(content);
    while !all.is_empty() {
        let mut attribute = all.enter(SEQUENCE)?;
        if attribute.take(OID)?.content == MESSAGE_DIGEST {
            return Ok(Attributes {
                signed: der(SET, &[content]),
                message_digest: attribute.enter(SET)?.take(OCTETS)?.content,
            });
        }
    }
    Err(Malformed("the signature has no message digest"))
}

fn envelope(mut data: Reader<'_>) -> Parsed<Envelope<'_>> {
    let _originator = data.optional(CONTEXT)?;
    let (mut infos, mut recipients) = (data.enter(SET)?, Vec::new());
    while !infos.is_empty() {
        if recipients.len() == MAX_PARTIES {
            return Err(TOO_MANY);
        }
        // Recipients with other tags use key agreement or passwords.
        let info = infos.any()?;
        if info.tag == SEQUENCE {
            recipients.push(recipient(Reader(info.content))?);
        }
    }
    let mut content = data.enter(SEQUENCE)?;
    let _kind = content.take(OID)?;
    let mut cipher = content.algorithm()?;
    Ok(Envelope {
        recipients,
        cipher: cipher.oid,
        iv: cipher.parameters.optional(OCTETS)?.map_or(&[], |iv| iv.content),
        encrypted: content.any()?.octets()?,
    })
}

fn recipient(mut info: Reader<'_>) -> Parsed<Recipient<'_>> {
    let _version = info.take(INTEGER)?;
    let id = match info.optional(IMPLICIT)? {
        Some(key) => CertificateId::Key(key.content),
        None => {
            let mut issued = info.enter(SEQUENCE)?;
            CertificateId::Issued {
                issuer: issued.take(SEQUENCE)?.raw,
                serial: issued.take(INTEGER)?.raw,
            }
        }
    };
    Ok(Recipient {
        id,
        algorithm: info.algorithm()?,
        encrypted_key: info.any()?.octets()?,
    })
}

fn compressed(mut data: Reader<'_>) -> Parsed<Cow<'_, [u8]>> {
    if data.algorithm()?.oid != ZLIB {
        return Err(Malformed("the compression is not zlib"));
    }
    let mut content = data.enter(SEQUENCE)?;
    let _kind = content.take(OID)?;
    content.enter(CONTEXT)?.any()?.octets()
}
