//! REDRIVE: dead letters back into the queue.

use std::collections::BTreeSet;

use storybus_protocol::Violation;
use storybus_protocol::admin::RedriveMembers;
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::Redeliver;

use crate::domain::dead_letter::{Cause, DeadLetterFilter, reason_digest};
use crate::domain::job::{Job, Work};
use crate::domain::refusal::Refusal;
use crate::domain::time::{Millis, ceil_millis};
use crate::ops::admin::{details, limits, refuse_faults};
use crate::ops::pull::MAX_REASON;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};

/// The most chosen messages of a redrive.
pub const MAX_MESSAGE_IDS: usize = 1000;
const MAX_RECEIVES: &str = "max_receives";
const UNACKNOWLEDGED: &str = "unacknowledged";

/// The checks of [`RedriveMembers`], and what they select.
pub trait DeadLetterSelection {
    /// The members that select what this filter selects.
    fn matching(filter: &DeadLetterFilter) -> Self;

    /// The filter of members without faults.
    fn filter(&self) -> DeadLetterFilter;

    /// The chosen messages of members without faults.
    fn chosen(&self) -> Option<BTreeSet<MessageId>>;

    /// Everything that is wrong with them.
    fn faults(&self) -> Vec<Violation>;
}

impl DeadLetterSelection for RedriveMembers {
    fn matching(filter: &DeadLetterFilter) -> Self {
        let mut members = Self {
            until: filter.until.map(Millis::to_rfc3339),
            ..Self::default()
        };
        match &filter.cause {
            Some(Cause::MaxReceives) => members.cause = Some(UNACKNOWLEDGED.to_owned()),
            Some(Cause::Rejected(reason)) => members.reason = Some(reason.clone()),
            None => {}
        }
        members
    }

    fn filter(&self) -> DeadLetterFilter {
        let rejected = self.reason.clone().map(Cause::Rejected);
        DeadLetterFilter {
            until: self.until.as_deref().and_then(ceil_millis).map(Millis),
            cause: rejected.or(self.cause.as_ref().map(|_| Cause::MaxReceives)),
            includes_handler_failures: self.cause.as_deref() == Some(MAX_RECEIVES),
        }
    }

    fn chosen(&self) -> Option<BTreeSet<MessageId>> {
        Some(
            self.message_ids
                .as_ref()?
                .iter()
                .filter_map(|id| id.parse().ok())
                .collect(),
        )
    }

    fn faults(&self) -> Vec<Violation> {
        let mut faults = Vec::new();
        if self
            .until
            .as_deref()
            .is_some_and(|time| ceil_millis(time).is_none())
        {
            faults.push(limits::fault(
                "/until",
                "is not a time in RFC 3339, such as 2026-09-11T16:41:00Z",
            ));
        }
        if self.cause.as_ref().is_some_and(|cause| {
            ![MAX_RECEIVES, UNACKNOWLEDGED].contains(&cause.as_str()) || self.reason.is_some()
        }) {
            faults.push(limits::fault(
                "/cause",
                "must be max_receives or unacknowledged; for rejected messages, give `reason` instead",
            ));
        }
        if self
            .reason
            .as_ref()
            .is_some_and(|reason| !(1..=MAX_REASON).contains(&reason.chars().count()))
        {
            faults.push(limits::fault("/reason", "must be 1 to 1,000 characters"));
        }
        if let Some(ids) = &self.message_ids {
            if self.filter() != DeadLetterFilter::default() {
                faults.push(limits::fault(
                    "/message_ids",
                    "cannot be combined with `until`, `cause` or `reason`",
                ));
            }
            if ids.is_empty() {
                faults.push(limits::fault(
                    "/message_ids",
                    "is empty; leave it out to redrive all dead letters",
                ));
            }
            if ids.len() > MAX_MESSAGE_IDS {
                faults.push(limits::fault(
                    "/message_ids",
                    format!("must have at most {MAX_MESSAGE_IDS} entries"),
                ));
                return faults;
            }
            // one that stands twice is no fault: a message can be a dead letter more than once
            for (n, id) in ids.iter().enumerate() {
                if id.parse::<MessageId>().is_err() {
                    faults.push(limits::fault(
                        format!("/message_ids/{n}"),
                        "is not a message id: a UUID",
                    ));
                }
            }
        }
        faults
    }
}

/// Refuses the member that only a deletion has.
pub fn check_redrive(members: &RedriveMembers) -> Result<(), Refusal> {
    match members.only_outdated {
        Some(_) => Err(Refusal::request_invalid(
            "/only_outdated",
            "is not a member of this request",
        )),
        None => Ok(()),
    }
}

/// The work of a redrive whose members have no faults.
pub(crate) fn redrive_work(members: &RedriveMembers) -> Work {
    let mut filter = members.filter();
    filter.cause.take_if(|cause| cause.reason().is_some());
    Work::Redrive {
        message_ids: members.chosen().map(|ids| ids.into_iter().collect()),
        filter,
        reason_digest: members.reason.as_deref().map(reason_digest),
        skip_outdated: members.skip_outdated.unwrap_or_default(),
    }
}

impl QueueHandle<Redeliver> {
    /// Begins a redrive of a consumer's dead letters.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`, `429 rate.exceeded` when too many jobs are
    /// unfinished.
    pub async fn redrive_start(&self, members: &RedriveMembers) -> Result<Job, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        refuse_faults(members.faults())?;
        check_redrive(members)?;
        let total = match members.chosen() {
            Some(chosen) => u64::try_from(chosen.len()).ok(),
            None => {
                let counts = bus.ports.queues.counts(&self.key).await;
                let counts = counts.map_err(|e| refused_by_store("redrive_start", &e))?;
                (!counts.has_more_dead_letters).then_some(counts.dead_lettered)
            }
        };
        let work = redrive_work(members);
        let now = bus.ports.clock.now();
        bus.delivery_start(actor, &self.consumer, work, total, details(members), now)
            .await
    }
}
