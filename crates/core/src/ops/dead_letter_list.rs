//! A look at the dead letters of a consumer.

use futures::future::try_join_all;
use storybus_json::Document;
use storybus_protocol::admin::Takedown;
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::{Action, ReadQueue, ViewQueue};
use storybus_som::story::Title;

use crate::domain::dead_letter::{DeadLetter, DeadLetterHead};
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::dead_letters::DeadLetterLimits;

/// Bytes of bodies in one page, unless one dead letter alone has more.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// Some dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterPage {
    /// In the order of their arrival in the queue.
    pub letters: Vec<DeadLetter>,
    /// For each of them, whether it is an outdated snapshot.
    pub outdated: Vec<bool>,
    /// Give it back as `after` to read on; `None` when there is no more.
    pub next: Option<String>,
}

/// A dead letter in a list.
pub struct DeadLetterSummary {
    /// Its id and cause.
    pub letter: DeadLetterHead,
    /// The type of its message.
    pub message_type: String,
    /// Its headline, if the caller may read it.
    pub headline: Option<String>,
    /// Whether a redrive has taken it.
    pub is_moving: bool,
    /// Whether its story has accepted a newer snapshot.
    pub is_outdated: bool,
    /// Whether it kills or spikes its story.
    pub takedown: Option<Takedown>,
}

impl QueueHandle<ReadQueue> {
    /// Looks at up to `max` dead letters of a consumer, behind the place `after`, without taking them; with a message, at that one's alone.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub async fn dead_letter_list(
        &self,
        message: Option<MessageId>,
        after: Option<&str>,
        max: usize,
    ) -> Result<DeadLetterPage, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let after = bus.dead_letter_position(after)?;
        let queue = &self.key;
        let limits = DeadLetterLimits {
            letters: max,
            bytes: PAGE_BYTES,
        };
        let letters = &bus.ports.dead_letters;
        let listed = letters.list(queue, message, after.as_ref(), limits).await;
        let (letters, more) = listed.map_err(|e| refused_by_store("dead_letter_list", &e))?;
        let next = letters
            .last()
            .filter(|_| more)
            .map(|letter| letter.position.0.clone());
        let outdated = bus.dead_letters_outdated(&queue.workspace, &letters).await?;
        Ok(DeadLetterPage {
            letters,
            outdated,
            next,
        })
    }
}

impl QueueHandle<ViewQueue> {
    /// Describes some of a consumer's dead letters.
    pub async fn dead_letter_summaries(
        &self,
        letters: Vec<DeadLetterHead>,
    ) -> Result<Vec<DeadLetterSummary>, Refusal> {
        let (bus, queue) = (&self.caller.bus, &self.key);
        let may_read = self.caller.may(Action::ReadQueue, queue.workspace.as_str());
        let summaries = letters.into_iter().map(|letter| async move {
            // On AWS this asks an index, which may lack a letter for a second.
            let whole = bus.dead_letters_of(queue, letter.message_id).await?.pop();
            let outdated = bus
                .dead_letters_outdated(&queue.workspace, whole.as_slice())
                .await?;
            let readable = whole.as_ref().filter(|_| may_read);
            let document = readable.and_then(|whole| Document::parse(&whole.body).ok());
            Ok(DeadLetterSummary {
                letter,
                message_type: whole
                    .as_ref()
                    .map_or("message", |whole| &whole.attributes.message_type)
                    .to_owned(),
                headline: document.and_then(|document| Title::of(document.root().get("payload")?).headline),
                is_moving: whole.as_ref().is_some_and(|whole| whole.taken_by.is_some()),
                is_outdated: outdated.contains(&true),
                takedown: whole.as_ref().and_then(DeadLetter::takedown),
            })
        });
        try_join_all(summaries).await
    }
}
