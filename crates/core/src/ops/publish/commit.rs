//! The steps of the publish protocol over the ports: RECORD or CLAIM, PUBLISH, then MARK, REMOVE or GIVE BACK.
//! An engine with one database takes RECORD, PUBLISH and MARK of a new message in one transaction.
//!
//! The rules that make a retry safe:
//! - A message is published only by the holder of its record's attempt, within its window.
//! - What *surely* failed, in every call of this claim, is taken back; what is *not certain* stays, and a retry past the
//!   window publishes it again, unless the archive shows that it was published (`late_retry`).
//! - Between RECORD and the answer nothing waits without a limit, and nothing is begun that would not end in time.

use std::time::Duration;

use storybus_protocol::Violation;
use storybus_protocol::answer::{Accepted, Duplicate};

use super::Published;
use super::check::Message;
use super::decide::{
    Move, Step, Takeover, contention, decide, discarded, in_flight, publish_failed, superseded,
};
use crate::bus::Bus;
use crate::domain::message::Claim;
use crate::domain::record::{RECORD_LIFETIME, Record, RecordState, Story, Token};
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ports::ledger::{
    GiveBack, Marking, NewClaim, NewRecord, PutBack, Reading, Recorded, Removal, StoryMove, Supersession,
    Written,
};
use crate::ports::topic::{DEDUPLICATION, PublishError, PublishTransaction};
use crate::ports::{BusEvent, StoreError};

/// The first pause when something is in the way; doubled each time.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The longest.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// How long a call to the topic may take until one has gone unanswered, so that a whole second call still fits.
const FIRST_CALL: Duration = Duration::from_secs(2);

/// A claim in our hands.
struct Held {
    attempt: Token,
    recorded_at: Millis,
    origin: Origin,
    /// That of the story, if the message is a snapshot.
    story_epoch: Option<u64>,
}

/// How we came by it, and so how to give it up.
enum Origin {
    /// By RECORD: the record is removed, the story put back.
    First(Box<Option<PutBack>>),
    /// By CLAIM: the claim is given back, since an earlier attempt may have published.
    Republish { former: Millis },
}

impl Held {
    /// When the message was published at the earliest, if the first call that may have published it began at `began`.
    fn published_at(&self, began: Millis) -> Millis {
        match self.origin {
            // what the attempt before published is not published again: the topic has dropped this one
            Origin::Republish { former } if began < former.plus(DEDUPLICATION) => former,
            Origin::First(_) | Origin::Republish { .. } => began,
        }
    }
}

/// Something was in the way: what to answer when it does not pass in time.
enum InTheWay {
    Snapshot,
    Rival { until: Millis },
}

impl Bus {
    /// Brings a checked message to its answer.
    pub(super) async fn commit(&self, message: &Message<'_>, deadline: Millis) -> Result<Published, Refusal> {
        if let Some(published) = self.commit_on_a_guess(message, deadline).await? {
            return Ok(published);
        }
        let started = self.ports.clock.now();
        let patience = started.plus(self.settings.contention_wait).min(deadline);
        let mut pause = FIRST_PAUSE;
        // A message without a story needs no first read: its RECORD finds out by itself.
        let has_story = message.story().is_some();
        let mut known = if has_story {
            Some(self.read(message).await?)
        } else {
            None
        };
        loop {
            let (reading, now) = match known.take() {
                Some(known) => known,
                None if has_story => self.read(message).await?,
                None => (Reading::default(), self.ports.clock.now()),
            };
            let mut give_up = patience;
            let in_the_way = match self.next_step(message, &reading, now).await {
                Step::Discard => return Ok(accepted(message, discarded(message), None)),
                Step::Duplicate => return Ok(duplicate(message, self.first_epoch(message, &reading).await)),
                Step::Refuse(mut refusal) => {
                    self.keep_lost_correlation(message, &reading).await?;
                    refusal.is_outdated =
                        refusal.is_outdated || self.is_late_takedown(message, &reading, &refusal).await;
                    return Err(self.explain_unreadable_head(message, &reading, refusal).await);
                }
                Step::InFlight(until) => {
                    // An attempt past its publish limit does nothing more: waiting for it is pointless.
                    let limit = until
                        .minus(self.settings.window)
                        .plus(self.settings.publish_limit);
                    give_up = give_up.min(limit);
                    InTheWay::Rival { until }
                }
                Step::Contended => InTheWay::Snapshot,
                Step::Supersede { read, story } => {
                    let supersession = Supersession {
                        key: message.key.clone(),
                        read,
                        story,
                        version: self.fresh_token(),
                        now,
                    };
                    match self.ports.ledger.supersede(&supersession).await {
                        Ok(Written::Done) => return Err(superseded()),
                        Ok(Written::Lost) => InTheWay::Rival { until: now },
                        Err(error) => return Err(refused_by_store("supersede", &error)),
                    }
                }
                Step::Claim(takeover) => {
                    // Before CLAIM: an erasure empties the archive, but it also ends the record, so CLAIM is lost.
                    let archived_at = self.archived_at(message, takeover.first, now).await;
                    let tolerated = message.tolerated.clone();
                    // Only a story's head is claimed, so the story's epoch is its own.
                    let story = reading.story.as_ref().filter(|_| message.snapshot.is_some());
                    let story_epoch = story.and_then(|story| story.state.epoch());
                    match (self.take_over(message, takeover).await?, archived_at) {
                        (Some(held), Some(published_at)) => {
                            self.mark(message, &held, published_at).await;
                            return Ok(accepted(message, tolerated, story_epoch));
                        }
                        (Some(mut held), None) => {
                            held.story_epoch = story_epoch;
                            return self.deliver(message, held, tolerated, deadline).await;
                        }
                        (None, _) => InTheWay::Rival { until: now },
                    }
                }
                Step::Record { story, tolerated } => {
                    let new = self.new_record(message, story, now);
                    let outcome = match self.ports.topic.transaction() {
                        Some(engine) => self.record_and_publish(engine, message, new, deadline).await?,
                        None => self.record(message, &reading, &new).await?,
                    };
                    match outcome {
                        Outcome::Published { story_epoch } => {
                            return Ok(accepted(message, tolerated, story_epoch));
                        }
                        Outcome::Held(held) => return self.deliver(message, held, tolerated, deadline).await,
                        Outcome::Known(record) if !has_story => {
                            // Decided at once from what RECORD found; a second look only if that leads nowhere.
                            let reading = Reading {
                                record: Some(record),
                                ..Reading::default()
                            };
                            known = Some((reading, now));
                            continue;
                        }
                        Outcome::Known(record) => InTheWay::Rival {
                            until: record.recorded_at.plus(self.settings.window),
                        },
                        Outcome::StoryMoved => InTheWay::Snapshot,
                    }
                }
            };
            let now = self.ports.clock.now();
            if now >= give_up {
                if now >= deadline {
                    tracing::warn!(
                        message_id = %message.key.message_id,
                        "publish failed: the request's time ended while it waited for another publish"
                    );
                }
                return Err(match in_the_way {
                    InTheWay::Snapshot => contention(),
                    InTheWay::Rival { until } => in_flight(now, until),
                });
            }
            let spread = self.spread(pause);
            self.ports.clock.sleep(spread.min(now.until(give_up))).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
            if !has_story {
                known = Some(self.read(message).await?);
            }
        }
    }

    /// Saves reads before most messages of a story: it guesses that the message is new and that the story's head is not in
    /// flight, and RECORD checks both. A guess never refuses a message: `None` leaves it to a whole read.
    async fn commit_on_a_guess(
        &self,
        message: &Message<'_>,
        deadline: Millis,
    ) -> Result<Option<Published>, Refusal> {
        let Some(key) = message.story() else {
            return Ok(None);
        };
        let (engine, now) = (self.ports.topic.transaction(), self.ports.clock.now());
        let story = match engine {
            Some(_) if message.snapshot.is_none() => None,
            Some(engine) => engine.guess(&key),
            None => {
                let story = self.ports.ledger.read_story(&message.key, &key, now);
                story.await.map_err(|error| refused_by_store("read", &error))?
            }
        };
        let guess = Reading {
            story,
            ..Reading::default()
        };
        let Step::Record { story, tolerated } = decide(message, &guess, now, self.settings.window) else {
            return Ok(None);
        };
        let new = self.new_record(message, story, now);
        let outcome = match engine {
            Some(engine) => self.record_and_publish(engine, message, new, deadline).await?,
            None => self.record(message, &guess, &new).await?,
        };
        match outcome {
            Outcome::Published { story_epoch } => Ok(Some(accepted(message, tolerated, story_epoch))),
            Outcome::Held(held) => self.deliver(message, held, tolerated, deadline).await.map(Some),
            Outcome::Known(_) | Outcome::StoryMoved => Ok(None),
        }
    }

    /// What a publish would answer now.
    pub(super) async fn foresee(&self, message: &Message<'_>) -> Result<Published, Refusal> {
        let (reading, now) = self.read(message).await?;
        let tolerated = match self.next_step(message, &reading, now).await {
            Step::Discard => discarded(message),
            Step::Duplicate => return Ok(duplicate(message, None)),
            Step::Refuse(refusal) => {
                return Err(self.explain_unreadable_head(message, &reading, refusal).await);
            }
            Step::InFlight(until) => return Err(in_flight(self.ports.clock.now(), until)),
            Step::Contended => return Err(contention()),
            Step::Supersede { .. } => return Err(superseded()),
            Step::Claim(_) => message.tolerated.clone(),
            Step::Record { tolerated, .. } => tolerated,
        };
        Ok(Published::Accepted(Accepted {
            dry_run: true,
            ..acceptance(message, tolerated)
        }))
    }

    /// Takes the time before the read. With a later time, a snapshot that was rolled back meanwhile could look
    /// final, and this one would be refused as stale.
    async fn read(&self, message: &Message<'_>) -> Result<(Reading, Millis), Refusal> {
        let story = message.story();
        let now = self.ports.clock.now();
        let reading = self.ports.ledger.read(&message.key, story.as_ref(), now).await;
        reading
            .map(|reading| (reading, now))
            .map_err(|error| refused_by_store("read", &error))
    }

    fn new_record(&self, message: &Message<'_>, story: Option<Move>, now: Millis) -> NewRecord {
        let attempt = self.fresh_token();
        let story = message
            .snapshot
            .as_ref()
            .zip(story)
            .map(|(snapshot, moved)| StoryMove {
                key: snapshot.story.clone(),
                story_id: snapshot.story_id.to_owned(),
                read: moved.read,
                state: moved.state,
                version: attempt, // it only has to be new
            });
        NewRecord {
            key: message.key.clone(),
            record: Record {
                content_hash: message.content_hash,
                state: RecordState::Recorded,
                recorded_at: now,
                attempt,
                story: message.snapshot.as_ref().map(|s| s.story.digest),
                producer: message.attributes.producer_id.clone(),
                published_at: None,
                first_recorded_at: None,
                expires_at: now.plus(RECORD_LIFETIME),
            },
            story,
            now,
            window: self.settings.window,
        }
    }

    /// RECORD, PUBLISH and MARK at once. Nothing is ever left in flight, so a retry need not wait.
    async fn record_and_publish(
        &self,
        engine: &dyn PublishTransaction,
        message: &Message<'_>,
        new: NewRecord,
        deadline: Millis,
    ) -> Result<Outcome, Refusal> {
        let claim = Claim {
            attempt: new.record.attempt,
            until: new.now.plus(self.settings.publish_limit).min(deadline),
        };
        let story_epoch = story_epoch(&new);
        let publication = message.publication(claim, story_epoch);
        let recorded = engine.record_and_publish(new, publication).await;
        match recorded.inspect_err(|_| self.notify(BusEvent::PublicationFailed)) {
            Ok(Recorded::Done) => {
                self.notify(BusEvent::Published);
                Ok(Outcome::Published { story_epoch })
            }
            Ok(Recorded::Known(record)) => Ok(Outcome::Known(record)),
            Ok(Recorded::StoryMoved) => Ok(Outcome::StoryMoved),
            Err(StoreError::Unknown { reason }) => {
                tracing::error!(reason, message_id = %message.key.message_id, "outcome of the publication unknown");
                Err(publish_failed(1))
            }
            Err(error) => Err(refused_by_store("record", &error)),
        }
    }

    /// RECORD.
    async fn record(
        &self,
        message: &Message<'_>,
        reading: &Reading,
        new: &NewRecord,
    ) -> Result<Outcome, Refusal> {
        let put_back = new.story.as_ref().map(|moved| PutBack {
            key: moved.key.clone(),
            version: moved.version,
            story: reading.story.as_ref().map(|read| Story {
                version: self.fresh_token(),
                ..read.clone()
            }),
        });
        let held = Held {
            attempt: new.record.attempt,
            recorded_at: new.now,
            origin: Origin::First(Box::new(put_back)),
            story_epoch: story_epoch(new),
        };
        match self.ports.ledger.record(new).await {
            Ok(Recorded::Done) => Ok(Outcome::Held(held)),
            Ok(Recorded::Known(record)) => Ok(Outcome::Known(record)),
            Ok(Recorded::StoryMoved) => Ok(Outcome::StoryMoved),
            Err(error @ StoreError::Unknown { .. }) => {
                Err(self.abandon(message, held, "record", &error).await)
            }
            Err(error) => Err(refused_by_store("record", &error)),
        }
    }

    /// CLAIM. `None` when a rival was faster.
    async fn take_over(&self, message: &Message<'_>, takeover: Takeover) -> Result<Option<Held>, Refusal> {
        let Takeover {
            read, former, story, ..
        } = takeover;
        let (attempt, now) = (self.fresh_token(), self.ports.clock.now());
        let claim = NewClaim {
            key: message.key.clone(),
            read,
            attempt,
            story,
            now,
            expires_at: now.plus(RECORD_LIFETIME),
        };
        let held = Held {
            attempt,
            recorded_at: now,
            origin: Origin::Republish { former },
            story_epoch: None,
        };
        match self.ports.ledger.claim(&claim).await {
            Ok(Written::Done) => Ok(Some(held)),
            Ok(Written::Lost) => Ok(None),
            Err(error @ StoreError::Unknown { .. }) => {
                Err(self.abandon(message, held, "claim", &error).await)
            }
            Err(error) => Err(refused_by_store("claim", &error)),
        }
    }

    /// A RECORD or CLAIM of unknown outcome: nothing is published, it is taken back once.
    async fn abandon(
        &self,
        message: &Message<'_>,
        held: Held,
        operation: &'static str,
        error: &StoreError,
    ) -> Refusal {
        tracing::warn!(operation, %error, message_id = %message.key.message_id, "outcome unknown, taking it back");
        let taken_back = self.take_back(message, &held).await;
        self.publish_failed(&held, taken_back)
    }

    /// PUBLISH with the claim in our hands, then MARK; or, when it surely failed, REMOVE or GIVE BACK.
    async fn deliver(
        &self,
        message: &Message<'_>,
        held: Held,
        tolerated: Vec<Violation>,
        deadline: Millis,
    ) -> Result<Published, Refusal> {
        let claim = Claim {
            attempt: held.attempt,
            until: held.recorded_at.plus(self.settings.publish_limit),
        };
        let publication = message.publication(claim, held.story_epoch);
        let end = publication.claim.until.min(deadline);
        // when the first call began that may have published
        let mut may_be_published = None;
        let mut pause = FIRST_PAUSE;
        // A call begins only if it would end in time: a slow attempt never publishes after a retry took over.
        loop {
            let began = self.ports.clock.now();
            if began.plus(self.settings.publish_timeout) > end {
                tracing::error!(
                    needed = ?self.settings.publish_timeout,
                    left_of_request = ?began.until(deadline),
                    left_of_claim = ?began.until(publication.claim.until),
                    message_id = %message.key.message_id,
                    "publish failed: too little time is left for a call to the topic"
                );
                break;
            }
            let timeout = match may_be_published {
                None => self.settings.publish_timeout.min(FIRST_CALL),
                Some(_) => self.settings.publish_timeout,
            };
            let published = self.ports.topic.publish(&publication, timeout).await;
            match published.inspect_err(|_| self.notify(BusEvent::PublicationFailed)) {
                Ok(()) => {
                    self.notify(BusEvent::Published);
                    let published_at = held.published_at(may_be_published.unwrap_or(began));
                    self.mark(message, &held, published_at).await;
                    return Ok(accepted(message, tolerated, held.story_epoch));
                }
                Err(PublishError::Refused { reason, retryable }) => {
                    tracing::error!(reason, retryable, message_id = %message.key.message_id, "publication refused");
                    if !retryable {
                        break;
                    }
                }
                Err(PublishError::Unknown { reason }) => {
                    tracing::error!(reason, message_id = %message.key.message_id, "outcome of the publication unknown");
                    may_be_published.get_or_insert(began);
                }
            }
            self.ports.clock.sleep(self.spread(pause)).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        let taken_back = may_be_published.is_none() && self.take_back(message, &held).await;
        Err(self.publish_failed(&held, taken_back))
    }

    /// MARK. Whatever comes of it, the message is published and the answer stands: a retry past its window
    /// takes over a record that was left unmarked.
    async fn mark(&self, message: &Message<'_>, held: &Held, published_at: Millis) {
        let mut pause = FIRST_PAUSE;
        let end = held.recorded_at.plus(self.settings.publish_limit);
        loop {
            let now = self.ports.clock.now();
            let marking = Marking {
                key: message.key.clone(),
                attempt: held.attempt,
                published_at,
                now,
                expires_at: now.plus(RECORD_LIFETIME),
            };
            match self.ports.ledger.mark(&marking).await {
                Ok(Written::Done) => return,
                Ok(Written::Lost) => {
                    tracing::warn!(message_id = %message.key.message_id, "published, but another attempt holds the record");
                    return;
                }
                Err(error) => {
                    tracing::error!(%error, message_id = %message.key.message_id, "published, but not marked");
                    if matches!(error, StoreError::Internal { .. })
                        || self.ports.clock.now().plus(pause) >= end
                    {
                        return;
                    }
                }
            }
            self.ports.clock.sleep(self.spread(pause)).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// REMOVE or GIVE BACK. Whether the message is free again for a retry at once.
    async fn take_back(&self, message: &Message<'_>, held: &Held) -> bool {
        let now = self.ports.clock.now();
        let key = message.key.clone();
        let written = match &held.origin {
            Origin::First(put_back) => {
                let removal = Removal {
                    key,
                    attempt: held.attempt,
                    story: (**put_back).clone(),
                    now,
                    window: self.settings.window,
                };
                self.ports.ledger.remove(&removal).await
            }
            Origin::Republish { former } => {
                let give_back = GiveBack {
                    key,
                    attempt: held.attempt,
                    new_attempt: self.fresh_token(),
                    recorded_at: *former,
                    now,
                };
                self.ports.ledger.give_back(&give_back).await
            }
        };
        match written {
            // Lost: there is nothing of ours (any more).
            Ok(Written::Done | Written::Lost) => true,
            Err(error) => {
                tracing::error!(%error, message_id = %message.key.message_id, "claim not taken back; it ends with its window");
                false
            }
        }
    }

    fn publish_failed(&self, held: &Held, taken_back: bool) -> Refusal {
        let now = self.ports.clock.now();
        let after = if taken_back {
            1
        } else {
            now.retry_after(held.recorded_at.plus(self.settings.window))
        };
        publish_failed(after)
    }
}

/// What RECORD came to.
enum Outcome {
    Published { story_epoch: Option<u64> },
    Held(Held),
    Known(Record),
    StoryMoved,
}

fn story_epoch(new: &NewRecord) -> Option<u64> {
    new.story.as_ref()?.state.epoch()
}

fn duplicate(message: &Message<'_>, story_epoch: Option<u64>) -> Published {
    Published::Duplicate(Duplicate {
        accepted: true,
        duplicate: true,
        message_id: message.message_id.to_owned(),
        story_epoch,
    })
}

fn accepted(message: &Message<'_>, tolerated: Vec<Violation>, story_epoch: Option<u64>) -> Published {
    Published::Accepted(Accepted {
        story_epoch: story_epoch.filter(|_| message.wants_epoch()),
        ..acceptance(message, tolerated)
    })
}

fn acceptance(message: &Message<'_>, tolerated: Vec<Violation>) -> Accepted {
    Accepted {
        accepted: true,
        message_id: message.message_id.to_owned(),
        message_type: message.attributes.message_type.clone(),
        family: message.attributes.family.clone(),
        tolerated,
        dry_run: false,
        story_epoch: None,
    }
}
