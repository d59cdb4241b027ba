//! Producers, consumers and operators.

use storybus_core::domain::connection::Connection;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Members as _, NewSecret, Page, after};
use storybus_core::ops::rights::{BusHandle, OperatorHandle, ProducerHandle, QueueHandle, WorkspaceHandle};
use storybus_protocol::admin::{ClientSecret, Consumer, Issued, Operator, Producer};
use storybus_protocol::endpoint;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{
    ControlQueue, ManageBus, ManageWorkspace, ViewAccount, ViewQueue, ViewWorkspace,
};

use crate::route::{Handled, Input, checked, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(producer_create),
        checked(check_cursor, producer_list),
        typed(producer_get),
        typed(producer_update),
        typed(producer_delete),
        typed(consumer_create),
        checked(check_cursor, consumer_list),
        typed(consumer_get),
        typed(consumer_update),
        typed(consumer_delete),
        typed(operator_create),
        typed(operator_list),
        typed(operator_get),
        typed(operator_update),
        typed(operator_delete),
        typed(account),
    ]
}

/// Refuses an `after` that is no client's id.
pub(crate) fn check_cursor<E: endpoint::Endpoint<Query = endpoint::ClientPageQuery>>(
    input: &Input<E>,
) -> Result<(), Refusal> {
    after::<ConnectionId>(input.query.after.as_deref()).map(drop)
}

fn converted<T: TryFrom<Connection, Error = Refusal>>(page: Page<Connection>) -> Result<Page<T>, Refusal> {
    Ok(Page {
        entries: page
            .entries
            .into_iter()
            .map(T::try_from)
            .collect::<Result<_, _>>()?,
        next: page.next,
    })
}

/// A new client with its first secret.
fn issued<T>(secret: NewSecret, client: T) -> Issued<T> {
    Issued {
        client_secret: ClientSecret(secret.secret),
        secret_id: secret.id,
        client,
    }
}

async fn producer_create(
    workspace: WorkspaceHandle<ManageWorkspace>,
    input: Input<endpoint::ProducerCreate>,
) -> Result<Issued<Producer>, Refusal> {
    let created = workspace.producer_create(&input.body).await?;
    let mut client = Producer::try_from(created.connection)?;
    client.warnings = input.body.warnings();
    Ok(issued(created.secret, client))
}

async fn producer_list(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::ProducerList>,
) -> Result<Page<Producer>, Refusal> {
    converted(
        workspace
            .producer_list(input.query.after.as_deref(), input.query.limit.0)
            .await?,
    )
}

async fn producer_get(
    handle: ProducerHandle<ViewWorkspace>,
    _: Input<endpoint::ProducerGet>,
) -> Result<Producer, Refusal> {
    handle.producer().try_into()
}

async fn producer_update(
    producer: ProducerHandle<ManageWorkspace>,
    input: Input<endpoint::ProducerUpdate>,
) -> Result<Producer, Refusal> {
    let mut client = Producer::try_from(producer.producer_update(&input.body).await?)?;
    client.warnings = input.body.warnings();
    Ok(client)
}

async fn producer_delete(
    producer: ProducerHandle<ManageWorkspace>,
    _: Input<endpoint::ProducerDelete>,
) -> Result<(), Refusal> {
    producer.producer_delete().await
}

async fn consumer_create(
    workspace: WorkspaceHandle<ManageWorkspace>,
    input: Input<endpoint::ConsumerCreate>,
) -> Result<Issued<Consumer>, Refusal> {
    let created = workspace.consumer_create(&input.body).await?;
    let mut client = Consumer::try_from(created.written.connection)?;
    client.settled_by = created.settled_by;
    client.warnings = input.body.warnings();
    Ok(issued(created.written.secret, client))
}

async fn consumer_list(
    workspace: WorkspaceHandle<ViewWorkspace>,
    input: Input<endpoint::ConsumerList>,
) -> Result<Page<Consumer>, Refusal> {
    converted(
        workspace
            .consumer_list(input.query.after.as_deref(), input.query.limit.0)
            .await?,
    )
}

async fn consumer_get(
    queue: QueueHandle<ViewQueue>,
    _: Input<endpoint::ConsumerGet>,
) -> Result<Consumer, Refusal> {
    queue.consumer().try_into()
}

async fn consumer_update(
    queue: QueueHandle<ControlQueue>,
    input: Input<endpoint::ConsumerUpdate>,
) -> Result<Consumer, Refusal> {
    let changed = queue.consumer_update(&input.body).await?;
    let mut client = Consumer::try_from(changed.written)?;
    client.settled_by = changed.settled_by;
    client.warnings = input.body.warnings();
    Ok(client)
}

async fn consumer_delete(
    queue: QueueHandle<ManageWorkspace>,
    _: Input<endpoint::ConsumerDelete>,
) -> Result<(), Refusal> {
    queue.consumer_delete().await
}

async fn operator_create(
    bus: BusHandle<ManageBus>,
    input: Input<endpoint::OperatorCreate>,
) -> Result<Issued<Operator>, Refusal> {
    let created = bus.operator_create(&input.body).await?;
    Ok(issued(created.secret, created.connection.try_into()?))
}

async fn operator_list(
    bus: BusHandle<ManageBus>,
    input: Input<endpoint::OperatorList>,
) -> Result<Page<Operator>, Refusal> {
    converted(
        bus.operator_list(input.query.after.as_deref(), input.query.limit.0)
            .await?,
    )
}

async fn operator_get(handle: OperatorHandle, _: Input<endpoint::OperatorGet>) -> Result<Operator, Refusal> {
    handle.operator().try_into()
}

async fn operator_update(
    operator: OperatorHandle,
    input: Input<endpoint::OperatorUpdate>,
) -> Result<Operator, Refusal> {
    operator.operator_update(&input.body).await?.try_into()
}

async fn operator_delete(
    operator: OperatorHandle,
    _: Input<endpoint::OperatorDelete>,
) -> Result<(), Refusal> {
    operator.operator_delete().await
}

async fn account(bus: BusHandle<ViewAccount>, _: Input<endpoint::OperatorSelf>) -> Result<Operator, Refusal> {
    bus.account().await?.try_into()
}
