//! How the attachment of a message is encrypted.
//!
//! No signature covers these elements. They only say how to get the bytes whose digest is signed.

use super::envelope::Envelope;
use super::{package, uri};
use crate::format::mime::base64;
use crate::format::xml::tree::Element;
use crate::format::{Malformed, Parsed};

/// The content key of this attachment, encrypted with our RSA key.
pub(crate) fn wrapped_key(envelope: &Envelope<'_>, attachment: &str) -> Parsed<Vec<u8>> {
    const PLAIN: Malformed = Malformed("the payload must be encrypted");
    let security = envelope.security.ok_or(PLAIN)?;
    let data = security.optional(name!(XENC "EncryptedData"))?.ok_or(PLAIN)?;
    let cipher = data
        .one(name!(XENC "CipherData"))?
        .one(name!(XENC "CipherReference"))?;
    if cipher.attribute("URI").and_then(package::named_by).as_deref() != Some(attachment) {
        return Err(PLAIN);
    }
    let is_gcm = uses(data.one(name!(XENC "EncryptionMethod"))?, uri::AES128_GCM);
    if !is_gcm || data.attribute("Type") != Some(uri::CONTENT_ONLY) {
        return Err(Malformed(
            "the payload must be encrypted with aes128-gcm, as Attachment-Content-Only",
        ));
    }
    let key = security.one(name!(XENC "EncryptedKey"))?;
    let method = key.one(name!(XENC "EncryptionMethod"))?;
    let has = |name, algorithm| method.one(name).is_ok_and(|it| uses(it, algorithm));
    let is_oaep = uses(method, uri::RSA_OAEP)
        && has(name!(DS "DigestMethod"), uri::SHA256)
        && has(name!(XENC11 "MGF"), uri::MGF1_SHA256);
    if !is_oaep {
        return Err(Malformed(
            "the key must be encrypted with rsa-oaep, SHA-256 and mgf1sha256",
        ));
    }
    let value = key
        .one(name!(XENC "CipherData"))?
        .one(name!(XENC "CipherValue"))?;
    base64(value.text()?.as_bytes())
}

fn uses(method: &Element<'_>, algorithm: &str) -> bool {
    method.attribute("Algorithm") == Some(algorithm)
}
