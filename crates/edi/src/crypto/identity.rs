//! Our own private key with its certificate.

use std::time::Duration;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair, KeySize, PrivateDecryptingKey};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use storybus_protocol::time::Millis;
use storybus_sender::Secret;

use super::algorithm::{Digest, RSA_SHA256};
use super::bundle::Bundle;
use super::certificate::Certificate;
use super::legacy;
use crate::format::ber::{self, BITS, CONTEXT, INTEGER, NULL, OCTETS, SEQUENCE, SET, UTF8, der, identified};
use crate::format::x509::{KEY_USAGE, SUBJECT_KEY_ID};

/// 2.5.4.3
const COMMON_NAME: &[u8] = b"\x55\x04\x03";
/// A new certificate is valid from this long ago, since a partner's clock may be behind.
const BACKDATE: Duration = Duration::from_secs(3600);

pub(crate) struct Identity {
    pub(crate) certificate: Certificate,
    pub(super) signing: KeyPair,
    pub(super) decrypting: PrivateDecryptingKey,
}

impl Identity {
    /// The key, with its own certificate out of a chain.
    pub(crate) fn new(key: &Bundle, chain: &Bundle) -> Result<Self, String> {
        let name = key.path.display();
        let keys: Vec<_> = key.keys.iter().filter_map(|der| parse_key(der).ok()).collect();
        if keys.is_empty() {
            return Err(format!(
                "{name} is not an RSA private key of 2048 to 8192 bits, as PEM without a password, DER or .pfx; \
                 `openssl pkey` removes a password"
            ));
        }
        let pair = keys.into_iter().find_map(|(signing, decrypting)| {
            let public = signing.public_key().as_der().ok()?;
            let mut all = chain
                .certificates
                .iter()
                .filter_map(|entry| Certificate::new(&chain.path, entry).ok());
            let certificate =
                all.find(|it| it.key.as_der().is_ok_and(|der| der.as_ref() == public.as_ref()))?;
            Some(Self {
                certificate,
                signing,
                decrypting,
            })
        });
        pair.ok_or_else(|| {
            format!(
                "{name} is not the key of the certificate {}",
                chain.path.display()
            )
        })
    }
}

fn parse_key(der: &[u8]) -> Result<(KeyPair, PrivateDecryptingKey), Unspecified> {
    let signing = KeyPair::from_pkcs8(der).or_else(|_| KeyPair::from_der(der))?;
    let decrypting = PrivateDecryptingKey::from_pkcs8(signing.as_der()?.as_ref())?;
    Ok((signing, decrypting))
}

/// An RSA signature with the padding of PKCS #1 v1.5.
pub(super) fn sign(key: &KeyPair, digest: Digest, message: &[u8]) -> Result<Vec<u8>, Unspecified> {
    let encoding = match digest {
        Digest::Sha1 => return legacy::sign_sha1(key, message),
        Digest::Sha256 => &RSA_PKCS1_SHA256,
        Digest::Sha384 => &RSA_PKCS1_SHA384,
        Digest::Sha512 => &RSA_PKCS1_SHA512,
    };
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(encoding, &SystemRandom::new(), message, &mut signature)?;
    Ok(signature)
}

/// A new RSA key of 2048 bits and its self-signed certificate, both in PEM form.
#[derive(Debug)]
#[non_exhaustive]
pub struct SelfSigned {
    /// The private key, PKCS #8.
    pub key: Secret,
    /// The certificate to give to partners.
    pub certificate: String,
}

impl SelfSigned {
    /// Creates them for this AS2 name or AS4 party id.
    pub fn generate(name: &str, now: Millis, valid_for: Duration) -> std::io::Result<Self> {
        Self::build(name, now, valid_for).map_err(|_| std::io::Error::other("cannot generate an RSA key"))
    }

    fn build(name: &str, now: Millis, valid_for: Duration) -> Result<Self, Unspecified> {
        let key = KeyPair::generate(KeySize::Rsa2048)?;
        let key_id = Digest::Sha256.of(key.public_key().as_ref());
        let key_id = &key_id.as_ref()[..16];
        // RFC 5280 limits a common name to 64 characters.
        let name = identified(COMMON_NAME, &der(UTF8, &[format!("{name:.64}").as_bytes()]));
        let name = der(SEQUENCE, &[&der(SET, &[&name])]);
        let [from, until] = [now.minus(BACKDATE), now.plus(valid_for)].map(|at| ber::time(&at.to_rfc3339()));
        let extension = |oid, value: Vec<u8>| identified(oid, &der(OCTETS, &[&value]));
        let extensions = [
            // digitalSignature, nonRepudiation, keyEncipherment and dataEncipherment.
            extension(KEY_USAGE, der(BITS, &[&[4, 0xf0]])),
            extension(SUBJECT_KEY_ID, der(OCTETS, &[key_id])),
        ];
        let algorithm = identified(RSA_SHA256, NULL);
        let version_3 = der(CONTEXT, &[&der(INTEGER, &[&[2]])]);
        let serial = der(INTEGER, &[&[1], key_id]);
        let body = der(
            SEQUENCE,
            &[
                &version_3,
                &serial,
                &algorithm,
                &name,
                &der(SEQUENCE, &[&from, &until]),
                &name,
                key.public_key().as_der()?.as_ref(),
                &der(CONTEXT + 3, &[&der(SEQUENCE, &[&extensions.concat()])]),
            ],
        );
        let signature = der(BITS, &[&[0], &sign(&key, Digest::Sha256, &body)?]);
        Ok(Self {
            key: Secret::new(pem("PRIVATE KEY", key.as_der()?.as_ref())),
            certificate: pem("CERTIFICATE", &der(SEQUENCE, &[&body, &algorithm, &signature])),
        })
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}-----END {label}-----\n",
        base64_lines(der, "\n")
    )
}

/// Base64 in lines of 64 characters.
pub(crate) fn base64_lines(bytes: &[u8], line_end: &str) -> String {
    bytes
        .chunks(48)
        .map(|line| STANDARD.encode(line) + line_end)
        .collect()
}
