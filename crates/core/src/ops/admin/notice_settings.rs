//! The settings of notices, which workspaces, producers and consumers share: their checks, and how a
//! request changes them.

use storybus_protocol::Violation;
use storybus_protocol::admin::{
    ClientSecret, ConsumerMembers, HIDDEN_NOTICE_SECRET, Limits, NoticeSettings, ProducerMembers,
    TenantMembers,
};

use super::limits::{self, fault};
use crate::domain::networks::Networks;
use crate::domain::notice_address::{NoticeAddress, NoticeFormat};
use crate::domain::refusal::Refusal;
use crate::domain::webhook::SigningKey;

const NEEDS_URL: &str = "is a setting of notices; give notice_url, too";
/// Why a `notice_url` that is only an origin is refused.
pub const NEEDS_WHOLE_URL: &str = "has only the host, as answers show it, and the bus has no address on that \
    host; give the whole address, or end it with / if it has no path";
/// Why the placeholder of a `notice_secret` is refused.
pub const NEEDS_WHOLE_SECRET: &str =
    "is a placeholder, and the bus has no secret to keep; give the whole secret";

/// The three members of a request. `Some(None)` resets one.
pub(super) struct NoticeMembers<'a> {
    url: Option<Option<&'a str>>,
    format: Option<Option<&'a str>>,
    secret: Option<Option<&'a str>>,
}

macro_rules! from_requests {
    ($($request:ty),*) => {$(
        impl<'a> From<&'a $request> for NoticeMembers<'a> {
            fn from(members: &'a $request) -> Self {
                Self {
                    url: members.notice_url.as_ref().map(Option::as_deref),
                    format: members.notice_format.as_ref().map(Option::as_deref),
                    secret: members.notice_secret.as_ref().map(Option::as_deref),
                }
            }
        }
    )*};
}
from_requests!(ConsumerMembers, ProducerMembers, TenantMembers);

/// What a definitions file means by leaving `notice_format` out.
pub(super) fn default_format() -> Option<String> {
    Some(NoticeFormat::default().name().to_owned())
}

/// The settings in an answer about the workspace or client with the id `owner`.
pub(super) fn shown(address: Option<&NoticeAddress>, owner: &str) -> NoticeSettings {
    address.map(|address| address.settings(owner)).unwrap_or_default()
}

impl NoticeMembers<'_> {
    /// Adds the faults that apply on every bus.
    pub(super) fn check(&self, faults: &mut Vec<Violation>, is_new: bool) {
        if let Some(Some(url)) = self.url {
            faults.extend(limits::endpoint("/notice_url", url, &Networks::all()));
        }
        if (self.format.flatten()).is_some_and(|name| NoticeFormat::parse(name).is_none()) {
            faults.push(fault("/notice_format", "must be json or teams"));
        }
        let is_secret = |text: &str| SigningKey::of(&ClientSecret(text.to_owned())).is_some();
        if (self.secret.flatten()).is_some_and(|text| text != HIDDEN_NOTICE_SECRET && !is_secret(text)) {
            let why =
                "must be whsec_ and 24 to 64 bytes in base64, such as those of `openssl rand -base64 32`";
            faults.push(fault("/notice_secret", why));
        }
        if faults.is_empty() && (self.url == Some(None) || (is_new && self.url.is_none())) {
            faults.extend(self.dependent_setting().map(|path| fault(path, NEEDS_URL)));
        }
    }

    /// The fault of an address that this bus would not post to.
    pub(super) fn fault_on(&self, limits: &Limits) -> Option<Violation> {
        limits::endpoint_on("/notice_url", self.url??, limits)
    }

    /// The path of a member that has no meaning without an address.
    fn dependent_setting(&self) -> Option<&'static str> {
        if self.format() != Some(NoticeFormat::default()) && self.format.is_some() {
            return Some("/notice_format");
        }
        self.secret.flatten().map(|_| "/notice_secret")
    }

    fn format(&self) -> Option<NoticeFormat> {
        Some(self.format?.and_then(NoticeFormat::parse).unwrap_or_default())
    }

    /// Applies them to the address of a workspace or client that is written as this version.
    pub(super) fn apply(&self, stored: &mut Option<Box<NoticeAddress>>, version: u64) -> Result<(), Refusal> {
        let before = stored.as_deref();
        let url = match (self.url, before) {
            (Some(None), _) | (None, None) => {
                *stored = None;
                let dependent = self.dependent_setting();
                return dependent.map_or(Ok(()), |path| Err(Refusal::request_invalid(path, NEEDS_URL)));
            }
            (None, Some(before)) => before.url.clone(),
            (Some(Some(url)), Some(before)) if url == before.origin() => before.url.clone(),
            (Some(Some(url)), _) if NoticeAddress::is_origin(url) => {
                return Err(Refusal::request_invalid("/notice_url", NEEDS_WHOLE_URL));
            }
            (Some(Some(url)), _) => ClientSecret(url.to_owned()),
        };
        let secret = match (self.secret, before.and_then(|it| it.secret.clone())) {
            (Some(Some(HIDDEN_NOTICE_SECRET)), None) => {
                return Err(Refusal::request_invalid("/notice_secret", NEEDS_WHOLE_SECRET));
            }
            (None | Some(Some(HIDDEN_NOTICE_SECRET)), kept) => kept,
            (Some(given), _) => given.map(|text| ClientSecret(text.to_owned())),
        };
        let mut address = NoticeAddress {
            url,
            format: self.format().or(before.map(|it| it.format)).unwrap_or_default(),
            secret,
            revision: before.map_or(version, |it| it.revision),
        };
        if before != Some(&address) {
            address.revision = version;
        }
        *stored = Some(Box::new(address));
        Ok(())
    }
}
