//! What a receipt means for a message. Pure, and independent of the receipt's wire format.

use storybus_client::text::clean;
use storybus_sender::answer::{About, Answer, Left, Outcome, Retry};

use crate::protocol::Protocol;
use crate::rule;

/// What a receipt for a request must show. It is stored with the request and never changes.
#[derive(Debug, Clone)]
pub(crate) struct Expected {
    pub(crate) wire_id: String,
    /// Any of them is right.
    pub(crate) mics: Vec<String>,
    pub(crate) is_signed: bool,
    pub(crate) is_async: bool,
}

impl Expected {
    /// Whether the receipt's MIC has the length of a SHA-1 digest, and none of ours has.
    fn lacks_sha1_for(&self, receipt: &Receipt) -> bool {
        const SHA1_IN_BASE64: usize = 27;
        let is_sha1 = |mic: &String| mic.trim_end_matches('=').len() == SHA1_IN_BASE64;
        receipt.mic.as_ref().is_some_and(is_sha1) && !self.mics.iter().any(is_sha1)
    }

    /// `None`: the receipt has no MIC.
    fn has_mic(&self, receipt: &Receipt) -> Option<bool> {
        let mic = receipt.mic.as_ref()?.trim_end_matches('=');
        Some(self.mics.iter().any(|ours| ours.trim_end_matches('=') == mic))
    }

    /// Whether a receipt that does not count still shows that the partner has the message. A stranger
    /// has neither the partner's key nor the digest.
    pub(crate) fn is_known_to(&self, receipt: &Receipt) -> bool {
        matches!(receipt.signature, Signature::NotAccepted(_)) || self.has_mic(receipt) == Some(true)
    }
}

/// The settings of a partner that a decision depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) requires_mic: bool,
    pub(crate) dedupes: bool,
    pub(crate) resends: i64,
}

/// What has happened to one wire id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// Attempts that may have arrived. Each is counted before it is made.
    pub(crate) arrivals: i64,
    /// Attempts that the partner rejected without proof, by an HTTP status. Unverified receipts count as
    /// one at most, since they can be posted again. The column is `is_doubtful`, which is true unless it is 0.
    pub(crate) rejections: i64,
    /// The partner reported an error, so the next attempt needs a new wire id.
    pub(crate) is_spent: bool,
    /// The decision of the last receipt that counted.
    pub(crate) decision: Option<Decision>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposition {
    Processed,
    Duplicate,
    SenderRejected,
    /// AS4: the partner has a fault of its own, and asks for a retry.
    Unavailable,
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signature {
    Valid,
    Absent,
    Invalid(&'static str),
    /// The partner has signed, with an algorithm or a certificate that the settings do not accept.
    NotAccepted(&'static str),
}

#[derive(Debug, Clone)]
pub(crate) struct Receipt {
    pub(crate) protocol: Protocol,
    pub(crate) disposition: Disposition,
    /// The disposition in the partner's words.
    pub(crate) text: String,
    pub(crate) mic: Option<String>,
    pub(crate) signature: Signature,
    /// The partner's free text. It may quote the payload, so only a test message shows it.
    pub(crate) explanation: String,
    /// The evidence.
    pub(crate) content: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Delivered,
    Duplicate,
    SenderRejected,
    Error,
    MicMismatch,
    IdTaken,
    /// It proves nothing.
    Unverified,
    /// An earlier receipt has decided.
    Superseded,
    /// It reports an error after an earlier receipt has delivered the message.
    Contradicted,
    /// AS4: an error about the sender. The same request follows after a pause.
    Paused,
    /// AS4: the same request follows, as after a status 503.
    Deferred,
}

impl Verdict {
    fn name(self, protocol: Protocol) -> &'static str {
        let terms = protocol.terms();
        match self {
            Self::Delivered => "delivered",
            Self::Duplicate => "duplicate",
            Self::SenderRejected | Self::Paused => terms.sender_rejected,
            Self::Error => terms.error,
            Self::MicMismatch => terms.mismatch,
            Self::IdTaken => terms.id_taken,
            Self::Unverified => terms.unverified,
            Self::Superseded => "superseded",
            Self::Contradicted => rule::CONTRADICTED,
            Self::Deferred => rule::AS4_PARTNER_UNAVAILABLE,
        }
    }

    pub(crate) fn delivers(self) -> bool {
        matches!(self, Self::Delivered | Self::Duplicate)
    }

    pub(crate) fn parks(self) -> bool {
        matches!(self, Self::Error | Self::MicMismatch | Self::IdTaken)
    }

    pub(crate) fn counts(self) -> bool {
        self.delivers() || self.parks() || self == Self::SenderRejected
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Decision {
    pub(crate) protocol: Protocol,
    pub(crate) verdict: Verdict,
    pub(crate) detail: String,
}

impl Decision {
    /// As it is stored. A rejection has the name of its rule.
    pub(crate) fn name(&self) -> &'static str {
        self.verdict.name(self.protocol)
    }

    /// A stored decision. Only those that count are stored.
    pub(crate) fn named(name: &str, detail: String) -> Option<Self> {
        use Verdict::{Delivered, Duplicate, Error, IdTaken, MicMismatch, SenderRejected};
        let (protocol, verdict) = [Delivered, Duplicate, SenderRejected, Error, MicMismatch, IdTaken]
            .into_iter()
            .flat_map(|verdict| [(Protocol::As2, verdict), (Protocol::As4, verdict)])
            .find(|(protocol, verdict)| verdict.name(*protocol) == name)?;
        Some(Self {
            protocol,
            verdict,
            detail,
        })
    }

    pub(crate) fn answer(&self) -> Answer {
        let no = |about, left| rejection(self.name(), &self.detail, about, left);
        let yes = |outcome| Answer {
            outcome,
            rule: None,
            ..no(About::Message, Left::Maybe)
        };
        match self.verdict {
            Verdict::Delivered => yes(Outcome::Accepted),
            Verdict::Duplicate => yes(Outcome::Duplicate),
            Verdict::SenderRejected => no(About::Sender, Left::Nothing),
            // A further copy would get the same unverified receipt, and the partner may process each.
            Verdict::Error | Verdict::MicMismatch | Verdict::IdTaken | Verdict::Unverified => {
                no(About::Message, Left::Maybe)
            }
            Verdict::Paused => no(About::Sender, Left::Maybe),
            Verdict::Superseded | Verdict::Contradicted | Verdict::Deferred => no(About::Moment, Left::Maybe),
        }
    }
}

/// The words of a partner's text in lower case, joined by hyphens.
pub(crate) fn hyphenated(text: &str) -> String {
    let words = text
        .split(|char: char| !char.is_alphanumeric())
        .filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_lowercase()
}

/// Whether a [`hyphenated`] text says that the partner has had the message before.
pub(crate) fn says_duplicate(words: &str) -> bool {
    let had = ["received", "processed", "handled", "delivered"];
    words.contains("duplicat") || (words.contains("already") && had.iter().any(|word| words.contains(word)))
}

pub(crate) fn rejection(rule: &str, detail: &str, about: About, left: Left) -> Answer {
    Answer {
        outcome: Outcome::Refused,
        status: None,
        rule: Some(rule.to_owned()),
        detail: Some(clean(detail)),
        retry: if about == About::Moment {
            Retry::Backoff
        } else {
            Retry::No
        },
        retry_after: None,
        about,
        left,
    }
}

impl Progress {
    /// Whether the partner may remember the id as that of a failed message.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.rejections > 0
    }

    /// Whether an attempt may have arrived that the partner has not rejected.
    pub(crate) fn may_be_processed(&self) -> bool {
        self.arrivals > self.rejections
    }

    /// Decides on a receipt, and remembers what later receipts depend on.
    pub(crate) fn decide(&mut self, expected: &Expected, receipt: &Receipt, requires_mic: bool) -> Decision {
        let is_error = matches!(
            receipt.disposition,
            Disposition::SenderRejected | Disposition::Unavailable | Disposition::Failed
        );
        let (verdict, remark) = match receipt.signature {
            _ if receipt.protocol == Protocol::As4 => self.judge_signal(expected, receipt),
            Signature::Invalid(reason) | Signature::NotAccepted(reason) => (Verdict::Unverified, reason),
            Signature::Absent if expected.is_signed => (Verdict::Unverified, "a signed one was requested"),
            Signature::Absent | Signature::Valid => self.judge(expected, receipt, requires_mic),
        };
        let signature = match receipt.signature {
            Signature::Valid => "signed",
            Signature::Absent => "unsigned",
            Signature::Invalid(_) | Signature::NotAccepted(_) => "unverified",
        };
        let decision = Decision {
            protocol: receipt.protocol,
            verdict,
            detail: format!(
                "{signature} {}: {}; {remark}",
                receipt.protocol.terms().answer,
                receipt.text
            ),
        };
        if verdict.counts() {
            self.is_spent = is_error || (verdict == Verdict::IdTaken && self.is_doubtful());
            self.decision = Some(decision.clone());
        } else {
            self.rejections = self.rejections.max(is_error.into());
        }
        decision
    }

    fn judge(&self, expected: &Expected, receipt: &Receipt, requires_mic: bool) -> (Verdict, &'static str) {
        use Disposition::{Duplicate, Failed, Processed, SenderRejected, Unavailable};
        let mic_is_equal = expected.has_mic(receipt);
        let earlier = self.decision.as_ref().map(|decision| decision.verdict);
        let is_repeated = self.arrivals > 1;
        match (receipt.disposition, mic_is_equal) {
            (SenderRejected | Failed, _) if earlier.is_some_and(Verdict::delivers) => (
                Verdict::Contradicted,
                "an earlier MDN confirmed the delivery, so ask whether the partner has the message",
            ),
            _ if earlier.is_some_and(Verdict::delivers) => {
                (Verdict::Superseded, "an earlier MDN confirmed the delivery")
            }
            (Processed, Some(true)) => (Verdict::Delivered, "MIC equal"),
            _ if self.is_spent => (Verdict::Superseded, "an earlier MDN reported an error"),
            // A new wire id would get past the partner's check for duplicates.
            (SenderRejected | Failed, _) if is_repeated => {
                (Verdict::Error, "an earlier attempt may have been processed")
            }
            (SenderRejected, _) => (
                Verdict::SenderRejected,
                "compare names, certificates and algorithms",
            ),
            (Failed | Unavailable, _) => (Verdict::Error, "ask the partner before a resend"),
            (_, Some(false)) if expected.lacks_sha1_for(receipt) => (
                Verdict::MicMismatch,
                "its MIC is a SHA-1 digest, which was not requested; set accept = [\"sha-1\"] in the as2 table for new \
                 messages, and ask the partner about this one",
            ),
            (_, Some(false)) => (Verdict::MicMismatch, "the MIC differs from ours"),
            (_, None) if earlier == Some(Verdict::MicMismatch) => {
                (Verdict::MicMismatch, "no MDN has had the right MIC")
            }
            (Duplicate, _) if self.is_doubtful() => (
                Verdict::IdTaken,
                "an earlier attempt got an error MDN or an HTTP rejection",
            ),
            (Duplicate, _) if !is_repeated || earlier == Some(Verdict::IdTaken) => (
                Verdict::IdTaken,
                "the partner knew this Message-ID before our first attempt",
            ),
            (Duplicate, _) => (Verdict::Duplicate, "an earlier attempt arrived"),
            (Processed, None) if requires_mic => {
                (Verdict::MicMismatch, "it has no MIC, and require_mic is set")
            }
            (Processed, None) => (Verdict::Delivered, "no MIC, so it does not prove the content"),
        }
    }

    /// Only a signed receipt with our digests delivers. An error never proves that the partner lacks
    /// the message: many are unsigned, and a signed one may answer a damaged copy. So an error
    /// repeats the request or parks it, and only an operator's resend gets a new wire id.
    fn judge_signal(&self, expected: &Expected, receipt: &Receipt) -> (Verdict, &'static str) {
        use Disposition::{Duplicate, Failed, Processed, SenderRejected, Unavailable};
        let is_delivered = self.decision.as_ref().is_some_and(|it| it.verdict.delivers());
        let is_equal = receipt
            .mic
            .as_ref()
            .is_some_and(|mic| expected.mics.contains(mic));
        match (receipt.disposition, receipt.signature) {
            _ if is_delivered => (Verdict::Superseded, "an earlier receipt confirmed the delivery"),
            (Processed, Signature::Valid) if is_equal => (Verdict::Delivered, "digests equal"),
            _ if self.is_spent => (Verdict::Superseded, "an earlier signal reported an error"),
            (Processed, Signature::Valid) => (Verdict::MicMismatch, "it does not have our digests"),
            (Processed, Signature::Absent) => (Verdict::Unverified, "it must be signed"),
            (Processed, Signature::Invalid(reason) | Signature::NotAccepted(reason)) => {
                (Verdict::Unverified, reason)
            }
            (Duplicate, _) => (
                Verdict::IdTaken,
                "only a receipt proves a delivery, so ask the partner",
            ),
            (SenderRejected, _) => (Verdict::Paused, "compare party ids, service and certificates"),
            (Unavailable, _) => (Verdict::Deferred, "the partner asks for a retry"),
            (Failed, _) if self.arrivals > 1 => {
                (Verdict::Error, "an earlier attempt may have been processed")
            }
            (Failed, _) => (Verdict::Error, "ask the partner before a resend"),
        }
    }
}
