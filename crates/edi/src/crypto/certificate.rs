//! A pinned certificate.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::rsa::PublicEncryptingKey;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_sender::message::PayloadHash;

use crate::format::ber::{SEQUENCE, der};
use crate::format::cms::CertificateId;
use crate::format::x509::{self, Fields};

/// How long before its end a certificate is reported.
const NOTICE: Duration = Duration::from_secs(30 * 86_400);
/// Far more than any key or chain of certificates.
const MAX_FILE: u64 = 1024 * 1024;

/// An X.509 certificate with an RSA key. It is trusted because the configuration names it.
#[derive(Debug, Clone)]
pub struct Certificate {
    path: PathBuf,
    pub(crate) not_before: Millis,
    not_after: Millis,
    pub(crate) der: Vec<u8>,
    pub(super) fields: Fields,
    pub(super) key: PublicEncryptingKey,
}

impl Certificate {
    /// Reads a DER file, or the first certificate of a PEM file.
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let name = path.display();
        let bytes = read_file(path)?;
        let der = CertificateDer::from_pem_slice(&ascii(&bytes)).map_or(bytes, |der| der.to_vec());
        let invalid = || format!("{name} is not an X.509 certificate in PEM or DER form");
        let fields = x509::parse(&der).map_err(|_| invalid())?;
        let time = |text: &str| ceil_millis(text).map(Millis).ok_or_else(invalid);
        Ok(Self {
            path: path.to_owned(),
            not_before: time(&fields.not_before)?,
            not_after: time(&fields.not_after)?,
            key: PublicEncryptingKey::from_der(&fields.public_key)
                .map_err(|_| format!("{name} must have an RSA key of 2048 to 8192 bits"))?,
            der,
            fields,
        })
    }

    /// Its file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its SHA-256 fingerprint in hexadecimal digits.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        PayloadHash::of(&self.der).to_string()
    }

    /// When it expires.
    #[must_use]
    pub fn expires_at(&self) -> Millis {
        self.not_after
    }

    /// Whether it is valid at this time.
    #[must_use]
    pub fn is_valid(&self, now: Millis) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// A sentence for an operator if it is not valid, or expires within 30 days.
    #[must_use]
    pub fn warning(&self, now: Millis) -> Option<String> {
        let (what, when) = if now < self.not_before {
            ("is not valid before", self.not_before)
        } else if now > self.not_after {
            ("expired on", self.not_after)
        } else if now.plus(NOTICE) >= self.not_after {
            ("expires on", self.not_after)
        } else {
            return None;
        };
        Some(format!(
            "the certificate {} {what} {:.10}",
            self.path.display(),
            when.to_rfc3339()
        ))
    }

    pub(super) fn issuer_and_serial(&self) -> Vec<u8> {
        der(SEQUENCE, &[&self.fields.issuer, &self.fields.serial])
    }

    pub(super) fn has_id(&self, id: CertificateId<'_>) -> bool {
        match id {
            CertificateId::Issued { issuer, serial } => {
                self.fields.issuer == issuer && self.fields.serial == serial
            }
            CertificateId::Key(key) => self.fields.key_id.as_deref() == Some(key),
        }
    }
}

pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(bytes)
}

/// PEM is ASCII. Dropping all other bytes removes a byte-order mark and undoes UTF-16.
pub(super) fn ascii(bytes: &[u8]) -> Vec<u8> {
    bytes
        .iter()
        .copied()
        .filter(|byte| (1..0x80).contains(byte))
        .collect()
}
