//! The fields of a certificate (RFC 5280) that pinning needs. No chain is built.

use super::ber::{
    BITS, BOOLEAN, CONTEXT, GENERALIZED_TIME, INTEGER, OCTETS, OID, Reader, SEQUENCE, SET, UTC_TIME, Value,
};
use super::{Malformed, Parsed};

/// 2.5.29.14
pub(crate) const SUBJECT_KEY_ID: &[u8] = b"\x55\x1d\x0e";

/// 2.5.29.15
pub(crate) const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
/// 2.5.29.19
const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";
const BMP_STRING: u8 = 0x1e;

/// `serial`, `issuer`, `subject` and `public_key` are encoded values. Times are in RFC 3339.
#[derive(Debug, Clone)]
pub(crate) struct Fields {
    pub(crate) serial: Vec<u8>,
    pub(crate) issuer: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    pub(crate) not_before: String,
    pub(crate) not_after: String,
    pub(crate) public_key: Vec<u8>,
    pub(crate) key_id: Option<Vec<u8>>,
    /// It may issue certificates. OpenSSL says so in every self-signed one.
    pub(crate) is_authority: bool,
    /// Its key usage allows neither signatures of data nor encryption.
    pub(crate) only_issues: bool,
    /// Its key usage allows issuing and no encryption, as that of every public authority.
    pub(crate) has_authority_usage: bool,
    /// It has no key usage, or one with keyEncipherment or dataEncipherment (RFC 5280, 4.2.1.3).
    pub(crate) may_encrypt: bool,
}

pub(crate) fn parse(der: &[u8]) -> Parsed<Fields> {
    let mut body = Reader(der).enter(SEQUENCE)?.enter(SEQUENCE)?;
    let _version = body.optional(CONTEXT)?;
    let serial = body.take(INTEGER)?.raw.to_vec();
    let _signature = body.algorithm()?;
    let issuer = body.take(SEQUENCE)?.raw.to_vec();
    let mut validity = body.enter(SEQUENCE)?;
    let mut fields = Fields {
        serial,
        issuer,
        subject: body.take(SEQUENCE)?.raw.to_vec(),
        not_before: time(validity.any()?)?,
        not_after: time(validity.any()?)?,
        public_key: body.take(SEQUENCE)?.raw.to_vec(),
        key_id: None,
        is_authority: false,
        only_issues: false,
        has_authority_usage: false,
        may_encrypt: true,
    };
    if let Some(extensions) = body.optional(CONTEXT + 3)? {
        fields.extend(Reader(extensions.content).enter(SEQUENCE)?)?;
    }
    Ok(fields)
}

impl Fields {
    fn extend(&mut self, mut extensions: Reader<'_>) -> Parsed<()> {
        while !extensions.is_empty() {
            let mut extension = extensions.enter(SEQUENCE)?;
            let (oid, _critical) = (extension.take(OID)?.content, extension.optional(BOOLEAN)?);
            let mut value = extension.enter(OCTETS)?;
            match oid {
                SUBJECT_KEY_ID => self.key_id = Some(value.take(OCTETS)?.content.to_vec()),
                BASIC_CONSTRAINTS => {
                    let flag = value.enter(SEQUENCE).and_then(|mut all| all.take(BOOLEAN));
                    self.is_authority = flag.is_ok_and(|flag| flag.content != [0]);
                }
                // keyCertSign, and none of the five bits before it.
                KEY_USAGE => {
                    let bits = value.take(BITS).map_or(&[][..], |bits| bits.content);
                    self.only_issues = bits.get(1).is_some_and(|bits| bits & 0xfc == 0x04);
                    self.has_authority_usage = bits.get(1).is_some_and(|bits| bits & 0x24 == 0x04);
                    self.may_encrypt = bits.get(1).is_none_or(|bits| bits & 0x30 != 0);
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }
}

/// The usual parts of an encoded name, such as `CN=ACME, O=Acme Ltd`.
pub(crate) fn name(encoded: &[u8]) -> Parsed<String> {
    let (mut names, mut parts) = (Reader(encoded).enter(SEQUENCE)?, Vec::new());
    while !names.is_empty() {
        let mut attribute = names.enter(SET)?.enter(SEQUENCE)?;
        let label = match attribute.take(OID)?.content {
            [0x55, 4, 3] => "CN",
            [0x55, 4, 6] => "C",
            [0x55, 4, 10] => "O",
            [0x55, 4, 11] => "OU",
            _ => continue,
        };
        let value = attribute.any()?;
        let text = if value.tag == BMP_STRING {
            let units = value
                .content
                .as_chunks()
                .0
                .iter()
                .copied()
                .map(u16::from_be_bytes);
            String::from_utf16_lossy(&units.collect::<Vec<_>>())
        } else {
            String::from_utf8_lossy(value.content).into_owned()
        };
        parts.push(format!("{label}={text:.64}"));
    }
    Ok(parts.join(", "))
}

fn time(value: Value<'_>) -> Parsed<String> {
    const INVALID: Malformed = Malformed("the certificate has an invalid time");
    let digits = value
        .content
        .strip_suffix(b"Z")
        .filter(|digits| digits.iter().all(u8::is_ascii_digit));
    let digits = String::from_utf8_lossy(digits.ok_or(INVALID)?);
    let century = match (value.tag, digits.len()) {
        (UTC_TIME, 12) if &*digits < "50" => "20",
        (UTC_TIME, 12) => "19",
        (GENERALIZED_TIME, 14) => "",
        _ => return Err(INVALID),
    };
    let mut text = format!("{century}{digits}Z");
    for (place, separator) in [(4, '-'), (7, '-'), (10, 'T'), (13, ':'), (16, ':')] {
        text.insert(place, separator);
    }
    Ok(text)
}
