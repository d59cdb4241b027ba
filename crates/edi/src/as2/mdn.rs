//! Reads and builds message disposition notifications (RFC 4130, 7).

use aws_lc_rs::error::Unspecified;
use storybus_client::text::clean;
use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;

use super::incoming::Fault;
use super::profile::Profile;
use super::{MAX_MDN, names, smime};
use crate::crypto::algorithm::Digest;
use crate::decision::{Disposition, Receipt, Signature};
use crate::format::mdn::{self, Report};
use crate::format::mime::Entity;
use crate::format::{Malformed, Parsed};
use crate::part::Part;
use crate::protocol::Protocol;

/// Errors that every message would get, and that a partner reports before it processes anything.
const ABOUT_THE_SENDER: [&str; 5] = [
    "authentication-failed",
    "decryption-failed",
    "insufficient-message-security",
    "unknown-trading-",
    "unsupported",
];

/// An MDN whose signature has not been looked at.
pub(crate) struct Mdn<'a> {
    entity: Entity<'a>,
    report: Report,
}

impl<'a> Mdn<'a> {
    pub(crate) fn read(entity: Entity<'a>) -> Parsed<Self> {
        if entity.body.len() > MAX_MDN {
            return Err(Malformed("it is larger than 1 MiB"));
        }
        let report = match entity.media_type().as_str() {
            "multipart/signed" => mdn::parse(&Entity::parse(entity.signed_parts()?.0)?)?,
            _ => mdn::parse(&entity)?,
        };
        Ok(Self { entity, report })
    }

    pub(crate) fn original_id(&self) -> &str {
        &self.report.original_id
    }

    /// Whether the AS2 names, where it has any, are those of this partner. Some systems quote twice.
    pub(crate) fn is_from(&self, profile: &Profile) -> bool {
        [("as2-from", &profile.to), ("as2-to", &profile.from)]
            .iter()
            .all(|(header, name)| {
                let given = self.entity.header(header).map(names::unquote);
                given.is_none_or(|given| given == **name || names::unquote(&given) == **name)
            })
    }

    pub(crate) fn verify(&self, profile: &Profile, now: Millis) -> Receipt {
        let signature = match self.entity.media_type().as_str() {
            "multipart/signed" => match smime::verify(&self.entity, profile, now) {
                Ok(_) => Signature::Valid,
                Err(why) => Signature::Invalid(why.reason()),
            },
            _ => Signature::Absent,
        };
        Receipt {
            protocol: Protocol::As2,
            disposition: classify(&self.report.disposition),
            text: clean(&format!("{:.300}", self.report.disposition)),
            mic: self.report.mic.clone(),
            signature,
            explanation: String::new(),
            content: self.entity.to_bytes(),
        }
    }
}

fn classify(disposition: &str) -> Disposition {
    let (kind, reason) = disposition.split_once(':').unwrap_or((disposition, ""));
    let (kind, reason) = (kind.replace([' ', '\t'], ""), reason.trim());
    // Not every duplicate is one of this message: a file name or a control number may be another's.
    let words = reason.replace(' ', "-");
    let is_processed = matches!(kind.as_str(), "processed" | "processed/warning");
    // A warning with further text must not pass for `processed`, which delivers without conditions.
    let is_duplicate = |known: &&str| words == *known || (is_processed && words.contains(*known));
    if words == "duplicate"
        || ["duplicate-document", "duplicate-message"]
            .iter()
            .any(is_duplicate)
    {
        Disposition::Duplicate
    } else if is_processed {
        Disposition::Processed
    } else if ABOUT_THE_SENDER.iter().any(|known| reason.starts_with(known)) {
        Disposition::SenderRejected
    } else {
        Disposition::Failed
    }
}

/// The MDN that a message asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    is_signed: bool,
    pub(crate) digest: Digest,
}

impl Wanted {
    pub(crate) fn by(request: &Entity<'_>, profile: &Profile) -> Option<Self> {
        request.header("disposition-notification-to")?;
        let options = request
            .header("disposition-notification-options")
            .unwrap_or_default();
        let is_signed = options.to_ascii_lowercase().contains("pkcs7-signature");
        let named = options
            .split([',', ';'])
            .filter_map(Digest::named)
            .find(|digest| profile.allows(*digest));
        // An unsigned MDN's MIC is only a checksum, and SHA-1 is its default (RFC 4130, 7.4.3).
        let default = if is_signed { profile.digest() } else { Digest::Sha1 };
        Some(Self {
            is_signed,
            digest: named.unwrap_or(default),
        })
    }

    /// The header and body of the MDN. `original_id` is the message's header, as it came.
    pub(crate) fn build(
        self,
        profile: &Profile,
        original_id: &str,
        result: Result<&(String, Digest), Fault>,
        now: Millis,
    ) -> Result<Vec<u8>, Unspecified> {
        let (text, disposition) = match result {
            Ok((mic, digest)) => (
                "The message was received. This does not confirm its business content.\r\n".to_owned(),
                format!("processed\r\nReceived-Content-MIC: {mic}, {}", digest.name()),
            ),
            Err(Fault(modifier, reason)) => (
                format!("The message was rejected: {reason}.\r\n"),
                format!("processed/error: {modifier}"),
            ),
        };
        let us = names::quote(&profile.from);
        let fields = format!(
            "Reporting-UA: storybus\r\n\
             Original-Recipient: rfc822; {us}\r\n\
             Final-Recipient: rfc822; {us}\r\n\
             Original-Message-ID: {original_id}\r\n\
             Disposition: automatic-action/MDN-sent-automatically; {disposition}\r\n"
        );
        let id = format!(
            "mdn-{}-{:.16}@{}",
            now.0,
            PayloadHash::of(fields.as_bytes()).to_string(),
            profile.domain
        );
        let text = Part::new("text/plain", "7bit", text).to_bytes();
        let fields = Part::new("message/disposition-notification", "7bit", fields).to_bytes();
        let mut part = Part::multipart(
            "multipart/report; report-type=disposition-notification",
            [&text, &fields],
        );
        if self.is_signed {
            part = smime::sign(&part.to_bytes(), profile, self.digest, now)?;
        }
        Ok(part.addressed(profile, &id, now).to_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_a_duplicate_only_by_its_whole_modifier() {
        use Disposition::{Duplicate, Failed, Processed};
        for (text, expected) in [
            ("processed/warning: duplicate-document", Duplicate),
            ("processed/warning: duplicate-document, ignored", Duplicate),
            ("processed/error: duplicate-document", Duplicate),
            ("processed/error: duplicate document", Duplicate),
            ("processed/error: duplicate document number", Failed),
            ("processed/error: duplicate-message-reference", Failed),
            ("processed/error: no duplicate-document check", Failed),
            ("processed/warning: duplicate file name", Processed),
        ] {
            assert_eq!(classify(text), expected, "{text}");
        }
    }
}
