//! The S/MIME layers (RFC 8551) that messages and MDNs share.

use std::borrow::Cow;
use std::time::UNIX_EPOCH;

use aws_lc_rs::error::Unspecified;
use storybus_protocol::time::Millis;

use super::names;
use super::profile::Profile;
use crate::crypto::algorithm::Digest;
use crate::crypto::certificate::Certificate;
use crate::crypto::identity::base64_lines;
use crate::crypto::signature::{self, Unverified};
use crate::format::ber::{CONTEXT, INTEGER, OCTETS, SEQUENCE, der, identified};
use crate::format::cms;
use crate::format::mime::{self, Entity};
use crate::part::Part;

impl Part {
    pub(super) fn cms(kind: &str, file: &str, body: Vec<u8>) -> Self {
        let content_type = format!("application/pkcs7-mime; smime-type=\"{kind}\"; name=\"{file}\"");
        Self::new(&content_type, "binary", body).named(file)
    }

    /// Adds the headers that every AS2 message and MDN has.
    pub(super) fn addressed(self, profile: &Profile, message_id: &str, now: Millis) -> Self {
        self.with("MIME-Version", "1.0")
            // Version 1.1 announces compression, and no further features.
            .with("AS2-Version", "1.1")
            .with("AS2-From", names::quote(&profile.from))
            .with("AS2-To", names::quote(&profile.to))
            .with("Message-ID", format!("<{message_id}>"))
            .with("Date", httpdate::fmt_http_date(UNIX_EPOCH + Millis(0).until(now)))
    }
}

pub(super) fn compress(content: &[u8]) -> Part {
    let deflated = der(OCTETS, &[&miniz_oxide::deflate::compress_to_vec_zlib(content, 6)]);
    let content = identified(cms::DATA, &der(CONTEXT, &[&deflated]));
    let data = der(
        SEQUENCE,
        &[&der(INTEGER, &[&[0]]), &identified(cms::ZLIB, &[]), &content],
    );
    Part::cms(
        "compressed-data",
        "smime.p7z",
        identified(cms::COMPRESSED, &der(CONTEXT, &[&data])),
    )
}

pub(super) fn sign(
    content: Vec<u8>,
    profile: &Profile,
    digest: Digest,
    now: Millis,
) -> Result<Part, Unspecified> {
    // Some partners do not find a binary signature.
    let signature = base64_lines(
        &signature::sign(&content, &profile.keys.identity, digest, now)?,
        "\r\n",
    );
    let signature = Part::new(
        "application/pkcs7-signature; name=\"smime.p7s\"",
        "base64",
        signature,
    )
    .named("smime.p7s");
    let content_type = format!(
        "multipart/signed; protocol=\"application/pkcs7-signature\"; micalg={}",
        digest.name()
    );
    Ok(Part::multipart(&content_type, content, &signature.to_bytes()))
}

/// Verifies a `multipart/signed` entity, and returns the bytes that the partner has signed, and its certificate.
pub(super) fn verify<'a, 'p>(
    entity: &Entity<'a>,
    profile: &'p Profile,
    now: Millis,
) -> Result<(Cow<'a, [u8]>, Digest, &'p Certificate), Unverified> {
    let (content, signature) = entity.signed_parts()?;
    let (mut content, trusted) = (Cow::Borrowed(content), profile.keys.preferred(now));
    let (digest, certificate) = match signature::verify(&content, &signature, &trusted) {
        // Text is signed with CR LF, and some systems then send or save it with LF.
        Err(Unverified::Altered) => {
            content = Cow::Owned(mime::canonical(&content));
            signature::verify(&content, &signature, &trusted)?
        }
        verified => verified?,
    };
    if !profile.accepts.digest(digest) {
        return Err(Unverified::NotAccepted(
            "the signature uses SHA-1, which as2.accept does not allow; to allow it, set accept = [\"sha-1\"]",
        ));
    }
    if profile.keys.reject_expired && !certificate.is_valid(now) {
        return Err(signature::EXPIRED_SIGNER);
    }
    Ok((content, digest, certificate))
}
