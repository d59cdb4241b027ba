//! Opens a partner's message: verify the header, decrypt, verify the payload, decompress.

use storybus_protocol::time::Millis;
use storybus_sender::message::MAX_BODY;

use super::security::{self, GZIP, sha256};
use super::signal::{
    AUTHENTICATION, Code, DECOMPRESSION, DECRYPTION, Fault, HEADER, MIME, NOT_SUPPORTED, OTHER, POLICY,
};
use crate::crypto::certificate::Certificate;
use crate::crypto::encryption::UNDECRYPTABLE;
use crate::crypto::keys::Keys;
use crate::crypto::signature::Unverified;
use crate::crypto::xml_security;
use crate::format::mime::{self, Entity};
use crate::format::soap::ebms::{PartInfo, UserMessage};
use crate::format::soap::envelope::Envelope;
use crate::format::soap::package::{self, Package};
use crate::format::soap::signature::{Signature, Target};
use crate::format::soap::{encryption, uri};
use crate::format::xml::canonical;
use crate::format::xml::tree::Element;
use crate::format::{Malformed, Parsed, gzip};

fn fault(code: Code) -> impl Fn(Malformed) -> Fault {
    move |Malformed(reason)| Fault(code, reason)
}

/// A message that is read, and not verified.
pub(crate) struct Received<'a> {
    pub(crate) header: UserMessage,
    attachments: Vec<Entity<'a>>,
    has_empty_body: bool,
    // Their errors are reported later, so that the signal can name the message.
    signature: Parsed<Option<Signature>>,
    wrapped_key: Parsed<Vec<u8>>,
}

/// A message whose header a pinned certificate has signed.
pub(crate) struct Authentic<'a> {
    message: &'a Received<'a>,
    keys: &'a Keys,
    pub(crate) signature: &'a Signature,
    pub(crate) signer: &'a Certificate,
}

impl<'a> Received<'a> {
    pub(crate) fn read(request: &Entity<'a>) -> Result<Self, Fault> {
        let package = Package::parse(request).map_err(fault(MIME))?;
        let root = Element::parse(&package.envelope).map_err(fault(HEADER))?;
        let envelope = Envelope::read(&root).map_err(fault(HEADER))?;
        let header = UserMessage::read(&envelope).map_err(fault(HEADER))?;
        let declared: Vec<&str> = header.parts.iter().map(|part| part.content_id.as_str()).collect();
        Ok(Self {
            signature: Signature::read(&envelope, &declared),
            wrapped_key: encryption::wrapped_key(&envelope, declared.first().unwrap_or(&"")),
            has_empty_body: envelope.has_empty_body(),
            attachments: package.attachments,
            header,
        })
    }

    pub(crate) fn authenticate<'s>(&'s self, keys: &'s Keys, now: Millis) -> Result<Authentic<'s>, Fault> {
        let signature = self
            .signature
            .as_ref()
            .map_err(|why| Fault(AUTHENTICATION, why.0))?;
        let signature = signature
            .as_ref()
            .ok_or(Fault(POLICY, "the message must be signed"))?;
        let signer =
            security::verify(signature, keys, now).map_err(|why| Fault(AUTHENTICATION, why.reason()))?;
        Ok(Authentic {
            message: self,
            keys,
            signature,
            signer,
        })
    }
}

impl Authentic<'_> {
    /// The payload and its media type. `None`: a valid test message, which must not be delivered.
    pub(crate) fn open(&self) -> Result<Option<(Vec<u8>, String)>, Fault> {
        let Received {
            header, attachments, ..
        } = self.message;
        let purpose = &header.collaboration;
        let is_test = purpose.service == uri::TEST_SERVICE && purpose.action == uri::TEST_ACTION;
        if !self.message.has_empty_body {
            return Err(Fault(
                NOT_SUPPORTED,
                "the SOAP Body must be empty; send the document as an attachment",
            ));
        }
        match (&header.parts[..], &attachments[..]) {
            ([], []) if is_test => Ok(None),
            ([part], [attachment]) if package::content_id(attachment) == Some(&part.content_id) => {
                let payload = self.payload(part, attachment)?;
                let media_type = part.media_type.as_deref().unwrap_or("application/octet-stream");
                Ok((!is_test).then(|| (payload, media_type.to_owned())))
            }
            ([], []) | ([_, _, ..], _) => {
                Err(Fault(NOT_SUPPORTED, "send exactly one document in each message"))
            }
            _ => Err(Fault(
                MIME,
                "the attachments differ from those that PayloadInfo names",
            )),
        }
    }

    fn payload(&self, part: &PartInfo, attachment: &Entity<'_>) -> Result<Vec<u8>, Fault> {
        let wrapped_key = self
            .message
            .wrapped_key
            .as_ref()
            .map_err(|why| Fault(POLICY, why.0))?;
        let sealed = attachment.decoded().map_err(fault(MIME))?;
        let content = xml_security::decrypt(wrapped_key, &sealed, self.keys.identities())
            .map_err(|_| Fault(DECRYPTION, UNDECRYPTABLE.0))?;
        let content = self.signed_form(part, content)?;
        match part.compression.as_deref() {
            Some(GZIP) => gzip::decompress(&content, MAX_BODY).map_err(fault(DECOMPRESSION)),
            Some(_) => Err(Fault(
                DECOMPRESSION,
                "the CompressionType must be application/gzip",
            )),
            None if content.len() > MAX_BODY => Err(Fault(OTHER, "the payload is larger than 16 MiB")),
            None => Ok(content),
        }
    }

    /// The bytes whose digest is signed. For XML and text without compression they are a canonical
    /// form (SwA profile 1.1, 5.4.2). We keep that form, since nothing else is authentic.
    fn signed_form(&self, part: &PartInfo, content: Vec<u8>) -> Result<Vec<u8>, Fault> {
        let altered = Fault(AUTHENTICATION, Unverified::Altered.reason());
        let is_signed = |content: &[u8]| {
            let digest = sha256(content);
            self.signature.references.iter().any(|(reference, target)| {
                matches!(target, Target::Attachment(id) if *id == part.content_id)
                    && reference.digest == digest
            })
        };
        if is_signed(&content) {
            return Ok(content);
        }
        let media_type = part.media_type.as_deref().filter(|_| part.compression.is_none());
        let canonical = match media_type.ok_or(altered)? {
            xml if xml.ends_with("/xml") || xml.ends_with("+xml") => {
                canonical::document(&content, MAX_BODY).map_err(fault(AUTHENTICATION))?
            }
            text if text.starts_with("text/") => mime::canonical(&content),
            _ => return Err(altered),
        };
        is_signed(&canonical).then_some(canonical).ok_or(altered)
    }
}
