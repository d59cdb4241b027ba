//! DEAD LETTERS by cause: counts, finds, exports and deletes them. A redrive is a [job](super::jobs).

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use storybus_protocol::admin::{DeadLettersDeleted, RedrivePreview, Takedowns};
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::{ControlQueue, ReadQueue, ViewQueue};

use super::admin::{Page, details, not_a_place, refuse_faults, refused_by_registry};
use super::jobs::{DeadLetterSelection as _, DryRun, RedriveMembers, redrive_work};
use super::losses::{PREVIEW_MESSAGES, PREVIEW_TIME, count_takedown};
use super::refused_by_store;
use super::scan::{CHUNK, Scan};
use crate::bus::Bus;
use crate::domain::archived::Position;
use crate::domain::dead_letter::{Cause, DeadLetter, DeadLetterFilter, DeadLetterHead};
use crate::domain::delivery::QueueKey;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::dead_letters::DeadLetterLimits;
use crate::ports::{Memo, StoreError};

/// How long one request deletes or exports. A gateway waits for 30 s.
const WORKING_TIME: Duration = Duration::from_secs(10);
/// The most bytes of an export. With base64, it must fit the 6 MB of a Lambda function's answer.
const EXPORT_BYTES: usize = 4_000_000;
/// A preview names so many outdated letters.
const PREVIEW_IDS: usize = 100;
const PART: DeadLetterLimits = DeadLetterLimits {
    letters: CHUNK,
    bytes: EXPORT_BYTES,
};

/// The dead letters that have one cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// The cause.
    pub cause: Cause,
    /// How many there are.
    pub count: usize,
    /// When the first became a dead letter.
    pub first_at: Millis,
    /// When the last did.
    pub last_at: Millis,
}

/// Groups dead letters by cause, the largest group first.
#[must_use]
pub fn groups(letters: &[DeadLetterHead]) -> Vec<Group> {
    let (mut groups, mut places) = (Vec::new(), HashMap::new());
    for letter in letters {
        let place = *places.entry(&letter.cause).or_insert_with(|| {
            groups.push(Group {
                cause: letter.cause.clone(),
                count: 0,
                first_at: letter.dead_at,
                last_at: letter.dead_at,
            });
            groups.len() - 1
        });
        let group = &mut groups[place];
        group.count += 1;
        group.first_at = group.first_at.min(letter.dead_at);
        group.last_at = group.last_at.max(letter.dead_at);
    }
    groups.sort_by_key(|group| Reverse(group.count));
    groups
}

impl Bus {
    pub(super) fn dead_letter_position(&self, text: Option<&str>) -> Result<Option<Position>, Refusal> {
        match text.map(|text| Position(text.to_owned())) {
            Some(position) if !self.ports.dead_letters.is_position(&position) => Err(not_a_place()),
            position => Ok(position),
        }
    }

    /// The dead letters of one message.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn dead_letters_of(
        &self,
        queue: &QueueKey,
        message: MessageId,
    ) -> Result<Vec<DeadLetter>, Refusal> {
        let listed = self
            .ports
            .dead_letters
            .list(queue, Some(message), None, PART)
            .await;
        Ok(listed.map_err(|e| refused_by_store("dead_letters_of", &e))?.0)
    }

    /// The wanted letters of the part after `after`. It moves `after` on, to `None` at the end.
    async fn next_letters(
        &self,
        queue: &QueueKey,
        after: &mut Option<Position>,
        is_wanted: impl Fn(&DeadLetterHead) -> bool,
    ) -> Result<Vec<DeadLetterHead>, StoreError> {
        let (mut heads, more) = self
            .ports
            .dead_letters
            .heads(queue, after.as_ref(), CHUNK)
            .await?;
        *after = heads.last().filter(|_| more).map(|head| head.position.clone());
        heads.retain(is_wanted);
        Ok(heads)
    }

    /// The same for letters that the consumer no longer needs. Only their bodies name their stories.
    async fn next_replaced_letters(
        &self,
        queue: &QueueKey,
        after: &mut Option<Position>,
        is_wanted: impl Fn(&DeadLetterHead) -> bool,
    ) -> Result<Vec<DeadLetterHead>, StoreError> {
        let listed = self.ports.dead_letters.list(queue, None, after.as_ref(), PART);
        let (mut letters, more) = listed.await?;
        *after = letters
            .last()
            .filter(|_| more)
            .map(|letter| letter.position.clone());
        letters.retain(|letter| is_wanted(&letter.head()));
        let replaced = self.replaced_for_consumer(queue, letters).await?;
        Ok(replaced.iter().map(DeadLetter::head).collect())
    }
}

/// Refuses the member that only a redrive has.
pub fn check_deletion(members: &RedriveMembers) -> Result<(), Refusal> {
    match members.skip_outdated {
        Some(_) => Err(Refusal::request_invalid(
            "/skip_outdated",
            "is not a member of this request",
        )),
        None => Ok(()),
    }
}

fn selection(
    members: &RedriveMembers,
    narrow: fn(&mut DeadLetterFilter),
) -> Result<impl Fn(&DeadLetterHead) -> bool, Refusal> {
    refuse_faults(members.faults())?;
    let mut filter = members.filter();
    narrow(&mut filter);
    let chosen = members.chosen();
    Ok(move |head: &DeadLetterHead| {
        filter.matches(head) && chosen.as_ref().is_none_or(|ids| ids.contains(&head.message_id))
    })
}

impl QueueHandle<ViewQueue> {
    /// As many dead letters after `after` as can be read at once, without their messages.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub async fn dead_letter_scan(&self, after: Option<&str>) -> Result<Page<DeadLetterHead>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let queue = &self.key;
        let mut after = bus.dead_letter_position(after)?;
        let (mut entries, mut scan) = (Vec::new(), Scan::begin(&*bus.ports.clock));
        loop {
            let listed = bus.ports.dead_letters.heads(queue, after.as_ref(), CHUNK).await;
            let (heads, more) = listed.map_err(|e| refused_by_store("dead_letter_scan", &e))?;
            let continues = scan.continues_after(heads.len());
            after = heads.last().filter(|_| more).map(|head| head.position.clone());
            entries.extend(heads);
            if after.is_none() || !continues {
                return Ok(Page {
                    entries,
                    next: after.map(|position| position.0),
                });
            }
        }
    }

    /// Counts the selected dead letters, the outdated snapshots and the kills among them, and the messages that
    /// their redrive would deliver. Writes nothing.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn redrive_preview(&self, members: &RedriveMembers) -> Result<RedrivePreview, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let selected = selection(members, |_| ())?;
        let queue = &self.key;
        let mut redrive = match members.only_outdated {
            Some(true) => None,
            _ => Some(DryRun::begin(bus, actor, &self.consumer, redrive_work(members))?),
        };
        let deadline = bus.ports.clock.now().plus(PREVIEW_TIME);
        let (mut preview, mut after, mut counted) = (RedrivePreview::default(), None, 0);
        let mut takedowns = Takedowns::default();
        while !preview.complete && counted < PREVIEW_MESSAGES && bus.ports.clock.now() < deadline {
            let listed = bus
                .ports
                .dead_letters
                .list(queue, None, after.as_ref(), PART)
                .await;
            let (mut letters, more) = listed.map_err(|e| refused_by_store("redrive_preview", &e))?;
            counted += letters.len();
            after = letters.last().map(|letter| letter.position.clone());
            letters.retain(|letter| selected(&letter.head()));
            if members.only_outdated == Some(true) {
                let replaced = bus.replaced_for_consumer(queue, letters).await;
                letters = replaced.map_err(|e| refused_by_store("redrive_preview", &e))?;
            }
            let outdated = bus.dead_letters_outdated(&queue.workspace, &letters).await?;
            for (letter, is_outdated) in letters.iter().zip(outdated) {
                // The copy of a job does not tell when its message was published.
                let published_at = letter.redelivery.is_none().then_some(letter.enqueued_at);
                count_takedown(&mut takedowns, &letter.attributes, &letter.body, published_at);
                preview.count += 1;
                preview.outdated += u64::from(is_outdated);
                if is_outdated && preview.outdated_message_ids.len() < PREVIEW_IDS {
                    preview.outdated_message_ids.push(letter.message_id);
                }
            }
            preview.complete = !more;
            if let Some(redrive) = &mut redrive {
                redrive.add_letters(letters).await;
            }
        }
        if let Some(redrive) = redrive {
            preview.total = Some(redrive.end_redrive(preview.complete).await);
        }
        takedowns.complete = preview.complete;
        preview.takedowns = Some(takedowns);
        Ok(preview)
    }
}

impl QueueHandle<ReadQueue> {
    /// The selected dead letters after `after` with their messages, up to 4 MB of them.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn dead_letter_export(
        &self,
        members: &RedriveMembers,
        after: Option<&str>,
    ) -> Result<Page<DeadLetter>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let selected = selection(members, |_| ())?;
        let queue = &self.key;
        let mut after = bus.dead_letter_position(after)?;
        let deadline = bus.ports.clock.now().plus(WORKING_TIME);
        let (mut entries, mut bytes) = (Vec::new(), 0);
        'full: while bus.ports.clock.now() < deadline {
            let listed = bus
                .ports
                .dead_letters
                .list(queue, None, after.as_ref(), PART)
                .await;
            let (letters, more) = listed.map_err(|e| refused_by_store("dead_letter_export", &e))?;
            for letter in letters {
                let head = letter.head();
                if selected(&head) {
                    bytes += letter.body.len();
                    if bytes > EXPORT_BYTES {
                        break 'full;
                    }
                    entries.push(letter);
                }
                after = Some(head.position);
            }
            if !more {
                return Ok(Page { entries, next: None });
            }
        }
        Ok(Page {
            entries,
            next: after.map(|position| position.0),
        })
    }
}

impl QueueHandle<ControlQueue> {
    /// Deletes the selected dead letters after `after`, except those that a redrive is moving. Their
    /// messages stay in the archive.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn dead_letter_delete(
        &self,
        members: &RedriveMembers,
        after: Option<&str>,
    ) -> Result<DeadLettersDeleted, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        check_deletion(members)?;
        // A deletion cannot be undone, so it spares the letters that have a reason.
        let selected = selection(members, |filter| filter.includes_handler_failures = false)?;
        let queue = &self.key;
        let mut after = bus.dead_letter_position(after)?;
        let subject = vec![queue.workspace.to_string(), queue.consumer.to_string()];
        let mut audit = Some(bus.audit_entry(actor, "dead_letters.delete", subject, details(members)));
        let (began, letters, mut count) = (bus.ports.clock.now(), &bus.ports.dead_letters, 0);
        // Earlier parts stay deleted, so a failure must not say that nothing was written.
        let failed = |error: StoreError| {
            refused_by_registry(
                "dead_letter_delete",
                &StoreError::Unknown {
                    reason: error.to_string(),
                },
            )
        };
        loop {
            let is_wanted = |head: &DeadLetterHead| head.dead_at <= began && selected(head);
            let part = match members.only_outdated {
                Some(true) => bus.next_replaced_letters(queue, &mut after, is_wanted).await,
                _ => bus.next_letters(queue, &mut after, is_wanted).await,
            };
            let heads = part.map_err(failed)?;
            if !heads.is_empty() {
                // The memos come first: a trace that says "unknown" too often is still true.
                let of_any = Memo::any_deleted_dead_letter(&queue.consumer);
                let expires_at = of_any.expires_at(began);
                let marks = heads
                    .iter()
                    .map(|head| Memo::deleted_dead_letter(&queue.consumer, head.message_id));
                let mut keys = Memo::keys(&Vec::from_iter(marks.chain([of_any])));
                keys.sort_unstable();
                keys.dedup();
                bus.ports
                    .memos
                    .put(&keys, &began.0.to_string(), expires_at)
                    .await
                    .map_err(failed)?;
                let positions: Vec<_> = heads.into_iter().map(|head| head.position).collect();
                count += letters
                    .delete(queue, &positions, audit.take().as_ref())
                    .await
                    .map_err(failed)?
                    .len();
            }
            if after.is_none() || began.until(bus.ports.clock.now()) >= WORKING_TIME {
                return Ok(DeadLettersDeleted {
                    deleted: count as u64,
                    next: after.map(|position| position.0),
                });
            }
        }
    }
}
