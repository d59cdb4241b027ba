//! A pinned certificate.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::rsa::PublicEncryptingKey;
use storybus_client::text::clean;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_sender::message::PayloadHash;

use super::bundle::{Bundle, Entry};
use crate::format::ber::{SEQUENCE, der};
use crate::format::cms::CertificateId;
use crate::format::x509::{self, Fields};

/// How long before its end a certificate is reported.
const NOTICE: Duration = Duration::from_secs(30 * 86_400);

/// An X.509 certificate with an RSA key. It is trusted because the configuration names it.
#[derive(Debug, Clone)]
pub struct Certificate {
    path: PathBuf,
    /// How many certificates of its file could have been meant instead.
    pub(super) alternatives: usize,
    pub(crate) not_before: Millis,
    not_after: Millis,
    pub(crate) der: Vec<u8>,
    pub(super) fields: Fields,
    pub(super) key: PublicEncryptingKey,
}

impl Certificate {
    /// The partner's own certificate in a file that may have a chain.
    pub(crate) fn leaf(bundle: &Bundle) -> Result<Self, String> {
        let leaves = bundle.leaves()?;
        Ok(Self {
            alternatives: leaves.len() - 1,
            ..Self::new(&bundle.path, leaves[0])?
        })
    }

    pub(super) fn new(path: &Path, entry: &Entry) -> Result<Self, String> {
        let (name, Entry { der, fields }) = (path.display(), entry.clone());
        let invalid = || format!("{name} has a certificate with an invalid time");
        let time = |text: &str| ceil_millis(text).map(Millis).ok_or_else(invalid);
        Ok(Self {
            path: path.to_owned(),
            alternatives: 0,
            not_before: time(&fields.not_before)?,
            not_after: time(&fields.not_after)?,
            key: PublicEncryptingKey::from_der(&fields.public_key)
                .map_err(|_| format!("{name} must have an RSA key of 2048 to 8192 bits"))?,
            der,
            fields,
        })
    }

    pub(crate) fn public_key(&self) -> &[u8] {
        &self.fields.public_key
    }

    /// Its file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whose it is, and who has issued it, such as `CN=ACME, self-signed`.
    #[must_use]
    pub fn owner(&self) -> String {
        let [subject, issuer] =
            [&self.fields.subject, &self.fields.issuer].map(|name| x509::name(name).unwrap_or_default());
        clean(&match self.fields.is_self_issued() {
            true => format!("{subject}, self-signed"),
            false => format!("{subject}, issued by {issuer}"),
        })
    }

    /// A sentence for an operator if it may not be the certificate that was meant.
    #[must_use]
    pub fn doubt(&self) -> Option<String> {
        let name = self.path.display();
        if self.alternatives > 0 {
            return Some(format!(
                "{name} has several certificates, and only the first counts; give each its own file"
            ));
        }
        (self.fields.is_authority && !self.fields.is_self_issued())
            .then(|| format!("{name} is the certificate of an authority; ask whether it is the right one"))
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
