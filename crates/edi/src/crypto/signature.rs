//! Detached CMS signatures (RFC 5652, 5).

use aws_lc_rs::error::Unspecified;
use aws_lc_rs::signature::{self as rsa, RsaParameters, RsaPssSaltLength, UnparsedPublicKey};
use storybus_protocol::time::Millis;

use super::algorithm::{Digest, RSA, RSA_PSS};
use super::certificate::Certificate;
use super::identity::{self, Identity};
use crate::decision::Signature;
use crate::format::Malformed;
use crate::format::ber::{self, CONTEXT, INTEGER, NULL, OCTETS, OID, SEQUENCE, SET, der, identified};
use crate::format::cms::{self, Content, Signer};

pub(crate) const UNKNOWN_SIGNER: Unverified =
    Unverified::Because("the signature matches none of the configured partner_certificates");
pub(crate) const EXPIRED_SIGNER: Unverified =
    Unverified::NotAccepted("the signer's certificate has expired, or is not valid yet");

/// Why a signature does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// The signed content has another digest.
    Altered,
    /// It is the partner's, but the settings do not accept its algorithm or its certificate.
    NotAccepted(&'static str),
    /// Any other reason.
    Because(&'static str),
}

impl Unverified {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Altered => "the content differs from what was signed",
            Self::NotAccepted(reason) | Self::Because(reason) => reason,
        }
    }
}

impl From<Unverified> for Signature {
    fn from(why: Unverified) -> Self {
        match why {
            Unverified::NotAccepted(reason) => Self::NotAccepted(reason),
            _ => Self::Invalid(why.reason()),
        }
    }
}

impl From<Malformed> for Unverified {
    fn from(Malformed(reason): Malformed) -> Self {
        Self::Because(reason)
    }
}

pub(crate) fn sign(
    content: &[u8],
    signer: &Identity,
    digest: Digest,
    now: Millis,
) -> Result<Vec<u8>, Unspecified> {
    // DER sorts a set by the encodings of its members, which here means by their lengths.
    let attributes = [
        (cms::CONTENT_TYPE, der(OID, &[cms::DATA])),
        (cms::SIGNING_TIME, ber::time(&now.to_rfc3339())),
        (cms::MESSAGE_DIGEST, der(OCTETS, &[digest.of(content).as_ref()])),
    ];
    let attributes = attributes
        .map(|(oid, value)| identified(oid, &der(SET, &[&value])))
        .concat();
    let signature = identity::sign(&signer.signing, digest, &der(SET, &[&attributes]))?;
    let version = der(INTEGER, &[&[1]]);
    let info = der(
        SEQUENCE,
        &[
            &version,
            &signer.certificate.issuer_and_serial(),
            &digest.identifier(),
            &der(CONTEXT, &[&attributes]),
            &identified(RSA, NULL),
            &der(OCTETS, &[&signature]),
        ],
    );
    let data = der(
        SEQUENCE,
        &[
            &version,
            &der(SET, &[&digest.identifier()]),
            &identified(cms::DATA, &[]),
            &der(CONTEXT, &[&signer.certificate.der]),
            &der(SET, &[&info]),
        ],
    );
    Ok(identified(cms::SIGNED, &der(CONTEXT, &[&data])))
}

/// Finds the first of these certificates whose key has signed the content.
pub(crate) fn verify<'c>(
    content: &[u8],
    signature: &[u8],
    trusted: &[&'c Certificate],
) -> Result<(Digest, &'c Certificate), Unverified> {
    let mut result = Err(Unverified::Because("the signature part has no signature"));
    if let Content::Signed(signers) = cms::parse(signature)? {
        for signer in &signers {
            result = result.or_else(|_| verify_signer(content, signer, trusted));
        }
    }
    result
}

fn verify_signer<'c>(
    content: &[u8],
    signer: &Signer<'_>,
    trusted: &[&'c Certificate],
) -> Result<(Digest, &'c Certificate), Unverified> {
    let digest = Digest::with_oid(signer.digest).ok_or(Unverified::Because(
        "the signature's digest algorithm is not supported",
    ))?;
    let signed = signer
        .attributes
        .as_ref()
        .map_or(content, |attributes| &attributes.signed);
    let has_signed = |certificate: &&Certificate| {
        schemes(digest, signer.algorithm.oid == RSA_PSS)
            .iter()
            .any(|scheme| {
                let key = UnparsedPublicKey::new(scheme, &certificate.fields.public_key);
                key.verify(signed, &signer.signature).is_ok()
            })
    };
    let certificate = trusted.iter().copied().find(has_signed).ok_or(UNKNOWN_SIGNER)?;
    match &signer.attributes {
        Some(attributes) if attributes.message_digest != digest.of(content).as_ref() => {
            Err(Unverified::Altered)
        }
        _ => Ok((digest, certificate)),
    }
}

/// With PSS, Java's salt is as long as the digest, and OpenSSL's as long as the key allows.
fn schemes(digest: Digest, is_pss: bool) -> &'static [RsaParameters] {
    macro_rules! both_salts {
        ($scheme:path) => {
            &const { [$scheme, $scheme.with_pss_salt_length(RsaPssSaltLength::Max)] }
        };
    }
    match (digest, is_pss) {
        (Digest::Sha1, _) => &[rsa::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY],
        (Digest::Sha256, false) => &[rsa::RSA_PKCS1_2048_8192_SHA256],
        (Digest::Sha384, false) => &[rsa::RSA_PKCS1_2048_8192_SHA384],
        (Digest::Sha512, false) => &[rsa::RSA_PKCS1_2048_8192_SHA512],
        (Digest::Sha256, true) => both_salts!(rsa::RSA_PSS_2048_8192_SHA256),
        (Digest::Sha384, true) => both_salts!(rsa::RSA_PSS_2048_8192_SHA384),
        (Digest::Sha512, true) => both_salts!(rsa::RSA_PSS_2048_8192_SHA512),
    }
}
