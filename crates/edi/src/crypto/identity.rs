//! Our own private key with its certificate.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair, KeySize, PrivateDecryptingKey};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;
use storybus_protocol::time::Millis;
use storybus_sender::Secret;

use super::algorithm::{Digest, RSA_SHA256};
use super::certificate::{Certificate, ascii, read_file};
use super::legacy;
use crate::format::ber::{self, BITS, CONTEXT, INTEGER, NULL, OCTETS, SEQUENCE, SET, UTF8, der, identified};
use crate::format::x509::SUBJECT_KEY_ID;

/// 2.5.4.3
const COMMON_NAME: &[u8] = b"\x55\x04\x03";
/// 2.5.29.15
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
/// A new certificate is valid from this long ago, since a partner's clock may be behind.
const BACKDATE: Duration = Duration::from_secs(3600);

pub(crate) struct Identity {
    pub(crate) certificate: Certificate,
    pub(super) signing: KeyPair,
    pub(super) decrypting: PrivateDecryptingKey,
}

impl Identity {
    pub(crate) fn read(key: &Path, certificate: &Path) -> Result<Self, String> {
        let certificate = Certificate::read(certificate)?;
        let bytes = read_file(key)?;
        let der =
            PrivateKeyDer::from_pem_slice(&ascii(&bytes)).map_or(bytes, |der| der.secret_der().to_vec());
        let name = key.display();
        let (signing, decrypting) = parse_key(&der).map_err(|_| {
            format!(
                "{name} is not an RSA private key of 2048 to 8192 bits without a password; \
                 `openssl pkey` removes a password, and `openssl pkcs12 -nodes` converts a .p12 file"
            )
        })?;
        match (signing.public_key().as_der(), certificate.key.as_der()) {
            (Ok(ours), Ok(certified)) if ours.as_ref() == certified.as_ref() => Ok(Self {
                certificate,
                signing,
                decrypting,
            }),
            _ => Err(format!(
                "{name} is not the key of the certificate {}",
                certificate.path().display()
            )),
        }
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
