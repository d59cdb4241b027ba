//! ASN.1 (X.690): reads BER, including the indefinite lengths of Java systems, and writes DER.

use std::borrow::Cow;

use super::{Malformed, Parsed};

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BITS: u8 = 0x03;
pub(crate) const OCTETS: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const UTF8: u8 = 0x0c;
pub(crate) const UTC_TIME: u8 = 0x17;
pub(crate) const GENERALIZED_TIME: u8 = 0x18;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// The primitive `[0]`.
pub(crate) const IMPLICIT: u8 = 0x80;
/// The constructed `[0]`. `[n]` is `CONTEXT + n`.
pub(crate) const CONTEXT: u8 = 0xa0;
/// A complete NULL value.
pub(crate) const NULL: &[u8] = &[0x05, 0];

const CONSTRUCTED: u8 = 0x20;
/// CMS nests about ten levels. The limit bounds the stack, and how often a byte is scanned.
const MAX_DEPTH: u8 = 24;

const TRUNCATED: Malformed = Malformed("the ASN.1 data is truncated");
const UNEXPECTED: Malformed = Malformed("the ASN.1 data has an unexpected structure");
const TOO_DEEP: Malformed = Malformed("the ASN.1 data is nested too deeply");

/// One value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// Tag, length and content.
    pub(crate) raw: &'a [u8],
}

impl<'a> Value<'a> {
    fn read(input: &'a [u8], depth: u8) -> Parsed<Self> {
        let &[tag, first, ref rest @ ..] = input else {
            return Err(TRUNCATED);
        };
        // Neither CMS nor X.509 has tags of several bytes.
        if tag == 0 || tag & 0x1f == 0x1f {
            return Err(UNEXPECTED);
        }
        let (start, length, trailer) = match first {
            0..=0x7f => (2, usize::from(first), 0),
            0x80 if tag & CONSTRUCTED != 0 => (2, indefinite_length(rest, depth)?, 2),
            0x81..=0x84 => {
                let digits = rest.get(..usize::from(first & 0x7f)).ok_or(TRUNCATED)?;
                let length = digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit));
                (2 + digits.len(), length, 0)
            }
            _ => return Err(Malformed("the ASN.1 data has an invalid length")),
        };
        let content = input[start..].get(..length).ok_or(TRUNCATED)?;
        Ok(Self {
            tag,
            content,
            raw: &input[..start + length + trailer],
        })
    }

    /// The bytes of an octet string, which BER may split into chunks.
    pub(crate) fn octets(self) -> Parsed<Cow<'a, [u8]>> {
        if self.tag & CONSTRUCTED == 0 {
            return Ok(Cow::Borrowed(self.content));
        }
        let mut joined = Vec::with_capacity(self.content.len());
        join(self.content, &mut joined, 0)?;
        Ok(Cow::Owned(joined))
    }
}

fn indefinite_length(content: &[u8], depth: u8) -> Parsed<usize> {
    if depth == MAX_DEPTH {
        return Err(TOO_DEEP);
    }
    let mut length = 0;
    while !content[length..].starts_with(&[0, 0]) {
        length += Value::read(&content[length..], depth + 1)?.raw.len();
    }
    Ok(length)
}

fn join(chunks: &[u8], joined: &mut Vec<u8>, depth: u8) -> Parsed<()> {
    if depth == MAX_DEPTH {
        return Err(TOO_DEEP);
    }
    let mut chunks = Reader(chunks);
    while !chunks.is_empty() {
        match chunks.optional(OCTETS)? {
            Some(chunk) => joined.extend_from_slice(chunk.content),
            None => join(chunks.take(OCTETS | CONSTRUCTED)?.content, joined, depth + 1)?,
        }
    }
    Ok(())
}

/// Reads consecutive values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn any(&mut self) -> Parsed<Value<'a>> {
        let value = Value::read(self.0, 0)?;
        self.0 = &self.0[value.raw.len()..];
        Ok(value)
    }

    pub(crate) fn optional(&mut self, tag: u8) -> Parsed<Option<Value<'a>>> {
        (self.0.first() == Some(&tag)).then(|| self.any()).transpose()
    }

    pub(crate) fn take(&mut self, tag: u8) -> Parsed<Value<'a>> {
        self.optional(tag)?.ok_or(UNEXPECTED)
    }

    /// The members of the next value.
    pub(crate) fn enter(&mut self, tag: u8) -> Parsed<Self> {
        Ok(Self(self.take(tag)?.content))
    }

    /// An `AlgorithmIdentifier`.
    pub(crate) fn algorithm(&mut self) -> Parsed<Algorithm<'a>> {
        let mut parameters = self.enter(SEQUENCE)?;
        Ok(Algorithm {
            oid: parameters.take(OID)?.content,
            parameters,
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Algorithm<'a> {
    pub(crate) oid: &'a [u8],
    pub(crate) parameters: Reader<'a>,
}

/// Encodes a value whose content is these parts.
pub(crate) fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = header(tag, length);
    out.reserve_exact(length);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

/// Does what [`der`] does for these parts and then `last`, without a second copy of `last`.
pub(crate) fn der_in_place(tag: u8, parts: &[&[u8]], last: &mut Vec<u8>) {
    let parts = parts.concat();
    let front = [header(tag, parts.len() + last.len()), parts].concat();
    last.reserve_exact(front.len());
    last.splice(..0, front);
}

fn header(tag: u8, length: usize) -> Vec<u8> {
    let mut out = vec![tag];
    if length < 0x80 {
        out.push(length as u8);
    } else {
        let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
        out.push(0x80 | digits.len() as u8);
        out.extend_from_slice(digits);
    }
    out
}

/// Encodes a sequence of an object identifier and a value: an algorithm, attribute or content.
pub(crate) fn identified(oid: &[u8], value: &[u8]) -> Vec<u8> {
    der(SEQUENCE, &[&der(OID, &[oid]), value])
}

/// Encodes an RFC 3339 time in UTC. Years before 2050 have two digits (RFC 5280, 4.1.2.5).
pub(crate) fn time(rfc3339: &str) -> Vec<u8> {
    let digits: Vec<u8> = rfc3339.bytes().filter(u8::is_ascii_digit).take(14).collect();
    match digits.get(2..) {
        Some(short) if rfc3339 < "2050" => der(UTC_TIME, &[short, b"Z"]),
        _ => der(GENERALIZED_TIME, &[&digits, b"Z"]),
    }
}
