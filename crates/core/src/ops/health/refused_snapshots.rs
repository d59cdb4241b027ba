//! Which stories' newest snapshots were refused.

use futures::future::try_join_all;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::id::WorkspaceId;

use crate::bus::Bus;
use crate::domain::record::{RecordKey, StoryKey};
use crate::ports::StoreError;

/// A story that a refusal marks.
pub(crate) struct RefusedStory {
    pub(crate) story: Option<crate::ports::stories::NamedStory>,
    pub(crate) refused: RefusedSnapshot,
}

impl Bus {
    /// All stories of a workspace that a refusal marks.
    pub(crate) async fn refused_stories(
        &self,
        workspace: &WorkspaceId,
        _only_endings: bool,
    ) -> Result<Vec<RefusedStory>, StoreError> {
        let digests = self.open_refusals(workspace).await?.digests();
        let marks = self.refused_snapshots(workspace, &digests).await?;
        let mut marked = Vec::new();
        for (digest, refused) in digests.into_iter().zip(marks) {
            if let Some(refused) = refused {
                let key = StoryKey {
                    workspace: workspace.clone(),
                    digest,
                };
                marked.push(RefusedStory {
                    story: self.ports.stories.get(&key).await?,
                    refused,
                });
            }
        }
        Ok(marked)
    }

    /// For each of these stories, the refusal that followed its last accepted snapshot.
    pub(crate) async fn refused_snapshots(
        &self,
        workspace: &WorkspaceId,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Option<RefusedSnapshot>>, StoreError> {
        let open = &self.open_refusals(workspace).await?;
        let checks = stories.iter().map(|&digest| async move {
            let Some(refused) = open.story(digest) else {
                return Ok(None);
            };
            let key = StoryKey {
                workspace: workspace.clone(),
                digest,
            };
            Ok(self.is_newest(&key, refused).await?.then(|| refused.clone()))
        });
        try_join_all(checks).await
    }

    /// Asks the ledger, which does not lag, and whose times are those of the request.
    async fn is_newest(&self, key: &StoryKey, refused: &RefusedSnapshot) -> Result<bool, StoreError> {
        let Some(named) = self.ports.stories.get(key).await? else {
            return Ok(true);
        };
        if named.story.state.is_erased() {
            return Ok(false);
        }
        let head = RecordKey {
            workspace: key.workspace.clone(),
            message_id: named.story.head,
        };
        let reading = self.ports.ledger.read(&head, None, self.ports.clock.now());
        let accepted_at = match reading.await?.record {
            Some(record) => Some(record.recorded_at),
            None => {
                let publications = self.ports.archive.find(&head.workspace, head.message_id);
                publications.await?.first().map(|head| head.published_at)
            }
        };
        Ok(accepted_at < Some(refused.at))
    }
}
