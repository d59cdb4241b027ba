//! Reads the refusals of a period, so that one producer's flood hides no other producer's.

use std::time::Duration;

use futures::future::try_join_all;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::TimeRange;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionKind, WorkspaceId};

use super::evidence::AT_ONCE;
use crate::reader::Reader;

/// How many refusals are read for each producer when the workspace has too many.
const OF_A_PRODUCER: usize = 1000;
/// Concurrent requests reach the log out of order by less than this.
const DISORDER: Duration = Duration::from_millis(100);

impl Reader {
    /// Gives `add` each refusal of the period once. If the scan ends first, the rest of the period is read
    /// producer by producer, and the time before which some may be missing is returned.
    pub(super) async fn scan_refusals(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        mut scan: Scan<'_>,
        add: &mut (dyn FnMut(RefusedPublish) + Send),
    ) -> Result<Option<Millis>, StoreError> {
        let log = &self.ports().activity;
        let mut before = log.seek(range.to).await?;
        // Those near the end of a page, which a read by producer would return again.
        let mut held = Vec::new();
        loop {
            let listed = log.list(workspace, range.from, before.as_ref(), CHUNK).await?;
            let last = listed
                .get(CHUNK - 1)
                .map(|(position, refused)| (position.clone(), refused.at));
            let listed = listed.into_iter().map(|(_, refused)| refused);
            held.extend(listed.filter(|refused| (range.from..range.to).contains(&refused.at)));
            let Some((position, at)) = last.filter(|(_, at)| *at >= range.from) else {
                held.into_iter().for_each(add);
                return Ok(None);
            };
            let to = at.plus(DISORDER).min(range.to);
            held.extract_if(.., |refused| refused.at >= to)
                .for_each(&mut *add);
            if !scan.continues_after(CHUNK) {
                self.scan_by_producer(workspace, TimeRange { to, ..range }, add)
                    .await?;
                return Ok(Some(to));
            }
            before = Some(position);
        }
    }

    async fn scan_by_producer(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        add: &mut (dyn FnMut(RefusedPublish) + Send),
    ) -> Result<(), StoreError> {
        let (registry, log) = (&self.ports().connections, &self.ports().activity);
        let mut after = None;
        loop {
            let kind = ConnectionKind::Producer;
            let page = (registry.list(Some(workspace), kind, after.as_ref(), MAX_PAGE)).await?;
            for producers in page.chunks(AT_ONCE) {
                let mut reads = Vec::new();
                for producer in producers {
                    reads.push(log.of_producer(workspace, &producer.id, range, OF_A_PRODUCER));
                }
                for refusals in try_join_all(reads).await? {
                    refusals.into_iter().for_each(&mut *add);
                }
            }
            after = page.get(MAX_PAGE - 1).map(|last| last.id.clone());
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
