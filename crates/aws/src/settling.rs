//! Records the periods in which a subscription is *settling*: it was created or changed, and SNS may
//! still apply its former filter. The archiver sends copies of those periods' messages
//! (`archive/copies`).

use std::time::Duration;

use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::Aws;
use crate::dynamodb::item::{Attributes as _, Item, expiry, key, n, s};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::pending::ABANDONED_AFTER;

/// How long SNS may take to apply a new or changed filter policy.
/// <https://docs.aws.amazon.com/sns/latest/dg/message-filtering-apply.html>
pub(crate) const FILTER_SETTLES_IN: Duration = Duration::from_secs(15 * 60);
/// How far the clocks of two hosts may differ (docs/guarantees.md).
pub(crate) const SKEW: Duration = Duration::from_secs(5);

/// A period in which SNS may miss a consumer's messages.
pub(crate) struct Settling {
    pub(crate) consumer: ConnectionId,
    from: Millis,
    until: Millis,
}

impl Settling {
    pub(crate) fn covers(&self, published_at: Millis) -> bool {
        (self.from..=self.until).contains(&published_at)
    }

    fn read(item: &Item) -> Result<Self, StoreError> {
        Ok(Self {
            consumer: item.need_parsed("consumer")?,
            from: Millis(item.need_number("from")?),
            until: Millis(item.need_number("until")?),
        })
    }
}

impl Aws {
    /// Begins a period. Call it before the subscription is touched, because a change that fails or
    /// is interrupted may still have reached SNS. The period includes the time for that change.
    pub(crate) async fn begin_settling(
        &self,
        workspace: &WorkspaceId,
        consumer: &ConnectionId,
        now: Millis,
    ) -> Result<(), StoreError> {
        let until = now.plus(ABANDONED_AFTER + FILTER_SETTLES_IN);
        let sort = format!("{}#{consumer}", keys::ordered(until));
        let mut item = key(keys::settling(workspace), sort);
        item.insert("consumer".to_owned(), s(consumer.as_str()));
        item.insert("from".to_owned(), n(now.minus(SKEW).0));
        item.insert("until".to_owned(), n(until.0));
        // A message of the period can wait this long for the archiver.
        item.insert("expires_at".to_owned(), expiry(until.plus(RETENTION)));
        let written = self.write_one(&self.config.table, Action::put(item));
        written.await.map(drop)
    }

    /// Reads a workspace's periods that end at `since` or later.
    pub(crate) async fn settling_since(
        &self,
        workspace: &WorkspaceId,
        since: Millis,
    ) -> Result<Vec<Settling>, StoreError> {
        let range = Range::of(keys::settling(workspace)).after(Some(keys::ordered(since)));
        self.range(range).await?.iter().map(Settling::read).collect()
    }
}
