//! Our keys and the pinned certificates of one partner.

use std::path::Path;

use storybus_protocol::time::Millis;

use super::bundle::Bundle;
use super::certificate::Certificate;
use super::identity::Identity;
use crate::config::{CertificateFile, KeyFile, KeyFiles};
use crate::error::ConfigError;

pub(crate) struct Keys {
    pub(crate) identity: Identity,
    /// They only decrypt.
    other_identities: Vec<Identity>,
    trusted: Vec<Certificate>,
    encryption_certificate: Option<Certificate>,
    pub(crate) reject_expired: bool,
}

impl Keys {
    /// `table` is where the settings are, for errors.
    pub(crate) fn read(table: &str, files: &KeyFiles<'_>, directory: &Path) -> Result<Self, ConfigError> {
        let invalid = |setting: &str, why: String| ConfigError::new(format!("{table}.{setting}"), why);
        if files.partner_certificates.is_empty() {
            return Err(invalid(
                "partner_certificates",
                "name at least one file".to_owned(),
            ));
        }
        let identity = |setting: &str, key: &KeyFile, certificate: &CertificateFile| {
            Bundle::of_key(key, certificate, directory)
                .and_then(|(key, chain)| Identity::new(&key, &chain))
                .map_err(|why| invalid(setting, why))
        };
        let certificate = |setting: &str, file: &CertificateFile| {
            Bundle::of_certificate(file, directory)
                .and_then(|bundle| Certificate::leaf(&bundle))
                .map_err(|why| invalid(setting, why))
        };
        Ok(Self {
            identity: identity(
                &format!("key and {table}.certificate"),
                files.key,
                files.certificate,
            )?,
            other_identities: files
                .other_keys
                .iter()
                .map(|other| identity("other_keys", &other.key, &other.certificate))
                .collect::<Result<_, _>>()?,
            trusted: files
                .partner_certificates
                .iter()
                .map(|file| certificate("partner_certificates", file))
                .collect::<Result<_, _>>()?,
            encryption_certificate: files
                .encryption_certificate
                .map(|file| certificate("encryption_certificate", file))
                .transpose()?,
            reject_expired: files.reject_expired,
        })
    }

    /// All that may decrypt.
    pub(crate) fn identities(&self) -> impl Iterator<Item = &Identity> {
        std::iter::once(&self.identity).chain(&self.other_identities)
    }

    /// Our certificate, then the partner's.
    pub(crate) fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        std::iter::once(&self.identity.certificate)
            .chain(&self.trusted)
            .chain(&self.encryption_certificate)
    }

    /// Whether one of the partner's certificates has this public key.
    pub(crate) fn trusts(&self, public_key: &[u8]) -> bool {
        self.trusted.iter().any(|it| it.public_key() == public_key)
    }

    /// The partner's certificates: valid ones first, and of those the newest first.
    pub(crate) fn preferred(&self, now: Millis) -> Vec<&Certificate> {
        let mut all: Vec<&Certificate> = self.trusted.iter().collect();
        all.sort_by_key(|certificate| (certificate.is_valid(now), certificate.not_before));
        all.reverse();
        all
    }

    /// The certificate that new messages are encrypted for. Many partners ignore the key usage, so a valid
    /// certificate for signing still comes before an expired one for encryption.
    pub(crate) fn recipient(&self, now: Millis) -> &Certificate {
        self.encryption_certificate.as_ref().unwrap_or_else(|| {
            let mut all = self.preferred(now);
            all.sort_by_key(|certificate| (!certificate.is_valid(now), !certificate.fields.may_encrypt));
            all[0]
        })
    }

    pub(crate) fn certificate_fault(&self, now: Millis) -> Option<String> {
        let used = [&self.identity.certificate, self.recipient(now)];
        used.iter()
            .find(|certificate| !certificate.is_valid(now))?
            .warning(now)
    }

    /// Why no new message may be built.
    pub(crate) fn refusal(&self, now: Millis) -> Option<String> {
        self.certificate_fault(now).filter(|_| self.reject_expired)
    }
}
