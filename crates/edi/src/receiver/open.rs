//! Turns a request into a verified message with its receipt, for each protocol.

use std::sync::Arc;

use http::StatusCode;
use storybus_protocol::time::Millis;
use storybus_sender::Target;
use storybus_sender::message::PayloadHash;

use super::interchanges::Identity;
use super::message::Incoming;
use super::origin::Origin;
use super::reply::{Rejected, allowed_url};
use crate::as2::incoming;
use crate::as2::mdn::Wanted;
use crate::as4::incoming::Received;
use crate::as4::signal::{self, Fault};
use crate::format::mdn::bare_id;
use crate::format::mime::Entity;
use crate::format::soap::ebms::UserMessage;
use crate::partner::Partner;

pub(super) fn as2(
    partners: &[Arc<Partner>],
    partner: &Arc<Partner>,
    request: &Entity<'_>,
) -> Result<Incoming, Box<Rejected>> {
    let id_header = request.header("message-id").unwrap_or_default();
    let Some((wire_id, profile)) = bare_id(id_header).zip(partner.agreement.as2()) else {
        return Err(Rejected::http(
            StatusCode::BAD_REQUEST,
            &format!("a message of {} has no valid Message-ID", partner.target),
        ));
    };
    let (wanted, now) = (Wanted::by(request, profile), partner.now());
    let asked_url = wanted.and(request.header("receipt-delivery-option"));
    let origin = Origin {
        partner: partner.clone(),
        wire_id: wire_id.to_owned(),
        wanted: wanted.map(|wanted| (wanted, id_header.to_owned())),
        receipt_url: asked_url.and_then(|text| allowed_url(partner, text)),
    };
    let digest = wanted.map_or(profile.digest(), |wanted| wanted.digest);
    let opened = incoming::open(request, profile, digest, now).map_err(|fault| origin.reject_as2(fault))?;
    let mdn = wanted.map(|wanted| wanted.build(profile, id_header, Ok(&opened.mic), now));
    let others = opened
        .signer
        .map(|signer| other_targets(partners, partner, &signer));
    Ok(Incoming {
        other_targets: others.unwrap_or_default(),
        hash: PayloadHash::of(&opened.payload),
        interchanges: Identity::all_in(&opened.payload),
        request: request.to_bytes().into(),
        payload: opened.payload.into(),
        content_type: opened.content_type,
        file_name: opened.file_name,
        has_unknown_receipt_url: asked_url.is_some() && origin.receipt_url.is_none(),
        collaboration: None,
        addressing: String::new(),
        receipt: mdn
            .transpose()
            .map_err(|_| cannot_sign())?
            .unwrap_or_default()
            .into(),
        origin,
    })
}

pub(super) fn as4(partners: &[Arc<Partner>], request: &Entity<'_>) -> Result<Incoming, Box<Rejected>> {
    let now = partners.first().map_or(Millis(0), |partner| partner.now());
    let received = Received::read(request).map_err(|fault| {
        let reason = format!("rejected an AS4 request: {} ({})", fault.1, fault.0.id);
        Rejected::signal(&reason, signal::error(None, fault, None, now))
    })?;
    let header = &received.header;
    let partner = sender(partners, &received, now).ok_or_else(|| unknown_sender(header, now))?;
    let keys = partner.agreement.keys();
    let origin = Origin {
        partner: partner.clone(),
        wire_id: header.id.clone(),
        wanted: None,
        receipt_url: None,
    };
    let authentic = received
        .authenticate(keys, now)
        .map_err(|fault| origin.reject_as4(fault, None))?;
    let opened = authentic
        .open()
        .map_err(|fault| origin.reject_as4(fault, Some(&keys.identity)))?;
    let receipt =
        signal::receipt(&header.id, authentic.signature, &keys.identity, now).map_err(|_| cannot_sign())?;
    let Some((payload, content_type)) = opened else {
        let reason = format!("answered a test message of {}", partner.target);
        let mut test = Rejected::new(&reason, origin.reply(receipt.into()));
        test.is_test = true;
        return Err(test);
    };
    Ok(Incoming {
        other_targets: other_targets(partners, partner, authentic.signer.public_key()),
        hash: PayloadHash::of(&payload),
        interchanges: Identity::all_in(&payload),
        request: request.to_bytes().into(),
        payload: payload.into(),
        content_type,
        // No signature covers the headers of an attachment, so only the part property counts.
        file_name: header.parts.first().and_then(|part| part.file_name.clone()),
        has_unknown_receipt_url: false,
        collaboration: Some(header.collaboration.clone()),
        addressing: addressing(header),
        receipt: receipt.into(),
        origin,
    })
}

/// The other tables that could have taken a message of this partner. Equal party ids alone may be those of
/// another partner, or of a test system.
fn other_targets(partners: &[Arc<Partner>], partner: &Partner, signer: &[u8]) -> Vec<Target> {
    let same = partners.iter().filter(|other| {
        other.target != partner.target
            && other.agreement.has_parties_of(&partner.agreement)
            && other.agreement.keys().trusts(signer)
    });
    same.map(|other| other.target.clone()).collect()
}

/// A digest of the parties and the purpose. Other properties may change with each attempt.
fn addressing(
    UserMessage {
        from,
        to,
        collaboration,
        ..
    }: &UserMessage,
) -> String {
    let corners = collaboration
        .properties
        .iter()
        .filter(|(name, _)| matches!(name.as_str(), "originalSender" | "finalRecipient"));
    let ids = from
        .iter()
        .chain(to)
        .map(|id| &id.value)
        .chain(corners.map(|(_, value)| value));
    let mut all: Vec<&str> = ids
        .chain([&collaboration.service, &collaboration.action])
        .map(String::as_str)
        .collect();
    all.sort_unstable();
    PayloadHash::of(all.join("\n").as_bytes()).to_string()
}

/// One partner may have a table for each action. The one that fits wins, and otherwise the first by
/// name. The party ids may name several partners, so one whose certificate has signed goes first.
fn sender<'a>(
    partners: &'a [Arc<Partner>],
    received: &Received<'_>,
    now: Millis,
) -> Option<&'a Arc<Partner>> {
    let header = &received.header;
    let (service, action) = (&header.collaboration.service, &header.collaboration.action);
    let mut named: Vec<_> = partners
        .iter()
        .filter_map(|partner| Some((partner, partner.agreement.as4()?)))
        .filter(|(_, profile)| header.from.contains(&profile.to.id) && header.to.contains(&profile.from.id))
        .collect();
    named.sort_by_key(|&(partner, profile)| (!profile.purpose.is(service, action), partner.target.as_str()));
    let signer = named
        .iter()
        .find(|(_, profile)| named.len() == 1 || received.authenticate(&profile.keys, now).is_ok());
    signer.or(named.first()).map(|(partner, _)| *partner)
}

fn unknown_sender(UserMessage { id, from, to, .. }: &UserMessage, now: Millis) -> Box<Rejected> {
    let (from, to) = (&from[0], &to[0]);
    let reason = format!(
        "no partner is configured for AS4 messages from {:.80} of type \"{:.80}\" to {:.80} of type \"{:.80}\"",
        from.value, from.kind, to.value, to.kind
    );
    let fault = Fault(
        signal::MODE,
        "no partner is configured for these party ids and their types",
    );
    Rejected::signal(&reason, signal::error(Some(id), fault, None, now))
}

fn cannot_sign() -> Box<Rejected> {
    Rejected::http(StatusCode::INTERNAL_SERVER_ERROR, "cannot sign the receipt")
}
