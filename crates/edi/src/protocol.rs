//! The two protocols, and their words and rules for the same things.

use crate::rule;

/// The kinds of evidence for a partner's answers.
pub(crate) const MDN: &str = "MDN";
pub(crate) const SIGNAL: &str = "signal";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    As2,
    As4,
}

pub(crate) struct Terms {
    /// In the partner file.
    pub(crate) table: &'static str,
    /// A receipt or an error.
    pub(crate) answer: &'static str,
    pub(crate) digest: &'static str,
    // Rules.
    pub(crate) sender_rejected: &'static str,
    pub(crate) error: &'static str,
    pub(crate) mismatch: &'static str,
    pub(crate) id_taken: &'static str,
    pub(crate) invalid: &'static str,
    pub(crate) unverified: &'static str,
}

impl Protocol {
    pub(crate) fn terms(self) -> &'static Terms {
        match self {
            Self::As2 => &Terms {
                table: "as2",
                answer: MDN,
                digest: "MIC",
                sender_rejected: rule::SENDER_REJECTED,
                error: rule::ERROR_MDN,
                mismatch: rule::MIC_MISMATCH,
                id_taken: rule::ID_TAKEN,
                invalid: rule::MDN_INVALID,
                unverified: rule::MDN_UNVERIFIED,
            },
            Self::As4 => &Terms {
                table: "as4",
                answer: SIGNAL,
                digest: "digests",
                sender_rejected: rule::AS4_SENDER_REJECTED,
                error: rule::AS4_ERROR_SIGNAL,
                mismatch: rule::AS4_DIGEST_MISMATCH,
                id_taken: rule::AS4_ID_TAKEN,
                invalid: rule::AS4_RECEIPT_INVALID,
                unverified: rule::AS4_RECEIPT_UNVERIFIED,
            },
        }
    }
}
