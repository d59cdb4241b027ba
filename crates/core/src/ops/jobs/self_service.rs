//! The jobs that a consumer starts for its own queue, and their limits.

use serde_json::Value;
use storybus_protocol::rule;

use crate::bus::Bus;
use crate::domain::connection::{Connection, Role};
use crate::domain::job::{Job, Work};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::admin::Actor;
use crate::ops::refused_by_store;
use crate::ports::Memo;

fn limit(why: impl Into<String>) -> Refusal {
    Refusal::policy(RefusalKind::Conflict, rule::JOB_LIMIT, why)
}

impl Bus {
    /// Makes a job that delivers into a consumer's queue. The limits apply if `actor` is that consumer.
    pub(super) async fn delivery_start(
        &self,
        actor: &Actor,
        consumer: &Connection,
        work: Work,
        total: Option<u64>,
        details: Value,
        now: Millis,
    ) -> Result<Job, Refusal> {
        let (Role::Consumer(role), Some(workspace)) = (&consumer.role, &consumer.workspace) else {
            return Err(Refusal::internal());
        };
        let queue = (workspace.clone(), Some(consumer.id.clone()));
        let start = self.job_start(actor, queue, work, total, details, now);
        if !actor.is(&consumer.id) {
            return start.await;
        }
        if !role.self_service {
            return Err(Refusal::policy(
                RefusalKind::Forbidden,
                rule::CONSUMER_SELF_SERVICE_DISABLED,
                "an operator has turned off this consumer's own replays and redrives; ask an operator",
            ));
        }
        // Workers of one consumer often start at the same moment.
        let lock = Memo::job_start_lock(&consumer.id);
        let locked = self.ports.memos.add(lock.key(), "", lock.expires_at(now)).await;
        if !locked.map_err(|e| refused_by_store("job_start", &e))? {
            return Err(limit("this consumer is starting another job; wait for that one"));
        }
        let started = async {
            let running = self.jobs_running(workspace).await?;
            match running.iter().find(|job| job.created_by == actor.name()) {
                Some(job) => Err(limit(format!(
                    "this consumer has the unfinished job {}; wait for it, or cancel it",
                    job.id
                ))),
                None => start.await,
            }
        };
        let started = started.await;
        if let Err(error) = self.ports.memos.take(lock.key()).await {
            tracing::warn!(%error, consumer = %consumer.id, "the consumer cannot start a job for 30 s");
        }
        started
    }
}
