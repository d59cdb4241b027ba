//! AFTER A RESTORE: producers resend what the bus has lost, and operators see what is left.

use serde::{Deserialize, Serialize};
use storybus_protocol::restore::{
    NewestRestore, OpenRestore, RESEND_REACH, ResendState, RestoreCheck, RestoreStatus, UnfinishedResend,
};
use storybus_protocol::rights::ViewWorkspace;
use storybus_protocol::rule;

use super::admin::MAX_PAGE;
use super::{Caller, refused_by_store};
use crate::bus::Bus;
use crate::domain::connection::Workspace;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::restore::RestoreRecord;
use crate::domain::time::Millis;
use crate::ops::rights::{Principal, WorkspaceHandle};
use crate::ports::Memo;

/// A producer's last report about its resend, which is stored as a memo.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResendReport {
    finished_at: Option<Millis>,
    not_resent: u64,
}

impl ResendReport {
    /// The report after a further check. Several outboxes may share a login, so one does not undo the
    /// failures of another.
    fn after(self, check: RestoreCheck, restore: &RestoreRecord, now: Millis) -> Self {
        if check.known_restore != restore.id() {
            return Self {
                finished_at: None,
                ..self
            };
        }
        Self {
            finished_at: self.finished_at.or(Some(now)),
            not_resent: self.not_resent.max(check.not_resent),
        }
    }

    /// `None`: the producer has resent everything.
    fn state(self, restore: &RestoreRecord) -> Option<ResendState> {
        let Some(finished_at) = self.finished_at else {
            return Some(ResendState::Resending);
        };
        if self.not_resent > 0 {
            return Some(ResendState::Incomplete);
        }
        let is_too_old = |backed_up_at: Millis| backed_up_at.until(finished_at) > RESEND_REACH;
        restore
            .backed_up_at
            .is_some_and(is_too_old)
            .then_some(ResendState::BackupTooOld)
    }
}

/// Refuses a publish that could overtake a message which the producer has yet to resend.
pub(super) fn require_newest_restore(
    workspace: &Workspace,
    known: Option<u64>,
    now: Millis,
) -> Result<(), Refusal> {
    let Some(known) = known.filter(|known| *known != workspace.newest_restore()) else {
        return Ok(());
    };
    // A restore that is closed, and too long ago for a resend, concerns no producer any more.
    if workspace.open_restore().is_none() && workspace.lost_period(known, now).is_none() {
        return Ok(());
    }
    Err(Refusal::policy(
        RefusalKind::Unavailable,
        rule::BUS_RESTORED,
        "the bus was restored from a backup; nothing was written. POST /v1/jwt/restore-check, and put its `restore` into Storybus-Known-Restore. Resend the messages of its `lost_seconds` and five minutes more, and then this one",
    )
    .after(1))
}

impl Bus {
    /// Tells a producer what it has to resend. While a restore is open, it notes how far the producer is.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn restore_check(
        &self,
        caller: &Caller,
        check: RestoreCheck,
    ) -> Result<NewestRestore, Refusal> {
        let workspace = &caller.workspace;
        let now = self.ports.clock.now();
        if let Some(restore) = workspace.open_restore() {
            let memo = Memo::resend_report(&caller.connection.id, restore.id());
            let earlier = memo.get(&*self.ports.memos).await;
            let earlier = earlier.map_err(|error| refused_by_store("restore_check", &error))?;
            let report = earlier.unwrap_or_default().after(check, &restore, now);
            if earlier != Some(report) {
                let written = memo.put(&*self.ports.memos, &report, now).await;
                written.map_err(|error| refused_by_store("restore_check", &error))?;
            }
        }
        let lost = workspace.lost_period(check.known_restore, now);
        Ok(NewestRestore::new(
            workspace.id.clone(),
            workspace.newest_restore(),
            lost.map(|period| period.as_secs()),
        ))
    }
}

impl WorkspaceHandle<ViewWorkspace> {
    /// The work that remains in a workspace after a restore, without its refused stories.
    pub async fn restore_progress(&self) -> Result<RestoreStatus, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let workspace = &self.workspace;
        let mut status = RestoreStatus::default();
        if let Some(restore) = workspace.open_restore() {
            let mut open = OpenRestore::new(restore.restored_at, restore.backed_up_at);
            open.held = workspace.is_held();
            open.producers = self.unfinished_resends(&restore).await?;
            let reordered = bus.reordered_stories(workspace).await;
            let reordered = reordered.map_err(|error| refused_by_store("restore_status", &error))?;
            open.reordered_stories = Vec::from_iter(reordered.names);
            open.has_unchecked_events = !reordered.is_complete;
            status.open = Some(open);
        }
        Ok(status)
    }

    /// A producer that was created after the restore is among them: it may replace one that the restore has lost.
    async fn unfinished_resends(&self, restore: &RestoreRecord) -> Result<Vec<UnfinishedResend>, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let mut unfinished = Vec::new();
        let mut after = None;
        loop {
            let page = self.producer_list(after.as_deref(), MAX_PAGE).await?;
            let memos = Vec::from_iter(
                page.entries
                    .iter()
                    .map(|it| Memo::resend_report(&it.id, restore.id())),
            );
            let reports = Memo::get_all(&memos, &*bus.ports.memos).await;
            let reports = reports.map_err(|error| refused_by_store("resend_reports", &error))?;
            for (producer, report) in page.entries.into_iter().zip(reports) {
                let state = report.map_or(Some(ResendState::NoReport), |report| report.state(restore));
                unfinished
                    .extend(state.map(|state| UnfinishedResend::new(producer.id, producer.name, state)));
            }
            after = page.next;
            if after.is_none() {
                return Ok(unfinished);
            }
        }
    }
}
