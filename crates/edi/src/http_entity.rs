//! Converts between HTTP messages and the MIME entities that are parsed and stored.

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::format::mime::Entity;

/// An HTTP message as a MIME entity. It may become evidence, so it has only the headers of AS2 and
/// MIME, and no credentials or cookies.
pub(crate) fn entity<'a>(headers: &HeaderMap, body: &'a [u8]) -> Entity<'a> {
    const KEPT: [&str; 7] = [
        "as2-",
        "content-",
        "date",
        "disposition-",
        "message-id",
        "mime-",
        "receipt-",
    ];
    let kept = headers
        .iter()
        .filter(|(name, _)| KEPT.iter().any(|start| name.as_str().starts_with(start)));
    let headers = kept.map(|(name, value)| {
        (
            name.to_string(),
            String::from_utf8_lossy(value.as_bytes()).into_owned(),
        )
    });
    Entity {
        headers: headers.collect(),
        body,
    }
}

/// The HTTP headers of an entity that this crate has built.
pub(crate) fn header_map(entity: &Entity<'_>) -> HeaderMap {
    let header = |(name, value): &(String, String)| {
        Some((
            HeaderName::try_from(name).ok()?,
            HeaderValue::from_bytes(value.as_bytes()).ok()?,
        ))
    };
    entity.headers.iter().filter_map(header).collect()
}
