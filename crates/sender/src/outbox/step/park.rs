//! Parks the due messages that must not be sent again.

use std::time::Duration;

use storybus_protocol::time::Millis;

use super::super::conn::Conn;
use super::super::entry::{AWAITING_RECEIPT, DATABASE_CHANGED, DATABASE_CHANGED_DETAIL, MAY_REPEAT};
use super::super::write::{self, RowUpdate};
use super::super::{LastAnswer, OutboxError, State, cause};
use super::due::DueMessage;
use super::{ClaimRequest, ParkedMessage, StepOutcome, StepRequest, row_by_row};

impl DueMessage {
    /// The rule and the detail with which it must be parked, if it must not be sent again.
    pub(super) fn reason_to_park(
        &self,
        step: &StepRequest<'_>,
        request: &ClaimRequest<'_>,
        now: Millis,
    ) -> Option<(&'static str, String)> {
        let is_abandoned = !self.owner.is_empty();
        if self
            .unsure_since
            .is_some_and(|since| since.until(now) >= request.memory)
        {
            return Some((
                MAY_REPEAT,
                detail_of_doubt(&self.last, request.memory, is_abandoned),
            ));
        }
        // `send` also claims the earlier messages of its groups. It leaves it to a relay to park one of those
        // because it keeps ending its process.
        let is_selected = step.selection.is_none_or(|selected| selected.contains(&self.id));
        let ends_relays = is_selected
            && is_abandoned
            && self.round_attempts >= request.max_abandoned_attempts
            && self
                .rounds_since
                .is_some_and(|since| now >= since.plus(request.patience));
        ends_relays.then(|| (RULE_RELAYS_ENDED, DETAIL_RELAYS_ENDED.to_owned()))
    }
}

pub(super) async fn park(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    messages: Vec<DueMessage>,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let updates = Vec::from_iter(messages.iter().map(|message| RowUpdate {
        id: message.id,
        fence: message.fence,
        first_claim: None,
        next_fence: message.fence + 1,
        owner: message.owner.clone(),
        state: State::Parked,
        turn: request.parked_position,
        attempts: message.attempts,
        round_attempts: message.round_attempts,
        rounds_since: message.rounds_since,
        round_renewals: 0,
        due_at: now,
        unsure_since: message.unsure_since,
        finished_at: Some(now),
        last: message.last.clone(),
    }));
    let written = if step.is_row_by_row {
        row_by_row::write(conn, &updates, &mut outcome.unwritable).await?
    } else {
        write::write(conn, &updates).await?.into_iter().collect()
    };
    for DueMessage {
        id,
        key,
        attempts,
        last,
        ..
    } in messages
    {
        let target = request.target.to_owned();
        if written.contains(&id) {
            outcome.parked.push(ParkedMessage {
                id,
                target,
                key,
                attempts,
                last,
            });
        } else if let Some(row) = outcome.unwritable.get_mut(&id) {
            row.name = Some((target, key));
        }
    }
    Ok(())
}

/// The detail of a message that may have arrived, and that its target would not recognise. It begins with the cause.
fn detail_of_doubt(last: &LastAnswer, memory: Duration, is_abandoned: bool) -> String {
    const MAY_HAVE_ARRIVED: &str = "an attempt may have arrived, and the partner does not deduplicate";
    let (cause, what) = match last.rule.as_deref() {
        Some(DATABASE_CHANGED) => (DATABASE_CHANGED, DATABASE_CHANGED_DETAIL),
        _ if !memory.is_zero() => (
            MAY_REPEAT,
            "it may have arrived longer ago than the partner remembers keys",
        ),
        _ if is_abandoned => (cause::INTERRUPTED, MAY_HAVE_ARRIVED),
        Some(AWAITING_RECEIPT) => (cause::NO_RECEIPT, MAY_HAVE_ARRIVED),
        rule => (rule.unwrap_or(cause::NO_ANSWER), MAY_HAVE_ARRIVED),
    };
    let detail = format!("{what}: {ADVICE_IN_DOUBT}");
    if cause == MAY_REPEAT {
        detail
    } else {
        cause::before(cause, &detail)
    }
}

const ADVICE_IN_DOUBT: &str =
    "sending it again could deliver it twice. Ask the partner, then confirm it or resend it";
/// The rule of a message during whose attempts one relay after another has ended.
const RULE_RELAYS_ENDED: &str = "sender.relays_ended";
const DETAIL_RELAYS_ENDED: &str = "relays ended, or lost their leases, while they were sending it, again and again: look at their logs before resending it";
