//! One round of notices for the whole bus.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use storybus_core::Bus;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::domain::webhook::Reply;
use storybus_core::ports::{Endpoints, Memo, StoreError};
use storybus_protocol::id::MessageId;

use super::body::body;
use super::observe::ObservedWorkspace;
use super::recipient::NoticeRecipient;
use super::state::{DueNotice, NoticeState};
use crate::health::evidence::AT_ONCE;
use crate::reader::Reader;

/// How many notices a round posts at a time.
pub const NOTICES_AT_ONCE: usize = 32;
/// How long an address has for its answer.
const POST_TIMEOUT: Duration = Duration::from_secs(5);

/// The memo of an address has changed, or a notice is due.
struct AddressWork<'a> {
    workspace: &'a Workspace,
    recipient: &'a NoticeRecipient,
    state: NoticeState,
    due: Option<DueNotice>,
}

/// Posts the notices that are due, within about `time`. A host calls it every few minutes. A bus that is
/// held, or was started without pushes, is a copy with the live addresses, and posts none.
///
/// # Errors
///
/// The workspaces cannot be listed.
pub async fn send_notices(bus: &Bus, endpoints: &dyn Endpoints, time: Duration) -> Result<(), Refusal> {
    if !bus.settings().pushes {
        return Ok(());
    }
    let (reader, began) = (Reader::new(bus), bus.ports().clock.now());
    let workspaces = reader.shuffled_workspaces().await?;
    if workspaces.iter().any(Workspace::is_held) {
        return Ok(());
    }
    let deadline = began.plus(time / 2);
    let observations = Vec::from_iter(workspaces.into_iter().map(|it| reader.observe(it, deadline)));
    let observed = reader.side_by_side(observations, AT_ONCE, deadline).await;
    // The core has logged the reason of each failure.
    let observed = Vec::from_iter(observed.into_iter().flatten().flatten());

    let deadline = began.plus(time).minus(POST_TIMEOUT);
    let comparisons = Vec::from_iter(observed.iter().map(|it| reader.compare(it)));
    let compared = reader.side_by_side(comparisons, AT_ONCE, deadline).await;
    let mut work = Vec::from_iter(compared.into_iter().flatten());
    // Addresses that fail come last, so they delay no other. If time is short, chance decides among equals.
    work.sort_by_cached_key(|it| (it.state.failures().min(2), reader.fresh_token().0));
    let deliveries = Vec::from_iter(work.into_iter().map(|it| reader.deliver(it, endpoints)));
    for result in reader.side_by_side(deliveries, NOTICES_AT_ONCE, deadline).await {
        if let Err(error) = result {
            tracing::warn!(%error, "cannot store the state of an address for notices; the next round tries again");
        }
    }
    Ok(())
}

impl Reader {
    /// Runs the tasks in their order, `at_once` at a time, and begins none after the deadline.
    async fn side_by_side<F: Future>(
        &self,
        tasks: Vec<F>,
        at_once: usize,
        deadline: Millis,
    ) -> Vec<F::Output> {
        let (mut running, mut results) = (FuturesUnordered::new(), Vec::new());
        for task in tasks {
            if running.len() == at_once {
                results.extend(running.next().await);
            }
            if self.ports().clock.now() >= deadline {
                tracing::warn!("the time was too short for all notices; the next round may send the others");
                break;
            }
            running.push(task);
        }
        while let Some(result) = running.next().await {
            results.push(result);
        }
        results
    }

    /// Compares a workspace's findings with the memo of each of its addresses.
    async fn compare<'a>(&self, observed: &'a ObservedWorkspace) -> Vec<AddressWork<'a>> {
        let ObservedWorkspace {
            workspace,
            recipients,
            observation,
        } = observed;
        let memos = Vec::from_iter(recipients.iter().map(Self::notices_memo));
        let states = Memo::get_all(&memos, &*self.ports().memos).await;
        let states = states.unwrap_or_else(|error| {
            tracing::warn!(workspace = %workspace.id, %error, "cannot read the state of a workspace's notices");
            Vec::new()
        });
        let now = self.ports().clock.now();
        let work = recipients.iter().zip(states).filter_map(|(recipient, stored)| {
            let client = (!recipient.is_workspace()).then(|| recipient.subject.id());
            let mut state = stored.clone().unwrap_or_default();
            state.observe(observation, client, now);
            let due = state.due(observation, client.is_some(), now);
            (due.is_some() || Some(&state) != stored.as_ref()).then_some(AddressWork {
                workspace,
                recipient,
                state,
                due,
            })
        });
        work.collect()
    }

    async fn deliver(&self, work: AddressWork<'_>, endpoints: &dyn Endpoints) -> Result<(), StoreError> {
        let (recipient, mut state) = (work.recipient, work.state);
        let (memo, memos, clock) = (
            Self::notices_memo(recipient),
            &*self.ports().memos,
            &self.ports().clock,
        );
        if work.due.is_some() {
            state.begin_post();
        }
        // This comes first, because a store that takes no writes would let each round post the same notice.
        memo.put(memos, &state, clock.now()).await?;
        let Some(due) = work.due else {
            return Ok(());
        };
        let body = body(due.notice, recipient, work.workspace).to_string();
        let id = MessageId::from_bytes(self.random_uuid());
        let request = recipient.address.request(id, body.into(), clock.wall_time());
        let error = match endpoints.post(request, POST_TIMEOUT).await {
            Reply::Answered {
                status: 200..=299, ..
            } => {
                return memo.put(memos, &due.after_delivery, clock.now()).await;
            }
            // The body may repeat the address.
            Reply::Answered { status, .. } => format!("the address answers HTTP {status}"),
            Reply::Silent(why) => why,
        };
        if state.failures() == 0 {
            let recipient = recipient.subject.id();
            tracing::warn!(recipient, error, "cannot post a notice; each round tries again");
        }
        state.record_failure(error);
        memo.put(memos, &state, clock.now()).await
    }
}
