//! Lookups that both the operations and the operators' views need.

use storybus_json::Document;
use storybus_protocol::id::{ConnectionKind, MessageId, WorkspaceId};
use storybus_protocol::{StoryType, rule};
use storybus_som::story::Title;

use super::admin::{Page, PageBuilder, not_a_place};
use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Order, Position};
use crate::domain::connection::Connection;
use crate::domain::envelope::read_story_type;
use crate::domain::record::StoryKey;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ports::StoreError;
use crate::ports::archive::HeadQuery;
use crate::ports::snapshots::unless_damaged;
use crate::ports::stories::NamedStory;

/// How many consumers are read at a time.
const CONSUMERS: usize = 200;
/// How many of a story's newest messages are searched for its kill.
const MESSAGES_FOR_TAKEDOWN: usize = 50;

/// `404 message.not_found`.
pub fn message_not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::MESSAGE_NOT_FOUND,
        "the bus knows no such message in this workspace: it was never accepted, or longer ago than the archive reaches",
    )
}

impl Bus {
    /// All consumers of a workspace.
    pub async fn consumers_of(&self, workspace: &WorkspaceId) -> Result<Vec<Connection>, Refusal> {
        self.read_consumers(workspace)
            .await
            .map_err(|e| refused_by_store("connections.list", &e))
    }

    pub(crate) async fn read_consumers(
        &self,
        workspace: &WorkspaceId,
    ) -> Result<Vec<Connection>, StoreError> {
        let mut consumers: Vec<Connection> = Vec::new();
        loop {
            let after = consumers.last().map(|c| c.id.clone());
            let more = self
                .ports
                .connections
                .list(
                    Some(workspace),
                    ConnectionKind::Consumer,
                    after.as_ref(),
                    CONSUMERS,
                )
                .await?;
            let full = more.len() == CONSUMERS;
            consumers.extend(more);
            if !full {
                return Ok(consumers);
            }
        }
    }

    /// A message, if the archive has it.
    pub async fn message_find(
        &self,
        workspace: &WorkspaceId,
        id: MessageId,
    ) -> Result<Option<Archived>, Refusal> {
        let refused = |e| refused_by_store("message_get", &e);
        match self
            .ports
            .archive
            .find(workspace, id)
            .await
            .map_err(refused)?
            .first()
        {
            Some(head) => self
                .ports
                .archive
                .get(workspace, &head.position)
                .await
                .map_err(refused),
            None => Ok(None),
        }
    }

    /// Up to `limit` stories of a workspace, the one begun last first, behind the place `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub async fn story_list(
        &self,
        workspace: &WorkspaceId,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<NamedStory>, Refusal> {
        let after = after.map(|text| Position(text.to_owned()));
        if after.as_ref().is_some_and(|p| !self.ports.stories.is_position(p)) {
            return Err(not_a_place());
        }
        let mut page = PageBuilder::new(limit);
        while let Some(count) = page.next() {
            let behind = page.last().map(|story: &NamedStory| &story.position);
            let found = self
                .ports
                .stories
                .list(workspace, behind.or(after.as_ref()), count)
                .await;
            page.add(found.map_err(|e| refused_by_store("story_list", &e))?, weight);
        }
        Ok(page.page(|story| story.position.0.clone()))
    }

    /// Takes the title out of a story. For one that an earlier release has stored, the title and the id come
    /// from the archive.
    pub async fn take_title(
        &self,
        workspace: &WorkspaceId,
        named: &mut NamedStory,
    ) -> Result<Title, Refusal> {
        let mut title = named.story.state.take_title();
        if title.is_none()
            && let Some(snapshot) = self.message_find(workspace, named.story.head).await?
        {
            let document = Document::parse(&snapshot.body).ok();
            title = document.and_then(|document| document.root().get("payload").map(Title::of));
            named.story_id = named.story_id.take().or(snapshot.head.about.story_id);
        }
        Ok(title.unwrap_or_default())
    }

    /// Whether an archived story was killed or spiked first, as far as its newest messages tell.
    pub async fn was_taken_down_before_archiving(&self, key: &StoryKey) -> Result<bool, StoreError> {
        let archive = &self.ports.archive;
        let query = HeadQuery::Story(key.digest, None, Order::NewestFirst, None);
        let mut heads = archive
            .heads(&key.workspace, query, MESSAGES_FOR_TAKEDOWN)
            .await?;
        heads.retain(|head| head.attributes.is_snapshot());
        for head in heads {
            let snapshot = unless_damaged(archive.get(&key.workspace, &head.position).await)?;
            match snapshot.and_then(|it| read_story_type(&it.body)) {
                Some(StoryType::Archived) => {}
                other => return Ok(other.is_some_and(StoryType::is_takedown)),
            }
        }
        Ok(false)
    }
}

/// What a story weighs in a page: what is read of it, more than what is shown.
fn weight(named: &NamedStory) -> usize {
    named.story_id.as_ref().map_or(0, String::len) + named.story.state.weight()
}
