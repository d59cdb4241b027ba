//! Tracks AWS resources whose creation, update or deletion is not finished.
//!
//! Topics, queues and subscriptions cannot be changed in the DynamoDB transaction that writes their
//! workspace or consumer. So a process writes a *pending item* before it touches them, and deletes
//! the item when it has finished. If the process crashes, the sweeper finds the item and finishes
//! or undoes the work.
//!
//! There is at most one pending item for each workspace or consumer, so it is also a lock: no other
//! process starts a creation or change until the item is deleted or counts as abandoned. A deletion
//! does not wait for the lock, but overwrites the item. Some steps take no lock, such as updating
//! only the alarms, tags or encryption.
//!
//! SNS and SQS know nothing of this lock, so they also obey a process that has lost it. Such a
//! process finds that out when it ends the item, and must then apply the stored settings again.

use std::time::Duration;

use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::Aws;
use crate::dynamodb::item::{Attributes as _, Item, n, s, unreadable};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::{Action, Committed};
use crate::registry::Token;

/// After this time, another process may take over the pending item of a change. An operator's
/// request has ended by then, because the function `admin` times out within half a minute. A sweep
/// can run longer, so it may lose its lock while it still works.
pub(crate) const ABANDONED_AFTER: Duration = Duration::from_secs(120);

/// The operation that a pending item stands for. It decides what the sweeper does if the item is
/// abandoned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Doing {
    /// The resources are being created, and their owner is not registered yet. The sweeper deletes
    /// them.
    Making,
    /// The resources are being changed, or re-created after a manual deletion. The sweeper applies
    /// the settings that the registry has.
    Changing,
    /// The resources are being deleted, and their owner is no longer registered. The sweeper
    /// finishes the deletion.
    Removing,
}

impl Doing {
    fn name(self) -> &'static str {
        match self {
            Self::Making => "making",
            Self::Changing => "changing",
            Self::Removing => "removing",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        [Self::Making, Self::Changing, Self::Removing]
            .into_iter()
            .find(|doing| doing.name() == name)
    }
}

/// The workspace or consumer whose resources a pending item is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Whose {
    /// A workspace, whose only resource is its topic.
    Workspace(WorkspaceId),
    /// A consumer, whose resources are its queues, subscription and alarms.
    Consumer(WorkspaceId, ConnectionId),
}

impl Whose {
    fn id(&self) -> &str {
        match self {
            Self::Workspace(id) => id.as_str(),
            Self::Consumer(_, id) => id.as_str(),
        }
    }

    fn workspace(&self) -> &WorkspaceId {
        match self {
            Self::Workspace(id) | Self::Consumer(id, _) => id,
        }
    }
}

/// A pending item: it marks and locks an unfinished operation on AWS resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pending {
    pub(crate) whose: Whose,
    pub(crate) doing: Doing,
    /// Identifies the holder of the lock. A process that finds another token in the table has lost
    /// it.
    pub(crate) token: Token,
    pub(crate) at: Millis,
}

impl Pending {
    fn key(&self) -> Item {
        keys::pending(self.whose.id())
    }

    fn item(&self) -> Item {
        let mut item = self.key();
        item.insert("doing".to_owned(), s(self.doing.name()));
        item.insert("token".to_owned(), s(&self.token.0));
        item.insert("at".to_owned(), n(self.at.0));
        item.insert("workspace".to_owned(), s(self.whose.workspace().as_str()));
        if let Whose::Consumer(_, id) = &self.whose {
            item.insert("consumer".to_owned(), s(id.as_str()));
        }
        item
    }

    fn read(item: &Item) -> Result<Self, StoreError> {
        let workspace = item.need_parsed("workspace")?;
        let consumer = item.text("consumer").map(str::parse).transpose();
        Ok(Self {
            whose: match consumer.map_err(|_| unreadable("consumer"))? {
                Some(id) => Whose::Consumer(workspace, id),
                None => Whose::Workspace(workspace),
            },
            doing: Doing::parse(item.need_text("doing")?).ok_or_else(|| unreadable("doing"))?,
            token: Token(item.need_text("token")?.to_owned()),
            at: Millis(item.need_number("at")?),
        })
    }

    /// A conditional put of the item. It succeeds if there is none yet, or only one of an abandoned
    /// change.
    pub(crate) fn begin(&self) -> Action {
        Action::put(self.item())
            .when("attribute_not_exists(pk) OR (#doing = :changing AND #at <= :abandoned)")
            .value(":changing", s(Doing::Changing.name()))
            .value(":abandoned", n(self.at.minus(ABANDONED_AFTER).0))
    }

    /// A conditional put of the item. It succeeds only if there is none.
    pub(crate) fn begin_first(&self) -> Action {
        Action::put(self.item()).when("attribute_not_exists(pk)")
    }

    /// An unconditional put of the item, which takes the lock from any other holder.
    pub(crate) fn insist(&self) -> Action {
        Action::put(self.item())
    }

    /// A conditional delete of the item. It succeeds only if the item still has this token.
    pub(crate) fn end(&self) -> Action {
        Action::delete(self.key())
            .when("#token = :token")
            .value(":token", s(&self.token.0))
    }

    /// Deletes the item if it still has this token, and returns whether it did.
    ///
    /// `false` does not prove that another process took over: a retry also finds nothing if its
    /// first attempt succeeded. The caller must then check the state of the resources.
    pub(crate) async fn clear(&self, aws: &Aws) -> Result<bool, StoreError> {
        let ended = aws.write_one(&aws.config.table, self.end()).await?;
        Ok(ended == Committed::Done)
    }

    /// Leaves the item of a change as an abandoned one, which another process can take over at once.
    /// Returns `false` if the item no longer has this token.
    pub(crate) async fn abandon(&self, aws: &Aws) -> Result<bool, StoreError> {
        let abandoned = Self {
            at: self.at.minus(ABANDONED_AFTER),
            ..self.clone()
        };
        let taken = abandoned.take(aws, self.doing, self.token.clone()).await?;
        Ok(taken.is_some())
    }

    /// Takes over another process's item, with a new token and operation. Returns `None` if the
    /// item has been deleted or taken over since it was read. The item keeps its time, so an
    /// abandoned change stays one.
    pub(crate) async fn take(
        &self,
        aws: &Aws,
        doing: Doing,
        token: Token,
    ) -> Result<Option<Self>, StoreError> {
        let mine = Self {
            doing,
            token,
            ..self.clone()
        };
        let action = Action::put(mine.item())
            .when("#token = :theirs OR #token = :mine")
            .value(":theirs", s(&self.token.0))
            .value(":mine", s(&mine.token.0));
        Ok(match aws.write_one(&aws.config.table, action).await? {
            Committed::Done => Some(mine),
            Committed::Refused { .. } => None,
        })
    }
}

impl Aws {
    /// Reads all pending items.
    pub(crate) async fn pending(&self) -> Result<Vec<Pending>, StoreError> {
        let items = self.range(Range::of(keys::PENDING)).await?;
        items.iter().map(Pending::read).collect()
    }

    /// Deletes the AWS resources that a pending item is about, and then the item.
    pub(crate) async fn remove_pending(&self, pending: &Pending) -> Result<(), StoreError> {
        match &pending.whose {
            Whose::Workspace(id) => self.remove_topic(id).await?,
            Whose::Consumer(workspace, id) => self.remove_consumer(workspace, id).await?,
        }
        pending.clear(self).await.map(drop)
    }
}
