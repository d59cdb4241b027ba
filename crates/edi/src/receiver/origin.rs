//! Who sent a message and how it wants its answer.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use url::Url;

use super::reply::{Kind, Rejected, Reply};
use crate::as2::incoming::{Fault, UNEXPECTED};
use crate::as2::mdn::Wanted;
use crate::as4::signal;
use crate::crypto::identity::Identity;
use crate::partner::Partner;

pub(super) struct Origin {
    pub(super) partner: Arc<Partner>,
    pub(super) wire_id: String,
    /// AS2: the MDN that it asks for, and the id as it came, with or without angle brackets.
    pub(super) wanted: Option<(Wanted, String)>,
    pub(super) receipt_url: Option<Url>,
}

impl Origin {
    pub(super) fn reply(&self, mdn: Bytes) -> Reply {
        Reply(match self.receipt_url.clone() {
            Some(url) => Kind::Asynchronous {
                mdn,
                partner: self.partner.clone(),
                url,
                wire_id: self.wire_id.clone(),
            },
            None => Kind::Synchronous(StatusCode::OK, mdn),
        })
    }

    /// The error for a known id with another payload. It does not say "duplicate", which a sender
    /// may take for a delivery.
    pub(super) fn conflict(&self) -> Reply {
        let rejected = match self.partner.agreement.as4() {
            None => self.reject_as2(Fault(UNEXPECTED, "this Message-ID was used for other content")),
            Some(profile) => {
                let fault = signal::Fault(signal::OTHER, "this MessageId was used for other content");
                self.reject_as4(fault, Some(&profile.keys.identity))
            }
        };
        rejected.reply
    }

    pub(super) fn reject_as2(&self, fault: Fault) -> Box<Rejected> {
        let (partner, reason) = (&self.partner, self.reason(fault.1, fault.0));
        let mdn = self.wanted.as_ref().and_then(|(wanted, id)| {
            wanted
                .build(partner.agreement.as2()?, id, Err(fault), partner.now())
                .ok()
        });
        self.named(match mdn {
            Some(mdn) => Rejected::new(&reason, self.reply(mdn.into())),
            None => Rejected::http(StatusCode::BAD_REQUEST, &reason),
        })
    }

    pub(super) fn reject_as4(&self, fault: signal::Fault, signer: Option<&Identity>) -> Box<Rejected> {
        let error = signal::error(Some(&self.wire_id), fault, signer, self.partner.now());
        self.named(Rejected::signal(&self.reason(fault.1, fault.0.id), error))
    }

    fn named(&self, mut rejected: Box<Rejected>) -> Box<Rejected> {
        rejected.partner = Some(self.partner.target.clone());
        rejected
    }

    fn reason(&self, why: &str, code: &str) -> String {
        format!(
            "rejected the message <{:.255}> of {}: {why} ({code})",
            self.wire_id, self.partner.target
        )
    }
}
