//! The HOLD after a restore: the bus serves only operators, until one resumes it.
//!
//! The backup has clients that were deleted since, and stories that were erased since. So nothing may flow before an
//! operator has repeated those changes. Each workspace has the hold in its last restore, because every request of a
//! producer or consumer reads its workspace anyway.

use std::time::Duration;

use storybus_protocol::rights::ManageBus;
use storybus_protocol::rule;

use super::admin::{MAX_ATTEMPTS, MAX_PAGE, overtaken, refused_by_registry};
use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::connection::{Role, Workspace};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::rights::{BusHandle, Principal};
use crate::ports::workspaces::RegistryError;

/// The `Retry-After` of a held bus, in seconds.
const RETRY_AFTER: u64 = 5;
/// How long a function on AWS may act on its cached copy of a client.
const CACHE_TIME: Duration = Duration::from_secs(60);

impl Workspace {
    /// Checks that its producers and consumers may act.
    ///
    /// # Errors
    ///
    /// `503 bus.held`.
    pub fn require_not_held(&self) -> Result<(), Refusal> {
        if !self.is_held() {
            return Ok(());
        }
        let why = "the bus was restored from a backup, and is held until an operator runs `storybus restores resume`; \
            nothing was written. Send the same request again after Retry-After";
        Err(Refusal::policy(RefusalKind::Unavailable, rule::BUS_HELD, why).after(RETRY_AFTER))
    }
}

impl Bus {
    /// Whether the bus is held.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn is_held(&self) -> Result<bool, Refusal> {
        Ok(!self.held_workspaces().await?.is_empty())
    }

    pub(super) async fn held_workspaces(&self) -> Result<Vec<Workspace>, Refusal> {
        let (mut held, mut after) = (Vec::new(), None);
        loop {
            let page = self.tenant_list(after.as_deref(), MAX_PAGE).await?;
            held.extend(page.entries.into_iter().filter(Workspace::is_held));
            after = page.next;
            if after.is_none() {
                return Ok(held);
            }
        }
    }

    /// Relays resend within seconds, so the former filter would decide who gets their messages. The bus makes up for
    /// the topic's delay, except for a role that reads its queue itself.
    async fn require_settled_filters(&self, workspace: &Workspace) -> Result<(), Refusal> {
        let settles_in = self.ports.capabilities.filter_settles_in;
        if settles_in.is_zero() {
            return Ok(());
        }
        let consumers = self.read_consumers(&workspace.id).await;
        let consumers = consumers.map_err(|e| refused_by_store("restore_resume", &e))?;
        let settled = consumers.iter().filter_map(|consumer| {
            let Role::Consumer(role) = &consumer.role else {
                return None;
            };
            let wait = match consumer.has_direct_reader() {
                true => settles_in,
                false => settles_in.min(CACHE_TIME),
            };
            Some((role.former_filters.last()?.until.plus(wait), &consumer.id))
        });
        let now = self.ports.clock.now();
        let Some((at, consumer)) = settled.max().filter(|(at, _)| *at > now) else {
            return Ok(());
        };
        let why = format!(
            "the new filter of the consumer {consumer} may not apply before {}; resume the bus then",
            at.to_rfc3339()
        );
        Err(Refusal::policy(RefusalKind::Unavailable, rule::BUS_HELD, why).after(now.retry_after(at)))
    }
}

impl BusHandle<ManageBus> {
    /// Ends the hold in every workspace. Without one it changes nothing.
    ///
    /// # Errors
    ///
    /// `503 bus.held` while a filter that has changed since the restore may not apply yet.
    pub async fn restore_resume(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        // A workspace may be created or changed meanwhile.
        for _ in 0..MAX_ATTEMPTS {
            let held = bus.held_workspaces().await?;
            if held.is_empty() {
                return Ok(());
            }
            for workspace in &held {
                bus.require_settled_filters(workspace).await?;
            }
            for mut workspace in held {
                workspace
                    .restore_records
                    .iter_mut()
                    .for_each(|it| it.is_held = false);
                workspace.version += 1;
                let subject = vec![workspace.id.to_string()];
                let entry = bus.audit_entry(actor, "restore.resume", subject, serde_json::json!({}));
                match bus.ports.workspaces.update(&workspace, &entry).await {
                    Ok(()) | Err(RegistryError::Changed | RegistryError::NotFound) => {}
                    Err(RegistryError::Store(error)) => {
                        return Err(refused_by_registry("restore_resume", &error));
                    }
                    Err(_) => return Err(Refusal::internal()),
                }
            }
        }
        Err(overtaken())
    }
}
