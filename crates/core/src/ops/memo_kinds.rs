//! Every kind of memo of the core: its type, its key, its lifetime, and what its loss costs.
//!
//! Keys and values are stored data, so they never change. Give a new field a default.

#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};
use storybus_protocol::push::PushAttempt;

use super::dismissal::EndedRefusals;
use super::push::{ATTEMPTS_KEPT_FOR, EndpointState, PlacedOrder, WaitingMessage};
use super::reordered_events::ReorderSearch;
use super::restore::ResendReport;
use super::session::{SESSION_LIFETIME, StoredTicket, TICKET_LIFETIME};
use crate::domain::flow::CallTimes;
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ports::activity::ACTIVITY_RETENTION;
use crate::ports::queues::{RECEIVE_ATTEMPT_LIFETIME, RETENTION};
use crate::ports::{Memo, PlainText};

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const WEEK: Duration = Duration::from_hours(7 * 24);
const MONTH: Duration = Duration::from_hours(30 * 24);

// Health and history

impl Memo<EndedRefusals> {
    /// Without it, the refusals that an operator has ended are open again.
    pub(crate) fn ended_refusals(story: &StoryKey) -> Self {
        let workspace = &story.workspace;
        let digest = u128::from_be_bytes(story.digest);
        Self::new(format!("reset/{workspace}/{digest:x}"), ACTIVITY_RETENTION)
    }
}

impl Memo<Option<(WorkspaceId, [u8; 16])>> {
    /// The story after which the next round of takedowns continues. Without it, the round begins at the front.
    pub(crate) fn takedown_round() -> Self {
        Self::new("takedown-round/bus".to_owned(), DAY)
    }
}

impl Memo<CallTimes> {
    /// Without it, the consumer seems never to have asked for messages, until it next does.
    pub fn last_receive(consumer: &ConnectionId) -> Self {
        Self::new(format!("received/{consumer}"), MONTH)
    }

    /// Its last extension, return or rejection of a message. Without it, a program that works long on a
    /// message seems to have stopped, until it next extends it.
    pub fn last_release(consumer: &ConnectionId) -> Self {
        Self::new(format!("released/{consumer}"), MONTH)
    }

    /// It keeps ten times. Without it, the consumer seems never to have acknowledged, until it next does.
    pub fn last_acknowledgment(consumer: &ConnectionId) -> Self {
        Self::new(format!("acknowledged/{consumer}"), MONTH)
    }
}

impl Memo<PlainText> {
    /// The time of the deletion, in milliseconds; releases up to 0.15 left it empty. Without it, a trace takes
    /// the message for acknowledged, and so does a round of takedowns that has not seen the dead letter.
    pub fn deleted_dead_letter(consumer: &ConnectionId, message: MessageId) -> Self {
        Self::new(format!("deleted/{consumer}/{message}"), RETENTION)
    }

    /// The same mark for any message of the consumer.
    pub fn any_deleted_dead_letter(consumer: &ConnectionId) -> Self {
        Self::new(format!("deleted/{consumer}"), RETENTION)
    }
}

// After a restore

impl Memo<ResendReport> {
    /// Without it, the producer is listed as not having reported. A relay that runs repeats its report.
    pub(crate) fn resend_report(producer: &ConnectionId, restore: u64) -> Self {
        Self::new(format!("resend/{producer}/{restore}"), MONTH)
    }
}

impl Memo<ReorderSearch> {
    /// Without it, the search for reordered events begins again.
    pub(crate) fn reorder_search(workspace: &WorkspaceId, Millis(restored_at): Millis) -> Self {
        Self::new(format!("reordered-events/{workspace}/{restored_at}"), MONTH)
    }
}

// The console

impl Memo<StoredTicket> {
    /// A ticket is a secret, so only its hash is stored. Its creator may choose another lifetime. Without
    /// the memo, the sign-in link does not work.
    pub(crate) fn ticket(ticket: &str) -> Self {
        let hash = URL_SAFE_NO_PAD.encode(Sha256::digest(ticket));
        Self::new(format!("ticket/{hash}"), TICKET_LIFETIME)
    }
}

impl Memo<Millis> {
    /// When an admin last signed everyone out. It outlasts every session and ticket, which would be valid
    /// again without it. So while it is unreadable, no session is valid.
    pub(crate) fn everyone_signed_out() -> Self {
        Self::new("signed-out/everyone".to_owned(), MONTH)
    }
}

impl Memo<PlainText> {
    /// A mark. Without it, a copy of the session's cookie is valid again.
    pub(crate) fn signed_out(session: &str) -> Self {
        Self::new(format!("signed-out/{session}"), SESSION_LIFETIME)
    }

    /// A URL. Without it, the console does not offer to sign out at the identity provider.
    pub(crate) fn provider_sign_out(session: &str) -> Self {
        Self::new(format!("provider-sign-out/{session}"), SESSION_LIFETIME)
    }

    /// Empty while the first request is at work. Without it, a form that is sent again acts again, and a
    /// browser may restore a tab days later.
    pub(crate) fn form_result(form: &str) -> Self {
        Self::new(format!("form/{form}"), WEEK)
    }
}

// Consumers that pull

impl Memo<PlainText> {
    /// It expires only if its process ends early. Without it, a consumer may start two jobs at once.
    pub(crate) fn job_start_lock(consumer: &ConnectionId) -> Self {
        Self::new(format!("job-start/{consumer}"), Duration::from_secs(30))
    }
}

impl Memo<Millis> {
    /// When the SQS endpoint first returned a handle. Without it, a repeated receive has other handles.
    #[must_use]
    pub fn sqs_receive(consumer: &ConnectionId, handle: &str) -> Self {
        Self::new(
            format!("sqs-received/{consumer}/{handle}"),
            RECEIVE_ATTEMPT_LIFETIME,
        )
    }
}

impl Memo<u32> {
    /// How often push had received a message before its first pull. Without it, the pulls count from one again.
    pub(crate) fn receives_by_push(
        consumer: &ConnectionId,
        Millis(push_ended_at): Millis,
        message: MessageId,
        copy: &str,
    ) -> Self {
        Self::new(
            format!("push-receives/{consumer}/{push_ended_at}/{message}/{copy}"),
            RETENTION,
        )
    }
}

// Push

impl Memo<EndpointState> {
    /// Without it, an endpoint that is down gets a few more attempts.
    pub(crate) fn push_endpoint(consumer: &ConnectionId, revision: u64) -> Self {
        Self::new(format!("push/{consumer}/{revision}"), RETENTION)
    }
}

impl Memo<WaitingMessage> {
    /// It outlasts the message. Without it, the message's failures count from zero again.
    pub(crate) fn failed_push(consumer: &ConnectionId, message: MessageId) -> Self {
        Self::new(format!("push-waiting/{consumer}/{message}"), RETENTION)
    }
}

impl Memo<PlacedOrder> {
    /// Without it, a message that an operator has given up is still pushed.
    pub(crate) fn push_order(consumer: &ConnectionId, message: MessageId) -> Self {
        Self::new(format!("push-order/{consumer}/{message}"), RETENTION)
    }
}

impl Memo<String> {
    /// Changes with each order, so that a process can fetch its hidden messages early. Without it, an order
    /// waits for up to a minute.
    pub(crate) fn last_push_order(consumer: &ConnectionId) -> Self {
        Self::new(format!("push-order/{consumer}"), RETENTION)
    }
}

impl Memo<Vec<PushAttempt>> {
    /// One place in a list of the log. Without it, operators do not see these attempts.
    pub(crate) fn push_log(consumer: &ConnectionId, list: &str, place: u64) -> Self {
        Self::new(format!("push-log/{consumer}/{list}/{place}"), ATTEMPTS_KEPT_FOR)
    }
}

impl Memo<bool> {
    /// Marks a story's digest or a correlation id, for longer than an erasure takes to empty the queues.
    /// Without it, a push that is still running may log an answer that quotes the story.
    pub(crate) fn erasure_mark(workspace: &WorkspaceId, id: &[u8; 16]) -> Self {
        let id = u128::from_be_bytes(*id);
        Self::new(format!("erased/{workspace}/{id:032x}"), HOUR)
    }
}

impl Memo<u32> {
    /// How many Lambda instances a consumer got. Without it, no hint says that they are too few, until the
    /// next sweep renews it.
    pub(crate) fn push_instances(consumer: &ConnectionId, wanted: u32) -> Self {
        Self::new(format!("push-instances/{consumer}/{wanted}"), DAY)
    }
}

impl Memo<PlainText> {
    /// A lock for one invocation. Without it, one more function pushes at the same time.
    pub(crate) fn push_seat(group: &str, seat: u32, lifetime: Duration) -> Self {
        Self::new(format!("push-seat/{group}/{seat}"), lifetime)
    }

    /// A lock until the next probe is due. Without it, an endpoint that is down gets one more request.
    pub(crate) fn push_probe(consumer: &ConnectionId, lifetime: Duration) -> Self {
        Self::new(format!("push-probe/{consumer}"), lifetime)
    }

    /// The same for the next retry.
    pub(crate) fn push_turn(consumer: &ConnectionId, lifetime: Duration) -> Self {
        Self::new(format!("push-turn/{consumer}"), lifetime)
    }
}
