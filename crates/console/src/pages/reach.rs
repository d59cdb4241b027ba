//! Which consumers have some messages, and which lack them.

use std::collections::BTreeMap;

use storybus_core::domain::archived::Head;
use storybus_protocol::admin::{ConsumerTrace, Delivery, DeliveryState};
use storybus_protocol::health::FailingMessage;

use crate::text;

/// How a consumer stands with a message, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    DeadLetter,
    Failing,
    Waiting,
    InFlight,
    Unknown,
    MaybePurged,
    Gone,
    Queued,
    Acknowledged,
    NotRouted,
}

impl Status {
    /// That of one of a trace's deliveries.
    pub(super) fn of_delivery(trace: &ConsumerTrace, delivery: &Delivery) -> Self {
        let is_first = delivery.may_be_queued() && delivery.waits_behind.is_none();
        match delivery.state {
            _ if is_first && trace.failing.as_ref().is_some_and(FailingMessage::has_failed) => Self::Failing,
            DeliveryState::DeadLettered => Self::DeadLetter,
            DeliveryState::Waiting => Self::Waiting,
            DeliveryState::InFlight => Self::InFlight,
            DeliveryState::Gone if delivery.may_be_purged => Self::MaybePurged,
            DeliveryState::Gone => Self::Gone,
            DeliveryState::Delivered => Self::Queued,
            DeliveryState::Acknowledged => Self::Acknowledged,
            DeliveryState::NotRouted => Self::NotRouted,
        }
    }

    pub(super) fn of(trace: &ConsumerTrace) -> Self {
        let each = trace
            .deliveries
            .iter()
            .map(|delivery| Self::of_delivery(trace, delivery));
        // A consumer that has acknowledged a message has it, also while a replay of it waits.
        match each.clone().min().unwrap_or(Self::Unknown) {
            Self::DeadLetter => Self::DeadLetter,
            _ if each.clone().any(|status| status == Self::Acknowledged) => Self::Acknowledged,
            worst => worst,
        }
    }

    /// Whether the consumer lacks the message, or may lack it.
    pub(super) fn is_trouble(self) -> bool {
        self < Self::Queued
    }

    pub(super) fn is_dead_letter(self) -> bool {
        self == Self::DeadLetter
    }

    /// Its name, and the class of its badge.
    pub(super) fn badge(self) -> (&'static str, &'static str) {
        match self {
            Self::DeadLetter => ("Dead letter", "bad"),
            Self::Failing => ("Failing", "bad"),
            Self::Waiting => ("Waiting", "warn"),
            Self::InFlight => ("In flight", "info"),
            Self::Unknown => ("Not known yet", "plain"),
            Self::MaybePurged => ("Not known, may be purged", "warn"),
            Self::Gone => ("No longer queued", "plain"),
            Self::Queued => ("Put in the queue", "info"),
            Self::Acknowledged => ("Acknowledged", "good"),
            Self::NotRouted => ("Not routed", "plain"),
        }
    }
}

/// A consumer with its worst status.
pub(super) struct Member<'a> {
    pub(super) trace: &'a ConsumerTrace,
    /// The newest message with this status, and how many have it.
    pub(super) head: Option<&'a Head>,
    pub(super) messages: usize,
}

/// The consumers by their status, the worst first, each group by name.
pub(super) struct Reach<'a>(pub(super) Vec<(Status, Vec<Member<'a>>)>);

impl<'a> Reach<'a> {
    /// `messages` are the newest first.
    pub(super) fn of(messages: impl IntoIterator<Item = (Option<&'a Head>, &'a [ConsumerTrace])>) -> Self {
        let mut consumers = BTreeMap::new();
        for (head, traces) in messages {
            for trace in traces {
                let status = Status::of(trace);
                let messages = 0;
                let new = || {
                    (
                        status,
                        Member {
                            trace,
                            head,
                            messages,
                        },
                    )
                };
                let worst = consumers.entry(&trace.client_id).or_insert_with(new);
                // A message that was purged or has expired counts only until a later one has arrived.
                let is_made_up_for =
                    matches!(status, Status::Gone | Status::MaybePurged) && worst.0 != Status::NotRouted;
                if status < worst.0 && !is_made_up_for {
                    *worst = new();
                }
                worst.1.messages += usize::from(status == worst.0);
            }
        }
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (status, member) in consumers.into_values() {
            groups.entry(status).or_default().push(member);
        }
        for members in groups.values_mut() {
            members.sort_by_cached_key(|member| member.trace.name.to_lowercase());
        }
        Self(groups.into_iter().collect())
    }

    /// The class of a note about it.
    pub(super) fn class(&self) -> &'static str {
        self.0.first().map_or("plain", |(status, _)| status.badge().1)
    }

    /// The groups without the consumers whose filters leave the messages out.
    pub(super) fn routed(&self) -> Vec<&(Status, Vec<Member<'a>>)> {
        self.0
            .iter()
            .filter(|(status, _)| *status != Status::NotRouted)
            .collect()
    }

    /// The counts as a sentence. It names no consumer.
    pub(super) fn sentence(&self) -> String {
        let parts = self.routed().into_iter().map(|(status, members)| {
            let consumers = text::count(members.len(), "consumer");
            match status {
                Status::DeadLetter => format!("a dead letter at {consumers}"),
                Status::Failing => format!("failing at {consumers}"),
                Status::Waiting => format!("waiting for {consumers}"),
                Status::InFlight => format!("in flight at {consumers}"),
                Status::Unknown => format!("not known yet for {consumers}"),
                Status::MaybePurged => format!("not known for {consumers}, because a purge was running"),
                Status::Gone => format!("no longer queued for {consumers}"),
                Status::Queued => format!("put in the queue for {consumers}"),
                Status::Acknowledged | Status::NotRouted => format!("acknowledged by {consumers}"),
            }
        });
        match parts.collect::<Vec<_>>().join("; ") {
            none if none.is_empty() => "No consumer takes it.".to_owned(),
            parts => text::sentence(&parts),
        }
    }
}
