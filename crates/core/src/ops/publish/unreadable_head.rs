//! Tells a producer why it cannot read the snapshot that its own conflicts with.

use std::time::Duration;

use storybus_protocol::{Source, StoryType, Violation, rule};

use super::check::Message;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::ports::ledger::Reading;

/// No workspace keeps snapshots for less. A younger one that is missing is on its way to the archive.
const SHORTEST_RETENTION: Duration = Duration::from_secs(86_400);

const EXPIRED: &str = ". The story's last snapshot has expired, so it cannot be read: continue from your own \
    copy of it, or have an operator run `storybus stories reset`, and publish the whole story again";

const INTERRUPTED: &str = ". The publish of the story's last snapshot was interrupted, so consumers may lack \
    it, and a read returns the one before";

/// What gets a snapshot past this rule, although its producer cannot read the interrupted one.
fn own_remedy(violation: &Violation) -> Option<&'static str> {
    match &*violation.rule {
        rule::SEQUENCE_NUMBER_NOT_INCREASING => Some("a sequence_number above it"),
        rule::UPDATED_AT_BACKWARDS => Some("a later updated_at"),
        _ => None,
    }
}

/// The step that ends all of these violations. A retry works only while the bus has the record.
fn advice_after_interruption(violations: &[Violation], loses_takedown: bool, can_retry: bool) -> String {
    let remedies: Option<Vec<_>> = violations.iter().map(own_remedy).collect();
    let step = match remedies {
        _ if loses_takedown => {
            "ask an operator: that snapshot takes the story down, and yours would undo that. \
            Only if the takedown was a mistake, `storybus stories reset` lets yours through"
                .to_owned()
        }
        Some(remedies) => format!("use {}", remedies.join(" and ")),
        None => "ask an operator to run `storybus stories reset`, and send yours again".to_owned(),
    };
    match can_retry {
        true => format!(
            "{INTERRUPTED}. Its producer should send that message again within 7 days. Otherwise {step}"
        ),
        false => format!("{INTERRUPTED}. It is too old for a retry, so {step}"),
    }
}

impl Bus {
    /// Adds to a refusal by the story's order that the last snapshot was interrupted or has expired.
    pub(super) async fn explain_unreadable_head(
        &self,
        message: &Message<'_>,
        reading: &Reading,
        mut refusal: Refusal,
    ) -> Refusal {
        let by_order = refusal
            .violations
            .iter()
            .position(|it| it.source == Source::Sequence);
        let (Some(first), Some(snapshot), Some(story)) = (by_order, &message.snapshot, &reading.story) else {
            return refusal;
        };
        let now = self.ports.clock.now();
        let record = reading.head.as_ref();
        if record.is_some_and(|head| {
            now < head.recorded_at.plus(SHORTEST_RETENTION) && !head.is_left_over(now, self.settings.window)
        }) {
            return refusal;
        }
        // If this read fails, the record alone can still show an interruption.
        let read = self.ports.snapshots.get(&snapshot.story).await;
        if let Err(error) = &read {
            tracing::warn!(%error, "cannot read a story's last snapshot to explain a refusal");
        }
        let stored = read.as_ref().ok().and_then(Option::as_ref);
        if self.is_interrupted(story.head, record, stored.map(|stored| &stored.head)) {
            let is_takedown = story.state.known_type().is_some_and(StoryType::is_takedown);
            let loses_takedown = is_takedown && !snapshot.is_takedown();
            let advice = advice_after_interruption(&refusal.violations, loses_takedown, record.is_some());
            refusal.violations[first].message.push_str(&advice);
            // Consumers may have nothing newer than the refused snapshot, so the refusal marks the story.
            refusal.is_outdated = false;
        } else if read.is_ok()
            && !stored.is_some_and(|stored| self.keeps_snapshot(&snapshot.workspace, stored))
        {
            refusal.violations[first].message.push_str(EXPIRED);
        }
        refusal
    }
}
