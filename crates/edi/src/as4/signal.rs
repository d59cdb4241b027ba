//! Builds the signals of our receiver: receipts and errors. Each is a MIME header and a body.

use aws_lc_rs::error::Unspecified;
use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;

use super::security::{self, ENVELOPE_TYPE};
use crate::crypto::identity::Identity;
use crate::format::mime::Entity;
use crate::format::soap::signature::Signature;
use crate::format::soap::uri;
use crate::format::xml::writer::Xml;

/// An error of ebMS 3.0, 6.7, or of the AS4 profile.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Code {
    pub(crate) id: &'static str,
    name: &'static str,
    category: &'static str,
}

const fn code(id: &'static str, name: &'static str, category: &'static str) -> Code {
    Code { id, name, category }
}

pub(crate) const NOT_SUPPORTED: Code = code("EBMS:0002", "FeatureNotSupported", "Content");
pub(crate) const OTHER: Code = code("EBMS:0004", "Other", "Content");
pub(crate) const MIME: Code = code("EBMS:0007", "MimeInconsistency", "Unpackaging");
pub(crate) const HEADER: Code = code("EBMS:0009", "InvalidHeader", "Unpackaging");
pub(crate) const MODE: Code = code("EBMS:0010", "ProcessingModeMismatch", "Processing");
pub(crate) const AUTHENTICATION: Code = code("EBMS:0101", "FailedAuthentication", "Processing");
pub(crate) const DECRYPTION: Code = code("EBMS:0102", "FailedDecryption", "Processing");
pub(crate) const POLICY: Code = code("EBMS:0103", "PolicyNoncompliance", "Processing");
pub(crate) const DECOMPRESSION: Code = code("EBMS:0303", "DecompressionFailure", "Communication");

/// The code for the signal, and the reason for people.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fault(pub(crate) Code, pub(crate) &'static str);

/// A receipt with the references of the message's signature.
pub(crate) fn receipt(
    about: &str,
    signature: &Signature,
    signer: &Identity,
    now: Millis,
) -> Result<Vec<u8>, Unspecified> {
    let parts = signature.references.iter().map(|(reference, _)| {
        Xml::new("ebbp:MessagePartNRInformation").child(security::reference_element(reference))
    });
    let proof = Xml::new("ebbp:NonRepudiationInformation")
        .with("xmlns:ebbp", uri::EBBP)
        .with("xmlns:ds", uri::DS)
        .children(parts);
    let signal = signal(Some(about), Xml::new("eb:Receipt").child(proof), now);
    Ok(packaged(&security::signed(signal, None, signer)?.0))
}

/// Give a `signer` only for a message whose header is verified: otherwise a stranger could get our
/// signature under a rejection of any id.
pub(crate) fn error(
    about: Option<&str>,
    Fault(code, reason): Fault,
    signer: Option<&Identity>,
    now: Millis,
) -> Vec<u8> {
    let error = Xml::new("eb:Error")
        .with("errorCode", code.id)
        .with("severity", "failure")
        .with("shortDescription", code.name)
        .with("category", code.category)
        .with_any("refToMessageInError", about.unwrap_or_default())
        .child(Xml::new("eb:Description").with("xml:lang", "en").text(reason));
    let signal = signal(about, error, now);
    let signed = signer.and_then(|signer| security::signed(signal.clone(), None, signer).ok());
    packaged(&signed.map_or_else(|| security::unsigned(signal), |(envelope, _)| envelope))
}

pub(super) fn message_info(id: &str, about: Option<&str>, now: Millis) -> Xml {
    Xml::new("eb:MessageInfo")
        .child(Xml::new("eb:Timestamp").text(&now.to_rfc3339()))
        .child(Xml::new("eb:MessageId").text(id))
        .children(about.map(|id| Xml::new("eb:RefToMessageId").text(id)))
}

fn signal(about: Option<&str>, content: Xml, now: Millis) -> Xml {
    let hash = PayloadHash::of(content.render().as_bytes()).to_string();
    let id = format!("signal-{}-{hash:.24}@storybus", now.0);
    Xml::new("eb:SignalMessage")
        .child(message_info(&id, about, now))
        .child(content)
}

fn packaged(envelope: &str) -> Vec<u8> {
    let entity = Entity {
        headers: vec![("Content-Type".to_owned(), ENVELOPE_TYPE.to_owned())],
        body: envelope.as_bytes(),
    };
    entity.to_bytes()
}
