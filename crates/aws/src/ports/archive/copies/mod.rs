//! Delivers the messages that SNS may miss while a consumer's filter is [settling](crate::settling).
//!
//! The archive's subscription has no filter. So the archiver sends a *copy* of each matching message
//! to the consumer's queue, with SNS's message group and deduplication id. For five minutes, SQS
//! keeps only the first of the two, whichever that is.
//! <https://docs.aws.amazon.com/sns/latest/dg/fifo-message-dedup.html>
//!
//! Events are always copied. The copy of a snapshot must not land behind a newer snapshot that SNS
//! has delivered, so snapshots follow three rules:
//!
//! 1. A snapshot is *withheld* if a newer one of its story is published. Only the archiver's turn
//!    for that one shows whether it matches the filter. If it does, it replaces the withheld one.
//! 2. When the archiver reaches the story's newest snapshot, it sends what is withheld.
//! 3. A newer snapshot can still arrive between that check and the send. The sequence numbers of
//!    SQS show this when the newer one is copied, and it is then sent once more.
//!
//! The archive's queue gives a story's messages to one archiver at a time, in order. If that
//! archiver fails, the messages come again, and every step here can be repeated.

mod ledger_check;
mod note;
mod send;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::envelope::{is_takedown, read_story_type};
use storybus_core::domain::message::Attributes;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_protocol::StoryType;
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use tokio::sync::Semaphore;

use self::ledger_check::Standing;
use self::note::{Note, Withheld};
use self::send::{Envelope, Sender};
use super::place::Place;
use crate::arrived::Arrived;
use crate::clients::Aws;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;
use crate::erasures::RecentErasures;
use crate::pace;
use crate::settling::{FILTER_SETTLES_IN, Settling};

/// How long after a settling period the archiver still looks for withheld snapshots. If it lags,
/// the snapshot that releases one can be published after the period.
const NOTES_READ_FOR: Duration = Duration::from_secs(24 * 3600);
/// How long SNS gets to deliver a withheld snapshot itself, before later messages of its group are
/// copied. SNS serves the subscriptions independently, so those copies could otherwise overtake it.
const TIME_FOR_SNS: Duration = Duration::from_secs(5);
/// The most concurrent sends of one process. Lambda allows it 1,024 open files.
const SENDS_AT_ONCE: usize = 50;

/// A message that came from its topic, and is archived.
pub(super) struct Stored<'a> {
    pub(super) message: &'a Arrived,
    pub(super) attributes: Attributes,
    pub(super) place: Place,
    /// The digest of the story's id, if the message is a snapshot.
    pub(super) story: Option<[u8; 16]>,
}

pub(super) struct Copier {
    aws: Aws,
    sends: Semaphore,
}

/// What is read once for a workspace's messages in a batch.
struct Context<'a> {
    aws: &'a Aws,
    workspace: &'a WorkspaceId,
    periods: Vec<Settling>,
    consumers: Vec<Connection>,
    notes: HashMap<[u8; 16], Note>,
    erasures: RecentErasures,
}

impl Copier {
    pub(super) fn new(aws: Aws) -> Self {
        Self {
            aws,
            sends: Semaphore::new(SENDS_AT_ONCE),
        }
    }

    /// Copies the messages of some message groups of a workspace, and returns a result for each
    /// group. An error comes from DynamoDB. A broken queue causes none (`send.rs`).
    pub(super) async fn copy(
        &self,
        workspace: &WorkspaceId,
        groups: &[&[Stored<'_>]],
    ) -> Vec<Result<(), StoreError>> {
        let context = match self.context(workspace, groups).await {
            Ok(Some(context)) => context,
            other => return vec![other.map(drop); groups.len()],
        };
        let sender = || Sender::new(&self.aws, &self.sends);
        join_all(groups.iter().map(|group| context.copy_group(sender(), group))).await
    }

    /// `None` if no consumer needs a copy, which usually takes one read. Nothing is cached, because
    /// a change must apply to the very next message.
    async fn context<'a>(
        &'a self,
        workspace: &'a WorkspaceId,
        groups: &[&[Stored<'_>]],
    ) -> Result<Option<Context<'a>>, StoreError> {
        let (aws, messages) = (&self.aws, Vec::from_iter(groups.iter().copied().flatten()));
        let Some(oldest) = messages.iter().map(|it| it.place.at).min() else {
            return Ok(None);
        };
        let mut periods = aws
            .settling_since(workspace, oldest.minus(NOTES_READ_FOR))
            .await?;
        if periods.is_empty() {
            return Ok(None);
        }
        periods.retain(|period| messages.iter().any(|it| period.covers(it.place.at)));
        let stories = BTreeSet::from_iter(messages.iter().filter_map(|it| it.story));
        let notes = try_join_all(stories.iter().map(|story| Note::load(aws, workspace, story))).await?;
        let mut ids = BTreeSet::from_iter(periods.iter().map(|period| &period.consumer));
        ids.extend(notes.iter().flat_map(|note| note.0.keys()));
        if ids.is_empty() {
            return Ok(None);
        }
        let wanted = ids.into_iter().map(|id| keys::connection(id.as_str())).collect();
        let (items, erasures) = futures::try_join!(aws.items(wanted), aws.recent_erasures(workspace))?;
        let consumers = items.iter().map(|item| item.need_json("doc"));
        Ok(Some(Context {
            aws,
            workspace,
            periods,
            consumers: consumers.collect::<Result<_, _>>()?,
            notes: stories.into_iter().zip(notes).collect(),
            erasures,
        }))
    }
}

impl Context<'_> {
    async fn copy_group(&self, sender: Sender<'_>, group: &[Stored<'_>]) -> Result<(), StoreError> {
        let mut notes = HashMap::new();
        for (index, stored) in group.iter().enumerate() {
            let Some(story) = stored.story else {
                self.copy_event(&sender, stored).await?;
                continue;
            };
            let saved = self.notes.get(&story).cloned().unwrap_or_default();
            let note = notes.entry(story).or_insert_with(|| saved.clone());
            let is_withheld = self.withhold(stored, note);
            let is_last = group[index + 1..].iter().all(|later| later.story != Some(story));
            let is_released = is_last && self.release(&sender, stored, story, note).await?;
            if is_withheld && !is_released {
                let delivered_by = stored.message.sent_at.plus(TIME_FOR_SNS);
                pace::rest(pace::now_millis().until(delivered_by).min(TIME_FOR_SNS)).await;
            }
            if is_last && *note != saved {
                note.save(self.aws, self.workspace, &story).await?;
            }
        }
        Ok(())
    }

    fn is_settling(&self, consumer: &ConnectionId, published_at: Millis) -> bool {
        let mut periods = self.periods.iter();
        periods.any(|period| period.consumer == *consumer && period.covers(published_at))
    }

    async fn copy_event(&self, sender: &Sender<'_>, event: &Stored<'_>) -> Result<(), StoreError> {
        // A receive recognises an erased message by the time at which it entered the queue, which is
        // later for a copy.
        let queued = event.message.queued(event.place.message_id, &event.attributes);
        if self.erasures.cover(self.aws, queued, pace::now_millis()).await? {
            return Ok(());
        }
        let envelope = Envelope::of_arrived(event.message);
        let consumers = self.consumers.iter();
        let takers = consumers.filter(|it| self.is_settling(&it.id, event.place.at) && took(it, event));
        join_all(takers.map(|it| sender.send(&it.id, &envelope))).await;
        Ok(())
    }

    /// Enters a snapshot in the note for each consumer that needs it, in place of older ones. Returns
    /// whether there is such a consumer.
    fn withhold(&self, snapshot: &Stored<'_>, note: &mut Note) -> bool {
        let body = snapshot.message.body.as_bytes();
        let (is_takedown, story_type) = (is_takedown(body), read_story_type(body));
        let mut is_withheld = false;
        for consumer in &self.consumers {
            if !self.is_settling(&consumer.id, snapshot.place.at) && !note.0.contains_key(&consumer.id) {
                continue;
            }
            if took(consumer, snapshot) {
                let withheld = &mut note.0.entry(consumer.id.clone()).or_default().withheld;
                // Archiving takes no story down, so it does not replace a kill or a spike.
                withheld.retain(|it| it.is_takedown && story_type == Some(StoryType::Archived));
                withheld.push(Withheld {
                    place: snapshot.place.text(),
                    is_takedown,
                });
                is_withheld = true;
            } else if is_takedown
                && self.may_leak(consumer, snapshot)
                && let Some(entry) = note.0.get_mut(&consumer.id)
            {
                // A live snapshot behind that kill would bring the story back.
                entry.withheld.retain(|it| it.is_takedown);
            }
        }
        is_withheld
    }

    /// Whether a former filter may let a message through to the consumer.
    fn may_leak(&self, consumer: &Connection, stored: &Stored<'_>) -> bool {
        let Role::Consumer(role) = &consumer.role else {
            return false;
        };
        // A pull or a push drops such a message as soon as it knows the new filter (`queues/barred.rs`).
        let delay = match consumer.has_direct_reader() {
            true => FILTER_SETTLES_IN,
            false => self.aws.cache_time,
        };
        role.may_have_taken(&stored.attributes, stored.place.at.minus(delay), stored.place.at)
    }

    /// Sends the withheld snapshots, unless a newer snapshot than `last` will come to the archiver.
    /// Returns `false` if they stay withheld.
    async fn release(
        &self,
        sender: &Sender<'_>,
        last: &Stored<'_>,
        digest: [u8; 16],
        note: &mut Note,
    ) -> Result<bool, StoreError> {
        if note.0.is_empty() {
            return Ok(true);
        }
        let workspace = self.workspace.clone();
        let (story, id) = (StoryKey { workspace, digest }, last.place.message_id);
        match ledger_check::standing(self.aws, &story, id).await? {
            Standing::Followed => return Ok(false),
            Standing::Erased => note.0.clear(),
            Standing::Last => {}
        }
        let mut envelopes = HashMap::from([(last.place.text(), Some(Envelope::of_arrived(last.message)))]);
        for withheld in note.0.values().flat_map(|entry| &entry.withheld) {
            if !envelopes.contains_key(&withheld.place) {
                let archived = Envelope::of_archived(self.aws, self.workspace, &withheld.place).await?;
                envelopes.insert(withheld.place.clone(), archived);
            }
        }
        let envelopes = &envelopes;
        join_all(note.0.iter_mut().map(|(consumer, entry)| async move {
            for withheld in std::mem::take(&mut entry.withheld) {
                if let Some(Some(envelope)) = envelopes.get(&withheld.place) {
                    entry.last_sent = sender.send_behind(consumer, envelope, entry.last_sent).await;
                }
            }
        }))
        .await;
        // The ledger has a snapshot before SNS does. So if the head is unchanged, none was overtaken.
        note.0.retain(|_, entry| entry.last_sent.is_some());
        if !note.0.is_empty() && ledger_check::is_head(self.aws, &story, id).await? {
            note.0.clear();
        }
        Ok(true)
    }
}

/// Whether the consumer existed when the message was published, and its filter then matched it.
fn took(consumer: &Connection, stored: &Stored<'_>) -> bool {
    let (Role::Consumer(role), at) = (&consumer.role, stored.place.at) else {
        return false;
    };
    // After many changes, the filter of that time is forgotten.
    let took = role.took(&stored.attributes, at, Duration::ZERO);
    consumer.created_at <= at && took.unwrap_or_else(|| role.filter.matches(&stored.attributes))
}
