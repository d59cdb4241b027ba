//! Reads and builds message disposition notifications (RFC 4130, 7).

use std::collections::BTreeSet;

use aws_lc_rs::error::Unspecified;
use storybus_client::text::clean;
use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;

use super::incoming::Fault;
use super::profile::Profile;
use super::{MAX_MDN, names, smime};
use crate::crypto::algorithm::Digest;
use crate::decision::{Disposition, Receipt, Signature, hyphenated, says_duplicate};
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
    "unknown-trading-partner",
    "unknown-trading-relationship",
];
/// The same for a partner that cannot make the MDN that we ask for (RFC 4130, 7.5.3).
const ABOUT_THE_MDN: [&str; 3] = [
    "unsupported-format",
    "unsupported-mic-algorithm",
    "unsupported-mic-algorithms",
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
                Err(why) => why.into(),
            },
            _ => Signature::Absent,
        };
        let Report {
            disposition, remarks, ..
        } = &self.report;
        let (kinds, texts): (BTreeSet<_>, Vec<_>) =
            remarks.iter().filter_map(|it| it.split_once(':')).unzip();
        let mut text = format!("{disposition:.300}");
        for (_, field) in kinds.iter().filter_map(|kind| kind.split_once('/')) {
            text += &format!(", with a field {field}");
        }
        Receipt {
            protocol: Protocol::As2,
            disposition: classify_all(disposition, remarks),
            text: clean(&text),
            mic: self.report.mic.clone(),
            signature,
            explanation: clean(texts.join(";").trim()),
            content: self.entity.to_bytes(),
        }
    }
}

/// The gravest of what the disposition and the further fields say.
fn classify_all(disposition: &str, remarks: &[String]) -> Disposition {
    let has_no_text = disposition
        .split_once(':')
        .is_none_or(|(_, text)| text.trim().is_empty());
    let is_error = classify(disposition) == Disposition::Failed;
    let is_explained = |remark: &String| !remark.starts_with("processed/warning");
    // `processed/error` alone means what its field `Error` says.
    let own = (!(is_error && has_no_text && remarks.iter().any(is_explained))).then_some(disposition);
    let all = own
        .into_iter()
        .chain(remarks.iter().map(String::as_str))
        .map(classify);
    all.max_by_key(|disposition| match disposition {
        Disposition::Processed => 0,
        Disposition::Duplicate => 1,
        Disposition::SenderRejected => 2,
        Disposition::Unavailable | Disposition::Failed => 3,
    })
    .unwrap_or(Disposition::Failed)
}

fn classify(disposition: &str) -> Disposition {
    let (kind, reason) = disposition.split_once(':').unwrap_or((disposition, ""));
    let (kind, words) = (kind.replace([' ', '\t'], ""), hyphenated(reason));
    if matches!(kind.as_str(), "processed" | "processed/warning") {
        // `processed` delivers without conditions, so a warning counts however it is worded.
        return match says_duplicate(&words) && !words.contains("file-name") && !words.contains("filename") {
            true => Disposition::Duplicate,
            false => Disposition::Processed,
        };
    }
    // Not every duplicate in an error is this message: a file name or a control number may be another's.
    if matches!(
        words.as_str(),
        "duplicate" | "duplicate-document" | "duplicate-message"
    ) {
        Disposition::Duplicate
    } else if ABOUT_THE_SENDER.iter().any(|known| words.starts_with(known))
        || (kind.starts_with("failed") && ABOUT_THE_MDN.contains(&words.as_str()))
    {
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
            .find(|digest| profile.accepts.digest(*digest));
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
            text,
            &fields,
        );
        if self.is_signed {
            part = smime::sign(part.into_bytes(), profile, self.digest, now)?;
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
            ("processed/warning: duplicate_document", Duplicate),
            ("processed / warning : document was already received", Duplicate),
            ("processed/error: unsupported document type", Failed),
            ("processed/error: unsupported format", Failed),
            ("failed/failure: unsupported invoice", Failed),
            (
                "failed/failure: unsupported mic-algorithms",
                Disposition::SenderRejected,
            ),
        ] {
            assert_eq!(classify(text), expected, "{text}");
        }
    }
}
