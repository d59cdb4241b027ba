//! The settings of a consumer's push endpoint: their checks, and how a request changes them.

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use storybus_protocol::Violation;
use storybus_protocol::admin::{ClientSecret, ConsumerMembers};
use storybus_protocol::pem;
use storybus_protocol::push::PushSecret;

use super::limits::{self, fault};
use super::oauth2_settings::{self, TOKEN_URL, TWO_AUTHORIZATIONS, is_authorization};
use crate::bus::Bus;
use crate::domain::connection::{Consumer, Push};
use crate::domain::networks::is_same_origin;
use crate::domain::push_header::{MAX_HEADERS, PushHeader};
use crate::domain::refusal::Refusal;
use crate::domain::webhook::SigningKey;

/// The largest `push_concurrency`.
pub const MAX_PUSH_CONCURRENCY: u32 = 50;
/// The most bytes of `push_trust`: about ten certificates.
pub const MAX_PUSH_TRUST: usize = 16 * 1024;
const NEEDS_URL: &str = "is a setting of a push endpoint; give push_url, too";
const NEEDS_VALUE: &str = "has no stored value; give it as `Name: value`";

pub(crate) fn no_endpoint() -> Refusal {
    Refusal::request_invalid("", "this consumer has no push endpoint; give it one first")
}

pub(super) fn check(faults: &mut Vec<Violation>, members: &ConsumerMembers, is_new: bool) {
    let (lines, mut names) = (members.push_headers.as_deref().unwrap_or_default(), Vec::new());
    limits::list(
        faults,
        "/push_headers",
        lines,
        MAX_HEADERS,
        |faults, path, line| match PushHeader::parse(line).map(|(name, _)| name.to_ascii_lowercase()) {
            Err(why) => faults.push(fault(path, why)),
            Ok(name) if names.contains(&name) => {
                faults.push(fault(path, "has the name of an earlier header"))
            }
            Ok(name) => names.push(name),
        },
    );
    if let Some(Some(most)) = members.push_concurrency {
        limits::number(faults, "/push_concurrency", most, 1..=MAX_PUSH_CONCURRENCY.into());
    }
    if let Some(Some(pem)) = &members.push_trust {
        faults.extend(trust_fault(pem).map(|why| fault("/push_trust", why)));
    }
    if let Some(Some(credentials)) = &members.push_oauth2 {
        oauth2_settings::check(faults, credentials);
        if names.iter().any(|name| is_authorization(name)) {
            faults.push(fault("/push_headers", TWO_AUTHORIZATIONS));
        }
    }
    if members.push_url == Some(None) || (is_new && members.push_url.is_none()) {
        faults.extend(first_setting(members).map(|path| fault(path, NEEDS_URL)));
    }
}

/// The path of a member that only a consumer with an endpoint can have.
fn first_setting(members: &ConsumerMembers) -> Option<&'static str> {
    let given = [
        (
            "/push_headers",
            members
                .push_headers
                .as_ref()
                .is_some_and(|lines| !lines.is_empty()),
        ),
        (
            "/push_concurrency",
            matches!(members.push_concurrency, Some(Some(_))),
        ),
        ("/push_trust", matches!(members.push_trust, Some(Some(_)))),
        (TOKEN_URL, matches!(members.push_oauth2, Some(Some(_)))),
    ];
    given
        .into_iter()
        .find_map(|(path, is_given)| is_given.then_some(path))
}

fn trust_fault(pem: &str) -> Option<&'static str> {
    if pem.len() > MAX_PUSH_TRUST {
        return Some("must be at most 16 kB; give only the endpoint's certificate or its authority");
    }
    let pem = pem::normalize(pem.as_bytes());
    if pem.contains("PRIVATE KEY") {
        return Some("has a private key; give only the certificate");
    }
    // Every certificate is a SEQUENCE whose length takes two bytes.
    let is_whole = |der: &CertificateDer<'_>| match der.as_ref() {
        [0x30, 0x82, high, low, rest @ ..] => rest.len() == usize::from(u16::from_be_bytes([*high, *low])),
        [0x30, 0x81, length, rest @ ..] => rest.len() == usize::from(*length),
        _ => false,
    };
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Some("must have a certificate in PEM (BEGIN CERTIFICATE)"),
        Ok(found) if found.iter().all(is_whole) => None,
        _ => Some("has a damaged or incomplete certificate; copy it again"),
    }
}

/// Names the certificates of `push_trust` by the start of their SHA-256 fingerprints.
#[must_use]
pub fn trust_in_words(pem: &str) -> String {
    let fingerprint = |der: CertificateDer<'_>| {
        let digest = Sha256::digest(der.as_ref());
        let start: Vec<_> = digest.iter().take(8).map(|byte| format!("{byte:02X}")).collect();
        format!("{}…", start.join(":"))
    };
    let pem = pem::normalize(pem.as_bytes());
    let found = CertificateDer::pem_slice_iter(pem.as_bytes());
    let fingerprints: Vec<_> = found.map_while(Result::ok).map(fingerprint).collect();
    format!("SHA-256 {}", fingerprints.join(", "))
}

/// The headers of these lines. A name alone keeps its value among the `stored` ones.
fn headers(lines: &[String], stored: &[PushHeader]) -> Result<Vec<PushHeader>, Refusal> {
    let header = |(index, line): (usize, &String)| {
        let refused = |why| Refusal::request_invalid(format!("/push_headers/{index}"), why);
        let (name, value) = PushHeader::parse(line).map_err(refused)?;
        let kept = || {
            stored
                .iter()
                .find(|header| header.name.eq_ignore_ascii_case(name))
        };
        let value = value.map(|value| ClientSecret(value.to_owned()));
        let value = value.or_else(|| Some(kept()?.value.clone()));
        Ok(PushHeader {
            name: name.to_owned(),
            value: value.ok_or_else(|| refused(NEEDS_VALUE))?,
        })
    };
    lines.iter().enumerate().map(header).collect()
}

impl Bus {
    pub(super) fn push_secret_make(&self) -> Result<PushSecret, Refusal> {
        let mut key = [0; 32];
        self.ports.random.fill(&mut key);
        Ok(PushSecret {
            secret_id: self.fresh_id('s')?,
            secret: SigningKey::secret_of(&key),
            created_at: self.ports.clock.now(),
        })
    }

    /// Applies the members to the endpoint of a consumer that is written as this version. A new URL
    /// keeps the signing secrets. A change that may mend the endpoint makes waiting messages due, as
    /// `paused: false` does.
    pub(super) fn set_push(
        &self,
        consumer: &mut Consumer,
        members: &ConsumerMembers,
        version: u64,
    ) -> Result<(), Refusal> {
        let stored = consumer.push.take();
        let url = (members.push_url.clone()).unwrap_or_else(|| Some(stored.as_ref()?.url.clone()));
        let Some(url) = url else {
            return first_setting(members)
                .map_or(Ok(()), |path| Err(Refusal::request_invalid(path, NEEDS_URL)));
        };
        let before = match stored {
            Some(stored) => *stored,
            None => Push {
                url: url.clone(),
                secrets: vec![self.push_secret_make()?],
                revision: version,
                headers: Vec::new(),
                concurrency: None,
                trust: None,
                oauth2: None,
            },
        };
        // Otherwise an admin could read the values, by pointing the endpoint at a server of their own.
        let keeps_values = |lines: &Vec<String>| lines.iter().any(|line| !line.contains(':'));
        if !before.headers.is_empty()
            && members.push_headers.as_ref().is_none_or(keeps_values)
            && !is_same_origin(&url, &before.url)
        {
            let why = "were given for another host; give them again with their values, or remove them";
            return Err(Refusal::request_invalid("/push_headers", why));
        }
        let mut push = Push {
            url,
            ..before.clone()
        };
        if let Some(lines) = &members.push_headers {
            push.headers = headers(lines, &before.headers)?;
        }
        if let Some(trust) = &members.push_trust {
            push.trust.clone_from(trust);
        }
        let given = members.push_oauth2.as_ref().map(Option::as_ref);
        push.oauth2 = oauth2_settings::changed(given, &before, &push)?;
        if push != before || members.paused == Some(false) {
            push.revision = version;
        }
        if let Some(most) = members.push_concurrency {
            push.concurrency = most.and_then(|most| most.try_into().ok());
        }
        consumer.push = Some(Box::new(push));
        Ok(())
    }
}
