//! Reads the signals that answer our request.

use storybus_client::text::clean;
use storybus_protocol::time::Millis;

use super::security;
use super::signal::{AUTHENTICATION, DECRYPTION, MODE, OTHER, POLICY};
use crate::crypto::keys::Keys;
use crate::decision::{self, Disposition, Receipt, hyphenated, says_duplicate};
use crate::format::mime::Entity;
use crate::format::soap::ebms::{Reported, Signal};
use crate::format::soap::envelope::Envelope;
use crate::format::soap::package::Package;
use crate::format::soap::signature::Signature;
use crate::format::xml::tree::Element;
use crate::format::{Malformed, Parsed};
use crate::protocol::Protocol;

/// Errors that every message would get.
const ABOUT_THE_SENDER: [&str; 4] = [MODE.id, AUTHENTICATION.id, DECRYPTION.id, POLICY.id];
/// Other, ConnectionFailure and DeliveryFailure. Some gateways send every error with status 500, so
/// the status alone does not say that a retry can help.
const MAY_PASS: [&str; 3] = [OTHER.id, "EBMS:0005", "EBMS:0202"];
/// Not in the specification: what some gateways answer to an id that they know.
const DUPLICATE: &str = "EBMS:4001";

/// `None`: its signals are about other messages. `is_transient`: the status asks for a retry.
pub(crate) fn read(
    answer: &Entity<'_>,
    wire_id: &str,
    is_transient: bool,
    keys: &Keys,
    now: Millis,
) -> Parsed<Option<Receipt>> {
    let package = Package::parse(answer)?;
    let root = Element::parse(&package.envelope)?;
    let envelope = Envelope::read(&root)?;
    let signals = Signal::read_all(&envelope)?;
    if signals.is_empty() {
        return Err(Malformed("it has no SignalMessage"));
    }
    let mut ours = signals.iter().filter(|it| it.about.as_deref() == Some(wire_id));
    let digests = ours.find_map(|it| it.digests.as_ref());
    // A partner that cannot read the request cannot name it. A warning does not take back a receipt.
    let errors = signals.iter().flat_map(|it| &it.errors).filter(|it| {
        it.about.as_deref().is_none_or(|id| id == wire_id) && !(it.is_warning && digests.is_some())
    });
    let error = errors.min_by_key(|it| it.is_warning);
    let (disposition, text) = match (error, digests) {
        (Some(error), _) => (
            classify(error, is_transient),
            format!("error {:.20} {:.60}", error.code, error.name),
        ),
        (None, Some(_)) => (Disposition::Processed, "receipt".to_owned()),
        (None, None) => return Ok(None),
    };
    Ok(Some(Receipt {
        protocol: Protocol::As4,
        disposition,
        text: clean(text.trim_end()),
        mic: digests.map(security::joined),
        signature: verify(&envelope, keys, now),
        explanation: error.map(|it| clean(&it.explanation)).unwrap_or_default(),
        content: answer.to_bytes(),
    }))
}

fn verify(envelope: &Envelope<'_>, keys: &Keys, now: Millis) -> decision::Signature {
    match Signature::read(envelope, &[]) {
        Err(Malformed(reason)) => decision::Signature::Invalid(reason),
        Ok(None) => decision::Signature::Absent,
        Ok(Some(signature)) => match security::verify(&signature, keys, now) {
            Ok(_) => decision::Signature::Valid,
            Err(why) => why.into(),
        },
    }
}

fn classify(error: &Reported, is_transient: bool) -> Disposition {
    match error.code.as_str() {
        DUPLICATE => Disposition::Duplicate,
        // ebMS has no code for it. phase4 sends `Other`, and only its text tells.
        code if MAY_PASS.contains(&code) && says_duplicate(&hyphenated(&error.explanation)) => {
            Disposition::Duplicate
        }
        code if ABOUT_THE_SENDER.contains(&code) => Disposition::SenderRejected,
        code if is_transient && MAY_PASS.contains(&code) => Disposition::Unavailable,
        _ => Disposition::Failed,
    }
}
