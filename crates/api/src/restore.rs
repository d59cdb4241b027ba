//! After a restore of the bus: what producers have to resend, and what is left for operators.

use http::{HeaderMap, StatusCode};
use storybus_core::Bus;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::rights::{BusHandle, WorkspaceHandle};
use storybus_inspect::Inspector;
use storybus_protocol::batch::MAX_LINES;
use storybus_protocol::endpoint;
use storybus_protocol::restore::{KNOWN_RESTORE, RestoreCheck, RestoreStatus, STORY_EPOCHS};
use storybus_protocol::rights::{ManageBus, ManageWorkspace, ViewWorkspace};
use storybus_protocol::rule;

use crate::answer::{Answer, json};
use crate::body::optional_object;
use crate::extract::{Call, Outcome, producer};
use crate::members::refuse_all;
use crate::route::{Handled, Input, typed, untyped};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::RestoreCheck, check),
        typed(status),
        typed(close),
        typed(resume),
    ]
}

/// `POST /jwt/restore-check`.
async fn check(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = producer(bus, call, outcome, None).await?;
    let (check, shape) = optional_object(call, |members| {
        let known_restore = members.count("known_restore").unwrap_or(0);
        let not_resent = members.count("not_resent").unwrap_or(0);
        RestoreCheck::new(known_restore, not_resent)
    })?;
    refuse_all(shape, Vec::new())?;
    json(StatusCode::OK, &bus.restore_check(&caller, check).await?)
}

async fn status(
    workspace: WorkspaceHandle<ViewWorkspace>,
    _: Input<endpoint::RestoreStatus>,
) -> Result<RestoreStatus, Refusal> {
    Inspector::new(workspace).restore_status().await
}

async fn close(
    workspace: WorkspaceHandle<ManageWorkspace>,
    _: Input<endpoint::RestoreClose>,
) -> Result<(), Refusal> {
    workspace.restore_close().await
}

async fn resume(bus: BusHandle<ManageBus>, _: Input<endpoint::RestoreResume>) -> Result<(), Refusal> {
    bus.restore_resume().await
}

/// The restore that the producer of a publish knows, if it says so.
pub(crate) fn known_restore(headers: &HeaderMap) -> Result<Option<u64>, Refusal> {
    Ok(numbers(headers, KNOWN_RESTORE, 1)?.pop())
}

/// The epochs that the messages of a resend had.
pub(crate) fn story_epochs(headers: &HeaderMap) -> Result<Vec<u64>, Refusal> {
    numbers(headers, STORY_EPOCHS, MAX_LINES)
}

/// The whole numbers of a header, which commas separate.
fn numbers(headers: &HeaderMap, name: &str, most: usize) -> Result<Vec<u64>, Refusal> {
    let values = headers.get_all(name).into_iter();
    let parts = values.flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let numbers: Option<Vec<u64>> = parts
        .take(most + 1)
        .map(|part| part.trim().parse().ok())
        .collect();
    numbers.filter(|numbers| numbers.len() <= most).ok_or_else(|| {
        let expected = match most {
            1 => "one whole number".to_owned(),
            _ => format!("at most {most} whole numbers, separated by commas"),
        };
        let message = format!("the header {name} must be {expected}");
        Refusal::policy(RefusalKind::Invalid, rule::REQUEST_INVALID, message)
    })
}
