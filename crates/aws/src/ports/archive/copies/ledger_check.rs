//! Asks the ledger whether a snapshot is still the last published one of its story.

use std::time::Duration;

use storybus_core::domain::record::{RecordKey, RecordState, Story, StoryKey};
use storybus_core::ports::{Ledger as _, StoreError};
use storybus_protocol::id::MessageId;

use crate::clients::Aws;
use crate::dynamodb::keys;
use crate::pace;
use crate::ports::ledger::story;

/// How often the record of a snapshot that is being published is read, and the pause in between. A
/// publish normally ends within the first pause.
const MOST_LOOKS: usize = 10;
const PAUSE: Duration = Duration::from_millis(150);

pub(super) enum Standing {
    /// No newer snapshot is known to be published. An interrupted publish counts as none, because
    /// its snapshot may never reach the archiver.
    Last,
    /// A newer snapshot is published.
    Followed,
    /// The story has been erased since.
    Erased,
}

async fn read(aws: &Aws, key: &StoryKey) -> Result<Option<Story>, StoreError> {
    let item = aws.item(keys::story(key)).await?;
    item.as_ref().map(story::read).transpose()
}

/// Whether the snapshot is the last one that its story has accepted.
pub(super) async fn is_head(aws: &Aws, key: &StoryKey, snapshot: MessageId) -> Result<bool, StoreError> {
    Ok(read(aws, key).await?.is_some_and(|story| story.head == snapshot))
}

pub(super) async fn standing(aws: &Aws, key: &StoryKey, snapshot: MessageId) -> Result<Standing, StoreError> {
    let mut story = read(aws, key).await?;
    for _ in 0..MOST_LOOKS {
        let Some(newer) = story.as_ref().filter(|story| story.head != snapshot) else {
            break;
        };
        if newer.state.is_erased() {
            return Ok(Standing::Erased);
        }
        let head = RecordKey {
            workspace: key.workspace.clone(),
            message_id: newer.head,
        };
        let record = aws.ledger().read(&head, None, pace::now_millis()).await?.record;
        match record.map(|record| record.state) {
            Some(RecordState::Published) => return Ok(Standing::Followed),
            Some(RecordState::Recorded) => pace::rest(PAUSE).await,
            // That publish has failed, so the story has another head now.
            Some(RecordState::Superseded) | None => story = read(aws, key).await?,
        }
    }
    Ok(Standing::Last)
}
