//! What two AS2 parties have agreed on: names, certificates, algorithms and receipts.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use url::Url;

use super::names;
use crate::config::{As2Config, ReceiptConfig, ReceiptMode, http_url};
use crate::crypto::algorithm::{Cipher, Digest};
use crate::crypto::keys::Keys;
use crate::error::ConfigError;
use crate::names::file_name;

pub(crate) struct Profile {
    /// Our name, also when we receive.
    pub(crate) from: String,
    /// The partner's name.
    pub(crate) to: String,
    pub(crate) domain: String,
    pub(crate) keys: Keys,
    pub(crate) sign: Option<Digest>,
    pub(crate) encrypt: Option<Cipher>,
    pub(crate) accepts: Accepts,
    pub(crate) compress: bool,
    /// `None`: the MDN is in the HTTP answer.
    pub(crate) receipt_url: Option<Url>,
    pub(crate) receipt_within: Duration,
    pub(crate) signed_receipt: bool,
    pub(crate) require_mic: bool,
    pub(crate) partner_receipt_urls: Vec<Url>,
}

/// The weak forms that the partner may use. The strong ones are always accepted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Accepts {
    pub(crate) sha1: bool,
    pub(crate) triple_des: bool,
    pub(crate) unsigned: bool,
    pub(crate) unencrypted: bool,
}

impl Accepts {
    /// Without the setting, the partner may do what we do.
    fn new(
        names: Option<&[String]>,
        sign: Option<Digest>,
        encrypt: Option<Cipher>,
    ) -> Result<Self, ConfigError> {
        let Some(names) = names else {
            return Ok(Self {
                sha1: sign == Some(Digest::Sha1),
                triple_des: encrypt == Some(Cipher::TripleDes),
                unsigned: sign.is_none(),
                unencrypted: encrypt.is_none(),
            });
        };
        let mut accepts = Self::default();
        for name in names {
            match (name.as_str(), Digest::named(name), Cipher::named(name)) {
                ("unsigned", ..) => accepts.unsigned = true,
                ("unencrypted", ..) => accepts.unencrypted = true,
                (_, Some(digest), _) => accepts.sha1 |= digest == Digest::Sha1,
                (_, _, Some(cipher)) => accepts.triple_des |= cipher == Cipher::TripleDes,
                _ => {
                    return Err(ConfigError::new(
                        "as2.accept",
                        "list any of 3des, sha-1, unsigned and unencrypted",
                    ));
                }
            }
        }
        Ok(accepts)
    }

    pub(crate) fn digest(self, digest: Digest) -> bool {
        digest != Digest::Sha1 || self.sha1
    }
}

impl Profile {
    pub(crate) fn new(config: &As2Config, directory: &Path) -> Result<Self, ConfigError> {
        names::check("as2.from", &config.from)?;
        names::check("as2.to", &config.to)?;
        let url = |setting: &str, text: &str| http_url(text).map_err(|why| ConfigError::new(setting, why));
        let (receipt_url, within) = match &config.receipt {
            None | Some(ReceiptConfig::Named(ReceiptMode::Sync)) => (None, None),
            Some(ReceiptConfig::Async { url: text, within }) => {
                (Some(url("as2.receipt.url", text)?), *within)
            }
        };
        let receipt_within = within.map_or(Duration::from_hours(1), |span| span.0);
        if receipt_within.is_zero() || receipt_within > Duration::from_hours(30 * 24) {
            return Err(ConfigError::new("as2.receipt.within", "give 1ms to 30d"));
        }
        let sign = algorithm(config.sign.as_deref(), Digest::Sha256, Digest::named).ok_or(
            ConfigError::new("as2.sign", "give sha-256, sha-384, sha-512, sha-1 or none"),
        )?;
        let encrypt =
            algorithm(config.encrypt.as_deref(), Cipher::Aes256, Cipher::named).ok_or(ConfigError::new(
                "as2.encrypt",
                "give aes-256-cbc, aes-192-cbc, aes-128-cbc, 3des or none",
            ))?;
        Ok(Self {
            from: config.from.clone(),
            to: config.to.clone(),
            domain: domain(config)?,
            sign,
            encrypt,
            accepts: Accepts::new(config.accept.as_deref(), sign, encrypt)?,
            keys: Keys::read("as2", &config.key_files(), directory)?,
            compress: config.compress,
            receipt_url,
            receipt_within,
            signed_receipt: config.signed_receipt.unwrap_or(true),
            require_mic: config.require_mic,
            partner_receipt_urls: config
                .partner_receipt_urls
                .iter()
                .map(|text| url("as2.partner_receipt_urls", text))
                .collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn request_settings(&self) -> serde_json::Value {
        serde_json::json!([
            self.from,
            self.to,
            self.sign.map(Digest::name),
            self.encrypt.map(Cipher::name),
            self.compress,
            self.signed_receipt,
            self.receipt_url.as_ref().map(Url::as_str),
        ])
    }

    /// The digest of signed MDNs, unless a message asks for another.
    pub(crate) fn digest(&self) -> Digest {
        self.sign.unwrap_or(Digest::Sha256)
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "AS2 from {} to {}, {}, {}{}, {} {} MDN",
            names::quote(&self.from),
            names::quote(&self.to),
            self.sign.map_or("not signed", Digest::name),
            self.encrypt.map_or("not encrypted", Cipher::name),
            if self.compress { ", compressed" } else { "" },
            if self.signed_receipt { "signed" } else { "unsigned" },
            if self.receipt_url.is_some() {
                "asynchronous"
            } else {
                "synchronous"
            },
        )
    }
}

/// The outer `None` is an unknown name, the inner one is `none`.
fn algorithm<T>(given: Option<&str>, default: T, named: fn(&str) -> Option<T>) -> Option<Option<T>> {
    match given {
        None => Some(Some(default)),
        Some("none") => Some(None),
        Some(name) => named(name).map(Some),
    }
}

/// The default has both names, since one provider may receive for several partners with equal keys.
fn domain(config: &As2Config) -> Result<String, ConfigError> {
    match &config.domain {
        None => Ok(format!(
            "{:.40}.{:.40}.storybus",
            file_name(&config.to),
            file_name(&config.from)
        )),
        Some(domain) => crate::names::domain("as2.domain", domain),
    }
}
