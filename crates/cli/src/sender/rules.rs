//! Rules that are not the bus's own: why the sender kept, parked or refused something by itself, and what stands between it and a bus.

use storybus_sender::outbox::cause;
use storybus_sender::stories::saves;

/// Each rule with what it means and what to do.
const PAGES: &[(&str, &str)] = &[
    (
        "sender.key_mismatch",
        "The row's key is not the message_id of its envelope. Nothing was sent: the outbox would know the message by one name and the bus by
another, and neither would recognise it when it comes again.

Whose fault: the program's that wrote the row.
What to do: enqueue the envelope again with its message_id, in lower case, as the key, and correct the program. The refused row stays as it is.",
    ),
    (
        "sender.partner_may_have_forgotten",
        "The message may have arrived, was not answered, and that is so long ago that the partner may have forgotten its key (a bus remembers it
for 7 days). Sent again it might be taken a second time, so it is parked instead. For a partner with dedupes = false this holds at once:
then storybus outbox show KEY names the cause of the doubt.

Whose fault: nobody's; the partner, or every relay, was away for too long.
What to do: look whether it has arrived (an operator: storybus message show ID; or the consumers). If it has, storybus outbox confirm KEY; if
it has not, storybus outbox resend KEY --yes.",
    ),
    (
        "sender.awaiting_receipt",
        "The partner took the request, and sends its receipt later. The message holds its order group until then.

What to do: keep storybus relay --receipts-listen running. It sends the same bytes again if the receipt is overdue.",
    ),
    (
        "sender.awaiting_original",
        "The message corrects or cancels a document of an earlier message, which is pending or parked. It is sent when that one is delivered,
confirmed or dropped. Nothing of it has been sent.

What to do: storybus outbox show KEY --target NAME names the earlier message. If that is parked, settle it. Before you drop it, drop the
correction too, unless the partner should get it without its original.",
    ),
    (
        "sender.relays_ended",
        "Relay after relay ended while it was sending this message, and the time for it is over: it is parked, lest it end the next one too.

Whose fault: this program's, or that of the machines it runs on.
What to do: look into the logs of the relays at that time, then storybus outbox resend KEY, or drop it.",
    ),
    (
        "sender.payload_damaged",
        "The payload in the outbox is not the one that was enqueued: its SHA-256 differs from payload_hash. It is parked and was not sent.

What to do: check the disk of the database. If an earlier attempt may have arrived, ask the partner. Then storybus outbox drop KEY, and
enqueue the message again from its source with a new key.",
    ),
    (
        "sender.database_changed",
        "The outbox's database has failed over, or was restored or moved, after this message was enqueued. It may lack an attempt that arrived.
A relay sends the message if the partner recognises a repetition, and parks it otherwise.

What to do: if the change was planned and has lost nothing, and the message had no attempt, storybus outbox resend --cause
sender.database_changed --target NAME --yes. Otherwise ask the partner, then confirm or resend the message.",
    ),
    (
        cause::NO_ANSWER,
        "A request went out, and no answer came: it timed out, or the connection was cut. The partner may have the message.

What to do: ask the partner. If it has the message, storybus outbox confirm KEY; if not, storybus outbox resend KEY --yes. The bus
recognises a repetition for 7 days, so a resend to it needs no question.",
    ),
    (
        cause::NO_RECEIPT,
        "The partner took the request, and its asynchronous MDN did not come in time. It probably has the message. A late MDN still counts.

What to do: check that the partner reaches the receipt URL. Ask for the MDN and give it to storybus outbox receipt FILE, or confirm the message.",
    ),
    (
        cause::INTERRUPTED,
        "A relay or storybus send ended during the attempt, so its answer is unknown. The partner may have the message.

What to do: ask the partner, then confirm or resend the message. Stop relays with SIGTERM, which lets their attempts end.",
    ),
    (
        cause::UNREACHABLE,
        "No connection to the target could be made until the attempts were used up. The message has not arrived.

What to do: check the URL, the network and the certificates; storybus outbox show KEY has the last error. Then storybus outbox resend
--cause sender.unreachable --target NAME.",
    ),
    (
        cause::NO_TOKEN,
        "The token endpoint gave no access token until the attempts were used up. The message has not arrived.

What to do: check the credentials; for a partner, storybus partners check does that. Then storybus outbox resend --cause sender.no_token
--target NAME.",
    ),
( "operator.confirmed",
"An operator has stated with storybus outbox confirm that the partner has the message. There is no receipt.

What to do: nothing.", ),
(
        "operator.dropped",
        "An operator gave the message up with storybus outbox drop. It is refused in the operator's name, and its order group went on.

What to do: nothing. If it was a mistake: its key is never sent again, so enqueue the content under a new message_id
(storybus outbox show --payload KEY prints it).",
    ),
    (
        "table.invalid_row",
        "A row of storybus_outgoing is no valid message, and was not enqueued. Its target, message_key and order_group must be printable ASCII
without spaces. The column last_detail says which one is not.

Whose fault: the program's that wrote the row.
What to do: correct the program. Unless may_have_arrived is 1, delete the row and insert the message again. Later rows of its order
group have been sent meanwhile.",
    ),
    (
        saves::INVALID_ROW,
        "A row of storybus_saves cannot be used, and nothing was sent for it. For example, its payload or its originating_system is not
a JSON object in UTF-8, or the payload has another story_id than the row. The column last_detail names the fault.

Whose fault: the program's that wrote the row.
What to do: correct the program, and save the story again. The story's later saves do not depend on this one.",
    ),
    (
        saves::ENDED_LAST_SNAPSHOT,
        "A row of storybus_saves kills or spikes a story, but its state is invalid, too large, or in conflict with the story's order. So
the relay has ended the story's last valid snapshot instead. Consumers have the takedown, without the row's other changes.

Whose fault: the program's that wrote the row.
What to do: correct the fault that the column last_detail names. To send the other changes too, save the corrected state.",
    ),
    (
        saves::SUPERSEDED,
        "A row of storybus_saves is older than the last snapshot that the same system has on the bus, so it was not sent. That happens
when a restore brings back a row that had been sent.

What to do: nothing. If no database was restored, compare the clocks of the systems that use this system_id.",
    ),
    (
        "outbox.key_reused",
        "A file of a spool, or a row of storybus_outgoing, has the key of a message in the outbox, and other content. It was not enqueued. For the bus the key is the
message_id. For a partner it is the control number, or follows from the template edi.key. A row also gets this rule if its payload
was edited after the relay had taken it: the outbox has sent the former bytes.

Whose fault: the program's that wrote it.
What to do: if the program has built the same message again, with a new timestamp for example, delete the file or row: the outbox has
the message, and under a new key the receiver would get it twice. Use a new key only for a new message, or to correct
one after the receiver has confirmed that it has not processed it.

If you send to one partner for several companies, and each counts its own interchanges, put the sender into the partner's template:
edi.key = \"{ISA06}-{ISA13}\", or \"{UNB.0004}-{UNB.0020}\" for EDIFACT.",
    ),
    (
        "outbox.forgotten",
        "The outbox no longer knows the message of a file in sending/: its row was deleted, or the relay runs with another outbox.

What to do: look whether the relay has the right outbox. For the bus, look whether the message has arrived (storybus message
show ID), and put the file into the spool again if it has not. A partner may book the document a second time, and this outbox
may not prevent that: ask the partner, and put the file in again only if the partner lacks the document.",
    ),
    (
        "spool.changed",
        "A file of a spool has changed after the relay took it, as when a program appends to it. Only the earlier content became
a message. The answer next to the file has that message's key and state.

What to do: storybus outbox show --payload KEY --target NAME prints the message. Put each further message of the file into the
folder as a file of its own. Let the program write under a temporary name, such as NAME.tmp, and rename the file when it is closed.",
    ),
    (
        "spool.too_large",
        "A file of a partner's spool has more than 16 MiB. It was not enqueued.

What to do: let the program write several smaller interchanges, each into a file of its own.",
    ),
    (
        "spool.unreadable",
        "A file of the spool could not be read.

What to do: look at its owner and mode (the relay's user has to be allowed to read it), then put it into the spool again.",
    ),
    (
        "spool.not_an_envelope",
        "A file of the spool is no SOM envelope with a message_id and a correlation_id, or it is larger than a bus takes.

Whose fault: the program's that wrote the file.
What to do: the detail says what is missing. Write it anew, under a hidden name, and rename it into the spool when it is whole.",
    ),
    (
        "invalid_client",
        "The bus gave no access token: it does not know the client id, the secret is wrong, or an operator has disabled the producer.
No message is refused or parked for it by a single round: they stay pending.

Whose fault: the settings of this sender.
What to do: compare the client id and the secret with what the bus's operator gave you; with a new secret from them replace the file that
--client-secret-file names (a relay reads it again by itself), or start again with the new STORYBUS_CLIENT_SECRET.",
    ),
    (
        "unauthorized_client",
        "The bus gave no access token: this client may not ask for one in this way. Is it a producer's client id?

What to do: as for invalid_client.",
    ),
    (
        "invalid_scope",
        "The bus gave no access token: this client may not publish. Is it a producer's client id, and not a consumer's or an operator's?

What to do: give the producer's --client-id and secret.",
    ),
    (
        "slow_down",
        "The bus makes logins wait: too many have failed lately, or come at once. It passes by itself.

What to do: if it lasts, look for a program that logs in with a wrong secret.",
    ),
];

/// A rule's page.
pub(crate) fn page(rule: &str) -> Option<String> {
    if let Some((rule, text)) = PAGES.iter().find(|(known, _)| *known == rule) {
        return Some(format!("# {rule}\n\n{text}\n"));
    }
    if let Some((meaning, advice)) = storybus_edi::rule::explain(rule) {
        return Some(format!("# {rule}\n\n{meaning}\n\nWhat to do: {advice}\n"));
    }
    let status: u16 = rule
        .strip_prefix("http.")?
        .parse()
        .ok()
        .filter(|s| (100..1000).contains(s))?;
    if status == 429 {
        return Some(format!(
            "# {rule}\n\nThe target, or a gateway in front of it, asks for fewer requests. The message has not arrived.\n
What to do: nothing, if it passes. The sender waits as long as Retry-After says, and then sends less.\n"
        ));
    }
    Some(format!(
        "# http.{status}\n\nThe answer {status} was not the bus's own: a gateway, a proxy, a login page or another service stands between, or the URL is wrong.
A yes is believed, and a message refused for good, only by the bus's own word (but for 413: something on the way carries no message so large).

What to do: compare the URL with what the bus's operator gave you, and ask whoever runs what stands between. A 5xx may pass by itself.\n
For a REST, AS2 or AS4 partner it is the status of its answer: storybus outbox show KEY --target NAME prints the body. If it also says
\"may have arrived\", ask the partner before a resend: a proxy may answer 502, 503 or 504 after it has passed the request on.\n"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_of_the_sender_has_a_page() {
        for rule in [
            storybus_sender::transport::bus::KEY_MISMATCH,
            "sender.partner_may_have_forgotten",
            "sender.relays_ended",
            "sender.payload_damaged",
            "operator.dropped",
            "outbox.key_reused",
            "outbox.forgotten",
            "table.invalid_row",
            "spool.changed",
            "spool.too_large",
            "spool.unreadable",
            "spool.not_an_envelope",
            "invalid_client",
            "http.503",
        ] {
            let text = page(rule).unwrap_or_default();
            assert!(
                text.starts_with(&format!("# {rule}\n")) && text.contains("What to do"),
                "{rule}"
            );
        }
        for rule in ["http.", "http.x", "http.99999", "sender.", ""] {
            assert_eq!(page(rule), None, "{rule}");
        }
    }
}
