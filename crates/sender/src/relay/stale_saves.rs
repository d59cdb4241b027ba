//! Refuses the snapshots that were built on a refused one, if they would remove another system's work.
//!
//! The desk saves 2 and 3, and meanwhile the legal system publishes its own 2 with a gate. The bus refuses
//! the desk's 2, but would take its 3, which lacks the gate.

use std::collections::HashSet;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value};
use storybus_client::Producer;
use storybus_protocol::{StoryType, rule};

use super::Relay;
use super::observer::Ended;
use crate::message::{Key, Target};
use crate::outbox::step::Claim;
use crate::outbox::{Entry, Filter, OperatorError, State};
use crate::stories::watched_entries;

/// On AWS, a story's last snapshot can be some seconds late.
const LONGEST_READ: Duration = Duration::from_secs(8);
const READ_AGAIN: Duration = Duration::from_millis(500);
const PAGE: usize = 100;

#[derive(Deserialize)]
struct Snapshot {
    message_type: String,
    originating_system: Value,
    payload: Map<String, Value>,
}

impl Snapshot {
    fn parse(envelope: &[u8]) -> Option<Self> {
        let parsed = serde_json::from_slice::<Self>(envelope).ok();
        parsed.filter(|it| it.message_type == "story.context")
    }

    fn text(&self, member: &str) -> &str {
        self.payload
            .get(member)
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    fn number(&self) -> Option<f64> {
        self.payload.get("sequence_number")?.as_f64()
    }

    fn system(&self) -> &str {
        self.originating_system["system_id"].as_str().unwrap_or_default()
    }

    fn is_takedown(&self) -> bool {
        StoryType::parse(self.text("story_type")).is_some_and(StoryType::is_takedown)
    }

    fn entries(&self) -> HashSet<(&'static str, &str)> {
        watched_entries(&self.payload)
            .map(|it| (it.kind, it.id))
            .collect()
    }
}

impl Relay {
    /// Call it after the bus has refused the claim's number, while the claim still holds its group. It ends
    /// `within` that time. Whatever it cannot judge is sent.
    pub(super) async fn refuse_stale_saves(&self, claim: &Claim, bus: &Producer, within: Duration) {
        let Some(refused) = Snapshot::parse(&claim.body) else {
            return;
        };
        tokio::select! {
            biased;
            // The relay's next step reports a database that fails.
            _ = self.refuse_followers(claim, &refused, bus) => {}
            () = self.clock.sleep(within) => {}
        }
    }

    async fn refuse_followers(&self, claim: &Claim, refused: &Snapshot, bus: &Producer) -> Option<()> {
        let (target, key) = (Target::new(&claim.target).ok()?, Key::new(&claim.key).ok()?);
        let mut line = Filter {
            state: Some(State::Pending),
            target: Some(claim.target.clone()),
            group: Some(self.outbox.show(&target, &key).await.ok()?.order_group?),
            after: Some(claim.id),
            ..Filter::default()
        };
        self.outbox.list(&line, 1).await.ok()?.first()?;
        let last = tokio::select! {
            biased;
            last = self.overtaking_snapshot(refused, bus) => last?,
            () = self.clock.sleep(LONGEST_READ) => return None,
        };
        let known = refused.entries();
        let added =
            watched_entries(&last.payload).filter(|it| it.is_valid && !known.contains(&(it.kind, it.id)));
        let added: Vec<_> = added.collect();
        if last.system() == refused.system() || added.is_empty() {
            return None;
        }
        loop {
            let page = self.outbox.list(&line, PAGE).await.ok()?;
            line.after = Some(page.last()?.id);
            for entry in &page {
                let key = Key::new(&entry.key).ok()?;
                let follower = Snapshot::parse(&self.outbox.payload(&target, &key).await.ok()?)
                    .filter(|it| it.text("story_id") == refused.text("story_id") && !it.is_takedown());
                let Some(follower) = follower else {
                    continue;
                };
                let kept = follower.entries();
                // The saves after a merged one know what they remove.
                let lost = added.iter().find(|it| !kept.contains(&(it.kind, it.id)))?;
                let detail = format!(
                    "not sent: it follows the refused snapshot {}, and would remove {lost}, which {} has added. \
                     Adopt the bus's last snapshot, merge it, and save again",
                    claim.key,
                    last.system()
                );
                self.refuse_unsent((&target, &key), entry, &detail).await.ok()?;
            }
        }
    }

    /// The story's last snapshot, once it is at least as far as the refused one.
    async fn overtaking_snapshot(&self, refused: &Snapshot, bus: &Producer) -> Option<Snapshot> {
        loop {
            let envelope = bus.snapshot(refused.text("story_id")).await.ok()?;
            let last = envelope.and_then(|it| Snapshot::parse(it.as_bytes()));
            if let Some(last) = last.filter(|last| last.number() >= refused.number()) {
                return Some(last);
            }
            self.clock.sleep(READ_AGAIN).await;
        }
    }

    /// It gets the rule of the first refusal, for which programs know the cure.
    async fn refuse_unsent(
        &self,
        (target, key): (&Target, &Key),
        entry: &Entry,
        detail: &str,
    ) -> Result<(), OperatorError> {
        let rule = rule::SEQUENCE_NUMBER_NOT_INCREASING;
        let detail = storybus_client::text::clean(detail);
        if self.outbox.refuse_unsent(target, key, rule, &detail).await? {
            self.observer.ended(&Ended {
                id: entry.id,
                target: &entry.target,
                key: &entry.key,
                state: State::Refused,
                attempts: entry.attempts,
                rule: Some(rule),
                detail: Some(&detail),
            });
        }
        Ok(())
    }
}
