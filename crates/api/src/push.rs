//! A consumer's push endpoint: its signing secrets, its attempts, and the messages that wait for it.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::push::Order;
use storybus_core::ops::rights::QueueHandle;
use storybus_protocol::endpoint;
use storybus_protocol::endpoint::NoMembers;
use storybus_protocol::push::{PushAttempt, PushSecret};
use storybus_protocol::rights::{ManageWorkspace, Redeliver, ViewQueue};

use crate::answer::whole_list;
use crate::route::{Handled, Input, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(attempt_list),
        typed(test),
        typed(retry),
        typed(dead_letter),
        typed(secret_create),
        typed(secret_list),
        typed(secret_delete),
    ]
}

async fn attempt_list(
    queue: QueueHandle<ViewQueue>,
    input: Input<endpoint::PushAttemptList>,
) -> Result<Page<PushAttempt>, Refusal> {
    queue
        .push_attempt_list(input.query.message_id)
        .await
        .map(whole_list)
}

async fn test(queue: QueueHandle<Redeliver>, _: Input<endpoint::PushTest>) -> Result<PushAttempt, Refusal> {
    queue.push_test().await
}

async fn retry(
    queue: QueueHandle<Redeliver>,
    input: Input<endpoint::PushRetry>,
) -> Result<NoMembers, Refusal> {
    queue.push_order(input.parsed_id(), Order::Retry).await?;
    Ok(NoMembers {})
}

async fn dead_letter(
    queue: QueueHandle<Redeliver>,
    input: Input<endpoint::PushDeadLetter>,
) -> Result<NoMembers, Refusal> {
    queue.push_order(input.parsed_id(), Order::DeadLetter).await?;
    Ok(NoMembers {})
}

async fn secret_create(
    queue: QueueHandle<ManageWorkspace>,
    _: Input<endpoint::PushSecretCreate>,
) -> Result<PushSecret, Refusal> {
    queue.push_secret_create().await
}

async fn secret_list(
    queue: QueueHandle<ManageWorkspace>,
    _: Input<endpoint::PushSecretList>,
) -> Result<Page<PushSecret>, Refusal> {
    Ok(whole_list(queue.push_secret_list()))
}

async fn secret_delete(
    queue: QueueHandle<ManageWorkspace>,
    input: Input<endpoint::PushSecretDelete>,
) -> Result<(), Refusal> {
    queue.push_secret_delete(input.parsed_id()).await
}
