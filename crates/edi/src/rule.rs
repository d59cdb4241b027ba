//! The rules that name why an EDI message or a receipt was refused or parked.

macro_rules! rules {
    ($($name:ident = $id:literal, $meaning:literal, $advice:literal;)*) => {
        $(#[doc = $meaning] pub const $name: &str = $id;)*

        /// Every rule.
        pub const ALL: &[&str] = &[$($name),*];

        /// What a rule means, and what an operator does about it.
        #[must_use]
        pub fn explain(rule: &str) -> Option<(&'static str, &'static str)> {
            match rule {
                $($id => Some(($meaning, $advice)),)*
                _ => None,
            }
        }
    };
}

rules! {
    MALFORMED = "edi.malformed",
    "The interchange or the XML file is truncated, or its headers, trailers and counts disagree.",
    "correct the program that builds it. If the message is in the outbox, use a new key.";

    KEY_MISMATCH = "edi.key_mismatch",
    "The key differs from what the partner's template edi.key gives, or cannot be used.",
    "correct the key or the template. Then resend or drop a parked message.";

    REFERENCE_REUSED = "edi.reference_reused",
    "Another message to this partner has the same control number or document number, or the interchange has a document number twice.",
    "drop a message that was built twice, or delete its file in failed/. To send it nevertheless, run storybus outbox release KEY for the other message. Then resend this one if it is parked, or else send its file again.";

    WRONG_RECIPIENT = "edi.wrong_recipient",
    "The interchange names a recipient that this partner has never had, and that another partner has had, or has as its name. It was not sent.",
    "send it to the right partner, and drop a parked message. If both partners serve this recipient, set any_recipient = true for one of them. If the other partner got its interchange by mistake, run storybus outbox release KEY for that message.";

    REVERTED_FILE = "edi.reverted_file",
    "The partner has had these bytes before, and another file since. It was not sent, because it may be a copy.",
    "delete a copy. If the partner needs the file, as a price list that returns to an earlier price, set send_reverted_files = true and send the file again, or use storybus send --key.";

    NAME_TOO_LONG = "edi.name_too_long",
    "The file's name does not fit into the outbox: about 240 characters of ASCII, or 26 of Japanese. It was not sent.",
    "give the file a shorter name, or remove the partner's keep_file_names.";

    RELEASE_UNCLEAR = "edi.release_unclear",
        "The evidence does not tell which documents of the message may be sent again.",
        "ask the partner, then run storybus outbox release KEY with --document NUMBER or --all.";
    NUMBERS_EXHAUSTED = "edi.numbers_exhausted",
    "The partner's control numbers have reached 999999999.",
    "agree on a new start with the partner, and reset its row in the table edi_numbers.";

    NO_TABLES = "edi.no_tables",
    "The EDI tables are missing, or the relay may not write them. Other targets go on.",
    "run storybus outbox migrate --edi as the database's owner, and grant the rights.";

    UNMATCHED = "edi.unmatched",
    "A receipt or acknowledgment names no message of this outbox, or several.",
    "check that it is the right outbox and partner file, and that the message is not purged. storybus outbox list --unmatched lists such rejections.";

    CERTIFICATE = "as2.certificate",
    "The request cannot be signed or encrypted with the configured certificates.",
    "run storybus partners check FILE, replace the certificate, and send SIGHUP to the relay.";

    SENDER_REJECTED = "as2.sender_rejected",
    "The partner rejects our AS2 name, certificate or algorithms. The relay retries after a pause, a few times.",
    "compare the names, certificates and algorithms with the partner. If the partner lacks a parked message, resend it with --yes: it gets a new Message-ID and the current settings.";

    ERROR_MDN = "as2.error_mdn",
    "The partner reported an error, and may have processed the message nevertheless.",
    "ask the partner, then confirm the message or resend it with --yes. A resend has a new Message-ID.";

    MIC_MISMATCH = "as2.mic_mismatch",
    "The partner processed a message, but the digest in its MDN differs from ours or is missing.",
    "ask the partner what arrived. Then confirm the message, or drop it, release it and send a new one.";

    ID_TAKEN = "as2.id_taken",
    "The partner reports a duplicate, but no earlier attempt can have delivered the message.",
    "ask the partner. Another outbox may have used this key, or the partner remembers failed messages.";

    CONTRADICTED = "as2.contradicted",
    "The partner reported an error after an earlier MDN had delivered the message. It stays delivered.",
    "ask the partner. If it lacks the message, run storybus outbox release KEY and send it under a new key.";

    MDN_INVALID = "as2.mdn_invalid",
    "The MDN is missing, unreadable, too large, or about another message.",
    "check the URL, and ask the partner whether it sends MDNs in the configured way.";

    MDN_UNVERIFIED = "as2.mdn_unverified",
    "The MDN has no valid signature of a configured certificate, or one that as2.accept does not allow. The partner probably has the message.",
    "ask the partner. Correct partner_certificates or as2.accept, and apply the MDN from storybus outbox evidence KEY with storybus outbox receipt FILE.";

    RECEIPT_OVERDUE = "as2.receipt_overdue",
    "The partner took the request each time, but no valid MDN arrived. A late MDN still counts.",
    "check that the partner reaches the receipt URL. storybus outbox receipt FILE reads an MDN.";

    AS4_CERTIFICATE = "as4.certificate",
    "The request cannot be signed or encrypted with the configured certificates.",
    "run storybus partners check FILE, replace the certificate, and send SIGHUP to the relay.";

    AS4_SENDER_REJECTED = "as4.sender_rejected",
    "The partner rejects our party id, service, certificate or algorithms. The relay repeats the stored request after a pause, and then parks it.",
    "compare the settings with the partner. A change on your side applies to this message only after it is parked and resent.";

    AS4_PARTNER_UNAVAILABLE = "as4.partner_unavailable",
    "The partner reported a failure of its own, with a status that asks for a retry. The relay repeats the stored request.",
    "if it lasts, ask the partner. storybus outbox evidence KEY has the partner's text.";

    AS4_ERROR_SIGNAL = "as4.error_signal",
    "The partner reported an error, and may have processed the message nevertheless.",
    "ask the partner, then confirm the message or resend it with --yes. A resend has a new MessageId and the current settings.";

    AS4_DIGEST_MISMATCH = "as4.digest_mismatch",
    "The partner signed a receipt for the MessageId, but its digests differ from ours or are missing. It may have the document from an earlier request, such as one of another outbox.",
    "ask the partner what arrived. Then confirm the message; only if the document is missing, drop it, release it and send a new one.";

    AS4_ID_TAKEN = "as4.id_taken",
    "The partner reports that it knows the MessageId, but sends no receipt.",
    "ask the partner. Confirm the message if an earlier attempt delivered it; otherwise drop it, release it and send it under a new key.";

    AS4_RECEIPT_INVALID = "as4.receipt_invalid",
    "The receipt is missing, unreadable, too large, or about another message.",
    "check the URL, and ask the partner whether it sends receipts in the HTTP answer.";

    AS4_RECEIPT_UNVERIFIED = "as4.receipt_unverified",
    "The receipt has no valid signature of a configured certificate. The partner probably has the message.",
    "ask the partner, and add its new certificate to partner_certificates. Confirm the message if it has arrived.";
}
