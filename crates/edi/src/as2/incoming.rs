//! Opens a partner's message: decrypt, verify, decompress.

use std::borrow::Cow;

use storybus_protocol::time::Millis;
use storybus_sender::message::MAX_BODY;

use super::profile::Profile;
use super::smime;
use crate::crypto::algorithm::Digest;
use crate::crypto::encryption::{self, UNDECRYPTABLE};
use crate::crypto::signature::Unverified;
use crate::format::Malformed;
use crate::format::ber::SEQUENCE;
use crate::format::cms::{self, Content};
use crate::format::mime::Entity;
use crate::interchange::Standard;

/// The largest request, in bytes: a payload of 16 MiB fits in base64.
pub const MAX_REQUEST: usize = 24 * 1024 * 1024;

// The error modifiers of RFC 4130, 7.4.3 and RFC 5402.
const AUTHENTICATION: &str = "authentication-failed";
const DECOMPRESSION: &str = "decompression-failed";
const DECRYPTION: &str = "decryption-failed";
const INTEGRITY: &str = "integrity-check-failed";
const SECURITY: &str = "insufficient-message-security";
pub(crate) const UNEXPECTED: &str = "unexpected-processing-error";

/// The modifier for the MDN, and the reason for people.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fault(pub(crate) &'static str, pub(crate) &'static str);

fn fault(modifier: &'static str) -> impl Fn(Malformed) -> Fault {
    move |Malformed(reason)| Fault(modifier, reason)
}

pub(crate) struct Opened {
    pub(crate) payload: Vec<u8>,
    pub(crate) content_type: String,
    pub(crate) file_name: Option<String>,
    pub(crate) mic: (String, Digest),
    /// The public key that has signed it.
    pub(crate) signer: Option<Vec<u8>>,
}

/// The layers that have been removed. Each may occur once, and encryption is the outermost.
#[derive(Default)]
struct Layers {
    encrypted: bool,
    badly_padded: bool,
    compressed: bool,
    signed: Option<(String, Digest)>,
    signer: Option<Vec<u8>>,
}

/// `unsigned_digest` computes the MIC if the message has no signature.
pub(crate) fn open(
    request: &Entity<'_>,
    profile: &Profile,
    unsigned_digest: Digest,
    now: Millis,
) -> Result<Opened, Fault> {
    let mut layers = Layers::default();
    let mut inner: Option<Vec<u8>> = None;
    loop {
        let entity = match &inner {
            Some(bytes) => with_header(bytes).unwrap_or_else(|| without_header(bytes)),
            None => request.clone(),
        };
        let content_type = entity.media_type();
        inner = Some(match content_type.as_str() {
            "application/pkcs7-mime" => layers.unwrap_cms(&entity, profile)?,
            "multipart/signed" if layers.signed.is_none() => layers.verify(&entity, profile, now)?,
            other => {
                layers.check(profile, other)?;
                let payload = entity.decoded().map_err(fault(UNEXPECTED))?.into_owned();
                if payload.len() > MAX_BODY {
                    return Err(Fault(UNEXPECTED, "the payload is larger than 16 MiB"));
                }
                let covered = inner.as_deref().unwrap_or(request.body);
                return Ok(Opened {
                    mic: layers
                        .signed
                        .unwrap_or_else(|| (unsigned_digest.mic(covered), unsigned_digest)),
                    signer: layers.signer,
                    file_name: crate::format::file_name::read(&entity),
                    payload,
                    content_type,
                });
            }
        });
    }
}

/// `None`: the layer has the bare document, as some systems send it. A line of EDIFACT looks like a
/// header field, so only the fields of MIME count.
fn with_header(bytes: &[u8]) -> Option<Entity<'_>> {
    let is_mime = |(name, _): &(String, String)| name.to_ascii_lowercase().starts_with("content-");
    Entity::parse(bytes)
        .ok()
        .filter(|entity| entity.headers.is_empty() || entity.headers.iter().any(is_mime))
}

fn without_header(body: &[u8]) -> Entity<'_> {
    let media_type = Standard::media_type_of(body);
    Entity {
        headers: vec![("Content-Type".to_owned(), media_type.to_owned())],
        body,
    }
}

impl Layers {
    fn unwrap_cms(&mut self, entity: &Entity<'_>, profile: &Profile) -> Result<Vec<u8>, Fault> {
        let is_outermost = !self.encrypted && !self.compressed && self.signed.is_none();
        let unreadable = fault(if is_outermost { DECRYPTION } else { DECOMPRESSION });
        // Some partners announce base64 and send binary data.
        let bytes = match entity.body {
            [SEQUENCE, ..] => Cow::Borrowed(entity.body),
            _ => entity.decoded().map_err(&unreadable)?,
        };
        match cms::parse(&bytes).map_err(&unreadable)? {
            Content::Enveloped(envelope) if is_outermost => {
                let ours: Vec<_> = profile.keys.identities().collect();
                let plain =
                    encryption::decrypt(envelope, &ours, profile.accepts.triple_des).map_err(&unreadable)?;
                // A signature needs a header, so this is what a wrong key yields.
                let has_type =
                    with_header(&plain.content).is_some_and(|inner| inner.header("content-type").is_some());
                if !has_type && !profile.accepts.unsigned {
                    return Err(unreadable(UNDECRYPTABLE));
                }
                (self.encrypted, self.badly_padded) = (true, !plain.is_padded);
                Ok(plain.content)
            }
            Content::Compressed(stream) if !self.compressed => {
                self.compressed = true;
                miniz_oxide::inflate::decompress_to_vec_zlib_with_limit(&stream, MAX_REQUEST).map_err(|_| {
                    Fault(
                        DECOMPRESSION,
                        "the compressed data is damaged, or expands to more than 24 MiB",
                    )
                })
            }
            _ => Err(Fault(
                UNEXPECTED,
                "these S/MIME layers are not supported; sign as multipart/signed, then encrypt",
            )),
        }
    }

    fn verify(&mut self, entity: &Entity<'_>, profile: &Profile, now: Millis) -> Result<Vec<u8>, Fault> {
        entity.signed_parts().map_err(fault(INTEGRITY))?;
        let (content, digest, signer) = smime::verify(entity, profile, now).map_err(|why| match why {
            Unverified::Altered => Fault(INTEGRITY, why.reason()),
            Unverified::NotAccepted(reason) | Unverified::Because(reason) => Fault(AUTHENTICATION, reason),
        })?;
        self.signed = Some((digest.mic(&content), digest));
        self.signer = Some(signer.public_key().to_vec());
        Ok(content.into_owned())
    }

    fn check(&self, profile: &Profile, content_type: &str) -> Result<(), Fault> {
        Err(if content_type == "multipart/report" {
            Fault(
                UNEXPECTED,
                "this is an MDN; post it to the URL in Receipt-Delivery-Option",
            )
        } else if !profile.accepts.unencrypted && !self.encrypted {
            Fault(
                SECURITY,
                "the message must be encrypted, since the setting as2.accept lacks \"unencrypted\"",
            )
        } else if !profile.accepts.unsigned && self.signed.is_none() {
            Fault(
                SECURITY,
                "the message must be signed, since the setting as2.accept lacks \"unsigned\"",
            )
        } else if self.badly_padded && self.signed.is_none() {
            Fault(DECRYPTION, UNDECRYPTABLE.0)
        } else if content_type.starts_with("multipart/") {
            Fault(
                UNEXPECTED,
                "several attachments are not supported; send one document in each message",
            )
        } else {
            return Ok(());
        })
    }
}
