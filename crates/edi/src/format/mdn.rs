//! The report inside a message disposition notification (RFC 4130, 7.4).

use super::mime::Entity;
use super::{Malformed, Parsed};

pub(crate) const NOT_AN_MDN: Malformed = Malformed("it is not an MDN: its type is not multipart/report");

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Report {
    /// Without angle brackets.
    pub(crate) original_id: String,
    /// In lower case and without the mode, such as `processed/error: decryption-failed`.
    pub(crate) disposition: String,
    /// The fields `Error`, `Failure` and `Warning`, which may have the text that the disposition
    /// lacks (RFC 4130, 7.5.3). Each is in lower case and spelt as a disposition.
    pub(crate) remarks: Vec<String>,
    /// In base64. Partners spell the algorithm in many ways, and equal digests imply it.
    pub(crate) mic: Option<String>,
}

pub(crate) fn parse(entity: &Entity<'_>) -> Parsed<Report> {
    if entity.media_type() != "multipart/report" {
        return Err(NOT_AN_MDN);
    }
    // The text for people may lack its header.
    for part in entity.parts()?.into_iter().flat_map(Entity::parse) {
        if part.media_type() == "message/disposition-notification" {
            return report(&Entity::parse(part.decoded()?.trim_ascii_start())?);
        }
    }
    Err(Malformed("the MDN has no message/disposition-notification part"))
}

fn report(fields: &Entity<'_>) -> Parsed<Report> {
    let id = fields.header("original-message-id").and_then(bare_id);
    let disposition = fields.header("disposition").and_then(|text| text.split_once(';'));
    let (_mode, disposition) = disposition.ok_or(Malformed("the MDN has no valid Disposition"))?;
    let mic = fields
        .header("received-content-mic")
        .and_then(|text| text.split(',').next());
    let remarks = fields.headers.iter().filter_map(|(name, text)| {
        let kind = match name.to_ascii_lowercase().as_str() {
            "error" => "processed/error",
            "failure" => "failed/failure",
            "warning" => "processed/warning",
            _ => return None,
        };
        let text = text.trim().to_ascii_lowercase();
        (!text.is_empty()).then(|| format!("{kind}: {text}"))
    });
    Ok(Report {
        remarks: remarks.collect(),
        original_id: id
            .ok_or(Malformed("the MDN has no valid Original-Message-ID"))?
            .to_owned(),
        disposition: disposition.trim().to_ascii_lowercase(),
        mic: mic
            .map(|mic| mic.split_whitespace().collect::<String>())
            .filter(|mic| !mic.is_empty()),
    })
}

/// A message id without angle brackets, if it is printable ASCII and fits into a header line.
pub(crate) fn bare_id(text: &str) -> Option<&str> {
    let id = text.trim_matches(['<', '>', ' ']);
    ((1..=998).contains(&id.len()) && id.bytes().all(|byte| matches!(byte, b' '..=b'~'))).then_some(id)
}
