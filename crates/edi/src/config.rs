//! A partner's settings, as a file has them. `docs/edi-reference.md` describes each.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use storybus_sender::transport::connection::OAuth2Config;
use storybus_sender::transport::rest::{HeaderText, Span};

use crate::checks::Checks;

/// The table `[partners.NAME]` of an AS2 or AS4 partner. [`Partner::new`](crate::Partner::new)
/// validates it.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartnerConfig {
    pub(crate) url: String,
    pub(crate) timeout: Option<Span>,
    pub(crate) connect_timeout: Option<Span>,
    pub(crate) lease: Option<Span>,
    pub(crate) concurrency: Option<std::num::NonZeroUsize>,
    pub(crate) memory: Option<Span>,
    pub(crate) dedupes: Option<bool>,
    #[serde(default)]
    pub(crate) trust_retry_after: bool,
    #[serde(default)]
    pub(crate) reuses_control_numbers: bool,
    pub(crate) hold_copies: Option<Span>,
    #[serde(default)]
    pub(crate) keep_file_names: bool,
    #[serde(default)]
    pub(crate) any_file: bool,
    #[serde(default)]
    pub(crate) send_reverted_files: bool,
    #[serde(default)]
    pub(crate) any_recipient: bool,
    pub(crate) oauth2: Option<OAuth2Config>,
    pub(crate) content_type: Option<String>,
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, HeaderText>,
    #[serde(default)]
    pub(crate) retry: RetryConfig,
    #[serde(default)]
    pub(crate) tls: TlsConfig,
    pub(crate) as2: Option<As2Config>,
    pub(crate) as4: Option<As4Config>,
    pub(crate) edi: Option<Checks>,
}

/// The settings of `[partners.NAME]` that REST, AS2 and AS4 partners share.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectionConfig {
    pub(crate) timeout: Option<Span>,
    pub(crate) concurrency: Option<std::num::NonZeroUsize>,
    pub(crate) dedupes: Option<bool>,
    #[serde(default)]
    pub(crate) trust_retry_after: bool,
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) oauth2: Option<OAuth2Config>,
}

impl ConnectionConfig {
    /// Their names.
    pub const SETTINGS: &[&str] = &[
        "timeout",
        "concurrency",
        "dedupes",
        "trust_retry_after",
        "tls",
        "oauth2",
    ];
}

impl PartnerConfig {
    /// The partner's AS2 name or AS4 party id, if the recipients of its interchanges are its own.
    #[must_use]
    pub fn recipient_owner(&self) -> Option<&str> {
        let as2 = self.as2.as_ref().map(|as2| as2.to.as_str());
        as2.or(self.as4.as_ref().map(|as4| as4.to.as_str()))
            .filter(|_| !self.any_recipient)
    }

    pub(crate) fn connection(&self) -> ConnectionConfig {
        ConnectionConfig {
            timeout: self.timeout,
            concurrency: self.concurrency,
            dedupes: self.dedupes,
            trust_retry_after: self.trust_retry_after,
            tls: Some(self.tls.clone()),
            oauth2: self.oauth2.clone(),
        }
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RetryConfig {
    pub(crate) first_delay: Option<Span>,
    pub(crate) max_delay: Option<Span>,
    pub(crate) patience: Option<Span>,
    pub(crate) pause: Option<Span>,
    pub(crate) resends: Option<u16>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsConfig {
    #[serde(default)]
    pub(crate) partner_certificates: Vec<CertificateFile>,
    pub(crate) key: Option<KeyFile>,
    pub(crate) certificate: Option<CertificateFile>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct As2Config {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) key: KeyFile,
    pub(crate) certificate: CertificateFile,
    #[serde(default)]
    pub(crate) other_keys: Vec<OtherKey>,
    pub(crate) partner_certificates: Vec<CertificateFile>,
    pub(crate) encryption_certificate: Option<CertificateFile>,
    pub(crate) domain: Option<String>,
    pub(crate) sign: Option<String>,
    pub(crate) encrypt: Option<String>,
    pub(crate) accept: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) compress: bool,
    pub(crate) receipt: Option<ReceiptConfig>,
    pub(crate) signed_receipt: Option<bool>,
    #[serde(default)]
    pub(crate) require_mic: bool,
    #[serde(default)]
    pub(crate) reject_expired: bool,
    #[serde(default)]
    pub(crate) partner_receipt_urls: Vec<String>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct As4Config {
    pub(crate) from: String,
    pub(crate) from_type: Option<String>,
    pub(crate) from_role: Option<String>,
    pub(crate) to: String,
    pub(crate) to_type: Option<String>,
    pub(crate) to_role: Option<String>,
    pub(crate) service: TypedConfig,
    pub(crate) action: String,
    pub(crate) agreement: Option<TypedConfig>,
    pub(crate) conversation_id: Option<String>,
    #[serde(default)]
    pub(crate) properties: BTreeMap<String, TypedConfig>,
    pub(crate) key: KeyFile,
    pub(crate) certificate: CertificateFile,
    #[serde(default)]
    pub(crate) other_keys: Vec<OtherKey>,
    pub(crate) partner_certificates: Vec<CertificateFile>,
    pub(crate) encryption_certificate: Option<CertificateFile>,
    pub(crate) domain: Option<String>,
    #[serde(default)]
    pub(crate) reject_expired: bool,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "write a text, or { value = \"…\", type = \"…\" }"
)]
pub(crate) enum TypedConfig {
    Plain(String),
    Typed { value: String, r#type: String },
}

/// The settings that both tables have. With serde's `flatten`, unknown settings would pass.
pub(crate) struct KeyFiles<'a> {
    pub(crate) key: &'a KeyFile,
    pub(crate) certificate: &'a CertificateFile,
    pub(crate) other_keys: &'a [OtherKey],
    pub(crate) partner_certificates: &'a [CertificateFile],
    pub(crate) encryption_certificate: Option<&'a CertificateFile>,
    pub(crate) reject_expired: bool,
}

macro_rules! key_files {
    ($($table:ty),*) => {$(
        impl $table {
            pub(crate) fn key_files(&self) -> KeyFiles<'_> {
                KeyFiles {
                    key: &self.key,
                    certificate: &self.certificate,
                    other_keys: &self.other_keys,
                    partner_certificates: &self.partner_certificates,
                    encryption_certificate: self.encryption_certificate.as_ref(),
                    reject_expired: self.reject_expired,
                }
            }
        }
    )*};
}
key_files!(As2Config, As4Config);

// Untagged, because serde's own error would quote a key that was pasted in.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = "write key = { file = \"PATH\" }")]
pub(crate) enum KeyFile {
    At {
        file: PathBuf,
        password: Option<HeaderText>,
    },
}

#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "write a certificate as \"PATH\", or { file = \"PATH\", password = { env = \"NAME\" } }"
)]
pub(crate) enum CertificateFile {
    Path(PathBuf),
    At {
        file: PathBuf,
        password: Option<HeaderText>,
    },
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OtherKey {
    pub(crate) key: KeyFile,
    pub(crate) certificate: CertificateFile,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "write receipt = \"sync\", or { url = \"https://…\", within = \"1h\" }"
)]
pub(crate) enum ReceiptConfig {
    Named(ReceiptMode),
    Async { url: String, within: Option<Span> },
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ReceiptMode {
    Sync,
}

/// Parses a URL that requests are sent to.
pub(crate) fn http_url(text: &str) -> Result<url::Url, &'static str> {
    match url::Url::parse(text.trim()) {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            Err("the URL has a user name or password; put them into an Authorization header")
        }
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(url),
        _ => Err("give a URL such as https://as2.partner.example/in"),
    }
}
