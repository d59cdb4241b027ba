//! Builds the complete request of a message: compress, sign, encrypt.

use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;
use storybus_sender::transport::Outgoing;

use super::profile::Profile;
use super::smime;
use crate::crypto::algorithm::Digest;
use crate::crypto::encryption;
use crate::decision::Expected;
use crate::error::Error;
use crate::interchange::Standard;
use crate::part::Part;
use crate::protocol::Protocol;
use crate::store::requests::{NewRequest, Signed};
use crate::{names, rule};

pub(crate) fn build(
    profile: &Profile,
    message: Outgoing<'_>,
    file_name: Option<&str>,
    revision: i64,
    is_async: bool,
    now: Millis,
) -> Result<NewRequest, Error> {
    if let Some(fault) = profile.keys.refusal(now) {
        return Err(Error::refused(rule::CERTIFICATE, fault));
    }
    let failed = |_| {
        Error::refused(
            rule::CERTIFICATE,
            "signing or encryption failed; SHA-1 needs a key of at most 4096 bits",
        )
    };
    let wire_id = names::message_id(message.key, revision, &profile.domain)?;
    let mut part = payload(message, file_name);
    let mut mics = match profile.sign {
        Some(_) => Vec::new(),
        None if profile.compress || profile.encrypt.is_some() => unsigned_mics(&part.to_bytes()),
        None => unsigned_mics(message.body),
    };
    if profile.compress {
        part = smime::compress(&part.into_bytes());
    }
    let mut signed = None;
    if let Some(digest) = profile.sign {
        let content = part.into_bytes();
        signed = Some(match content.strip_suffix(message.body) {
            Some(head) => Signed::Head(head.to_vec()),
            None => Signed::Whole(content.clone()),
        });
        mics.push(digest.mic(&content));
        // Without a request for a signed MDN no algorithm is named, and many partners take SHA-1.
        let may_be_sha1 = !profile.signed_receipt || profile.accepts.sha1;
        mics.extend((may_be_sha1 && digest != Digest::Sha1).then(|| Digest::Sha1.mic(&content)));
        part = smime::sign(content, profile, digest, now).map_err(failed)?;
    }
    if let Some(cipher) = profile.encrypt {
        let encrypted =
            encryption::encrypt(part.into_bytes(), profile.keys.recipient(now), cipher).map_err(failed)?;
        part = Part::cms("enveloped-data", "smime.p7m", encrypted);
    }
    part = part
        .addressed(profile, &wire_id, now)
        .with("Subject", message.key)
        .with("Disposition-Notification-To", format!("as2@{}", profile.domain));
    if profile.signed_receipt {
        let protocol = "signed-receipt-protocol=optional, pkcs7-signature";
        let options = format!(
            "{protocol}; signed-receipt-micalg=optional, {}",
            profile.digest().name()
        );
        part = part.with("Disposition-Notification-Options", options);
    }
    if let Some(url) = profile.receipt_url.as_ref().filter(|_| is_async) {
        part = part.with("Receipt-Delivery-Option", url.as_str());
    }
    Ok(NewRequest {
        protocol: Protocol::As2,
        content: part.into_bytes(),
        signed,
        expected: Expected {
            wire_id,
            mics,
            is_signed: profile.signed_receipt,
            is_async,
        },
    })
}

/// For an unsigned message, the partner takes the requested algorithm or SHA-1 (RFC 4130, 7.4.3).
fn unsigned_mics(content: &[u8]) -> Vec<String> {
    vec![Digest::Sha256.mic(content), Digest::Sha1.mic(content)]
}

fn payload(message: Outgoing<'_>, file_name: Option<&str>) -> Part {
    let standard = Standard::of(message.body);
    let content_type = message
        .content_type
        .or(standard.map(Standard::media_type))
        .unwrap_or("application/octet-stream");
    let mut name = names::file_name(message.key);
    // Partners save messages under these names, so different keys must not share one.
    if name != message.key {
        name = format!(
            "{name}.{:.12}",
            PayloadHash::of(message.key.as_bytes()).to_string()
        );
    }
    let extension = match standard {
        Some(_) => "edi",
        None if content_type.contains("xml") => "xml",
        None => "dat",
    };
    Part::new(content_type, "binary", message.body).named(file_name.unwrap_or(&format!("{name}.{extension}")))
}
