//! Builds MIME entities.

use storybus_sender::message::PayloadHash;

use crate::document_name;
use crate::format::mime::Entity;

/// Room for boundaries, headers and padding, so that a large body is not copied when they are added.
const SPARE_BYTES: usize = 4096;

/// A MIME entity under construction.
pub(crate) struct Part {
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Part {
    /// Always name the encoding: without `binary`, some partners change the line ends.
    pub(crate) fn new(content_type: &str, encoding: &str, body: impl Into<Vec<u8>>) -> Self {
        let part = Self {
            headers: Vec::new(),
            body: body.into(),
        };
        part.with("Content-Type", content_type)
            .with("Content-Transfer-Encoding", encoding)
    }

    /// Builds a multipart entity around the first part, which is not copied.
    pub(crate) fn multipart(content_type: &str, mut body: Vec<u8>, second: &[u8]) -> Self {
        // Content cannot contain its own hash.
        let [first_hash, second_hash] = [&body, second].map(|part| PayloadHash::of(part).to_string());
        let boundary = format!("storybus-{first_hash:.24}{second_hash:.24}");
        body.reserve_exact(second.len() + SPARE_BYTES);
        body.splice(..0, format!("--{boundary}\r\n").into_bytes());
        body.extend_from_slice(format!("\r\n--{boundary}\r\n").as_bytes());
        body.extend_from_slice(second);
        body.extend_from_slice(format!("\r\n--{boundary}--\r\n").as_bytes());
        Self {
            headers: Vec::new(),
            body,
        }
        .with("Content-Type", format!("{content_type}; boundary=\"{boundary}\""))
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn named(self, file: &str) -> Self {
        self.with(
            "Content-Disposition",
            format!("attachment; {}", document_name::parameter("filename", file)),
        )
    }

    /// [`to_bytes`](Self::to_bytes) without a second copy of the body.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        let Self { headers, mut body } = self;
        let head = Entity { headers, body: &[] }.to_bytes();
        body.reserve_exact(head.len());
        body.splice(..0, head);
        body
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        Entity {
            headers: self.headers.clone(),
            body: &self.body,
        }
        .to_bytes()
    }
}
