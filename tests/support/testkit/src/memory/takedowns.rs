//! The list of open takedowns.

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::blank_takedown::BlankTakedown;
use storybus_core::domain::message::{About, Claim, Publication};
use storybus_core::domain::open_takedown::OpenTakedown;
use storybus_core::domain::record::{StoryKey, Token};
use storybus_core::ports::ledger::{NewRecord, Written};
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::ports::topic::DEDUPLICATION;
use storybus_core::ports::{StoreError, Takedowns};
use storybus_protocol::id::WorkspaceId;

use super::{Memory, State, position};

impl State {
    pub(super) fn open_takedown(&mut self, new: &NewRecord) {
        if let (Some(moved), Some(unexamined)) = (&new.story, new.opens_takedown()) {
            let absent = || OpenTakedown::absent(moved.key.clone());
            let entry = self.takedowns.entry(moved.key.clone()).or_insert_with(absent);
            entry.version = Some(moved.version);
            entry.unexamined = entry.unexamined.max(Some(unexamined));
        }
    }
}

#[async_trait]
impl Takedowns for Memory {
    async fn list(&self, query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError> {
        let is_wanted = |entry: &&OpenTakedown| {
            query
                .workspace
                .as_ref()
                .is_none_or(|it| *it == entry.story.workspace)
                && (!query.only_unexamined || entry.unexamined.is_some())
                && query.after.as_ref() < Some(&entry.story)
        };
        let state = self.lock();
        Ok(state
            .takedowns
            .values()
            .filter(is_wanted)
            .take(query.limit)
            .cloned()
            .collect())
    }

    async fn get(&self, stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError> {
        let state = self.lock();
        let entry = |key: &StoryKey| {
            state
                .takedowns
                .get(key)
                .cloned()
                .unwrap_or_else(|| OpenTakedown::absent(key.clone()))
        };
        Ok(stories.iter().map(entry).collect())
    }

    async fn write(&self, entries: &[OpenTakedown], version: Token) -> Result<Vec<Written>, StoreError> {
        let mut state = self.lock();
        let written = entries.iter().map(|entry| {
            if state.takedowns.get(&entry.story).and_then(|it| it.version) != entry.version {
                return Written::Lost;
            }
            let stored = OpenTakedown {
                version: Some(version),
                ..entry.clone()
            };
            match entry.is_closed() {
                true => state.takedowns.remove(&entry.story),
                false => state.takedowns.insert(entry.story.clone(), stored),
            };
            Written::Done
        });
        Ok(written.collect())
    }

    async fn archive(
        &self,
        workspace: &WorkspaceId,
        blanks: &[BlankTakedown],
    ) -> Result<Vec<Position>, StoreError> {
        let (mut state, now) = (self.lock(), self.clock.now());
        let positions = blanks.iter().map(|blank| {
            let known = state.archive.iter().find(|it| {
                let head = &it.message.head;
                (&it.workspace, head.message_id) == (workspace, blank.message_id)
                    && now < head.published_at.plus(DEDUPLICATION)
            });
            if let Some(known) = known {
                return known.message.head.position.clone();
            }
            let publication = Publication {
                workspace: workspace.clone(),
                message_id: blank.message_id,
                correlation_id: blank.correlation_id,
                story: None,
                body: blank.body.clone(),
                attributes: blank.attributes.clone(),
                about: About::of_message(&blank.body, &blank.attributes),
                claim: Claim {
                    attempt: Token([0; 16]),
                    until: now,
                },
            };
            let number = state.number();
            state.archive(number, &publication, now);
            position(number)
        });
        Ok(positions.collect())
    }
}
