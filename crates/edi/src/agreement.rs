//! Chooses between AS2 and AS4 for a partner, so that the transport and the tables need not.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use storybus_protocol::time::Millis;
use storybus_sender::transport::Outgoing;

use crate::as2::mdn::Mdn;
use crate::config::PartnerConfig;
use crate::crypto::keys::Keys;
use crate::decision::Receipt;
use crate::error::{ConfigError, Error};
use crate::format::mime::Entity;
use crate::format::{Malformed, Parsed};
use crate::protocol::Protocol;
use crate::store::requests::NewRequest;
use crate::{as2, as4};

pub(crate) enum Agreement {
    As2(as2::profile::Profile),
    As4(as4::profile::Profile),
}

impl Agreement {
    pub(crate) fn new(config: &PartnerConfig, directory: &Path) -> Result<Self, ConfigError> {
        match (&config.as2, &config.as4) {
            (Some(as2), None) => as2::profile::Profile::new(as2, directory).map(Self::As2),
            (None, Some(as4)) => as4::profile::Profile::new(as4, directory).map(Self::As4),
            _ => Err(ConfigError::new(
                "as2 and as4",
                "give exactly one of these tables",
            )),
        }
    }

    pub(crate) fn protocol(&self) -> Protocol {
        match self {
            Self::As2(_) => Protocol::As2,
            Self::As4(_) => Protocol::As4,
        }
    }

    pub(crate) fn as2(&self) -> Option<&as2::profile::Profile> {
        match self {
            Self::As2(profile) => Some(profile),
            Self::As4(_) => None,
        }
    }

    pub(crate) fn as4(&self) -> Option<&as4::profile::Profile> {
        match self {
            Self::As2(_) => None,
            Self::As4(profile) => Some(profile),
        }
    }

    pub(crate) fn keys(&self) -> &Keys {
        match self {
            Self::As2(profile) => &profile.keys,
            Self::As4(profile) => &profile.keys,
        }
    }

    pub(crate) fn domain(&self) -> &str {
        match self {
            Self::As2(profile) => &profile.domain,
            Self::As4(profile) => &profile.domain,
        }
    }

    /// AS4 awaits no receipts, so its value is never used.
    pub(crate) fn receipt_within(&self) -> Duration {
        self.as2()
            .map_or(Duration::from_hours(1), |as2| as2.receipt_within)
    }

    pub(crate) fn requires_mic(&self) -> bool {
        self.as2().is_none_or(|as2| as2.require_mic)
    }

    /// The partner's name or party id, and ours.
    pub(crate) fn names(&self) -> (&str, &str) {
        match self {
            Self::As2(profile) => (&profile.to, &profile.from),
            Self::As4(profile) => (&profile.to.id.value, &profile.from.id.value),
        }
    }

    /// The partner and we, as the receiver's table has them. No AS2 name has a tab.
    pub(crate) fn inbox_names(&self) -> (String, String) {
        match self {
            Self::As2(profile) => (profile.to.clone(), profile.from.clone()),
            Self::As4(profile) => {
                let names = [&profile.to.id, &profile.from.id].map(|id| format!("{}\t{}", id.kind, id.value));
                names.into()
            }
        }
    }

    /// Whether both are between the same two parties. AS2 names have no types to compare.
    pub(crate) fn has_parties_of(&self, other: &Self) -> bool {
        self.names() == other.names()
            && (self.protocol() != other.protocol() || self.inbox_names() == other.inbox_names())
    }

    /// Whether a stored request has its protocol and both its names.
    pub(crate) fn has_names_of(&self, request: &[u8]) -> bool {
        let Ok(request) = Entity::parse(request) else {
            return false;
        };
        match self {
            Self::As2(profile) => {
                let name = |header| request.header(header).map(as2::names::unquote);
                name("as2-from").as_ref() == Some(&profile.from)
                    && name("as2-to").as_ref() == Some(&profile.to)
            }
            Self::As4(profile) => as4::incoming::Received::read(&request).is_ok_and(|it| {
                it.header.from.contains(&profile.from.id) && it.header.to.contains(&profile.to.id)
            }),
        }
    }

    /// An AS4 gateway may serve several parties, and compare ids without looking at the parties.
    pub(crate) fn shares_message_ids(&self, other: &Self) -> bool {
        let meet = match (self, other) {
            (Self::As4(_), Self::As4(_)) => true,
            _ => self.inbox_names() == other.inbox_names(),
        };
        meet && self.domain().eq_ignore_ascii_case(other.domain())
    }

    /// Everything of it that a request built now would depend on. It is stored as a hash, so keep its form.
    pub(crate) fn request_settings(&self, now: Millis) -> serde_json::Value {
        let keys = self.keys();
        let certificates = [&keys.identity.certificate, keys.recipient(now)].map(|it| it.fingerprint());
        let profile = match self {
            Self::As2(profile) => profile.request_settings(),
            Self::As4(profile) => profile.request_settings(),
        };
        serde_json::json!([self.domain(), certificates, profile])
    }

    pub(crate) fn request(
        &self,
        message: Outgoing<'_>,
        file_name: Option<&str>,
        revision: i64,
        now: Millis,
    ) -> Result<NewRequest, Error> {
        match self {
            Self::As2(profile) => as2::outgoing::build(
                profile,
                message,
                file_name,
                revision,
                profile.receipt_url.is_some(),
                now,
            ),
            Self::As4(profile) => {
                as4::outgoing::build(profile, &profile.purpose, message, file_name, revision, now)
            }
        }
    }

    pub(crate) fn test_request(&self, now: Millis) -> Result<NewRequest, Error> {
        let key = format!("storybus-test-{}", now.0);
        // With the key in it, a receiver does not take a second test for a copy.
        let text = format!("This is a test of the AS2 connection. Please ignore it.\r\n{key}\r\n");
        let message = |body| Outgoing {
            key: &key,
            body,
            content_type: None,
        };
        match self {
            Self::As2(profile) => {
                as2::outgoing::build(profile, message(text.as_bytes()), None, 1, false, now)
            }
            Self::As4(profile) => {
                let purpose = as4::profile::Purpose::test();
                as4::outgoing::build(profile, &purpose, message(b"<test/>"), None, 1, now)
            }
        }
    }

    /// Reads the HTTP answer to the request with this id. `is_transient`: its status asks for a retry.
    pub(crate) fn receipt(
        &self,
        answer: Entity<'_>,
        wire_id: &str,
        is_transient: bool,
        now: Millis,
    ) -> Parsed<Receipt> {
        let receipt = match self {
            Self::As2(profile) => {
                let mdn = Mdn::read(answer)?;
                (mdn.original_id() == wire_id).then(|| mdn.verify(profile, now))
            }
            Self::As4(profile) => as4::receipt::read(&answer, wire_id, is_transient, &profile.keys, now)?,
        };
        receipt.ok_or(Malformed("it is about another message"))
    }
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::As2(profile) => profile.fmt(f),
            Self::As4(profile) => profile.fmt(f),
        }
    }
}
