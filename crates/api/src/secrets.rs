//! The clients' secrets, and access to the console.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::{BusHandle, SecretsHandle};
use storybus_core::ops::session::TICKET_LIFETIME;
use storybus_protocol::admin::{ClientSecret, IssuedSecret, Secret, Ticket};
use storybus_protocol::endpoint;
use storybus_protocol::endpoint::Endpoint;
use storybus_protocol::rights::{ManageBus, ViewAccount};

use crate::answer::whole_list;
use crate::extract::bearer;
use crate::route::{Handled, Input, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(|client, input: Input<endpoint::ProducerSecretCreate>| create(client.into(), input)),
        typed(|client, input: Input<endpoint::ProducerSecretList>| list(client.into(), input)),
        typed(|client, input: Input<endpoint::ProducerSecretDelete>| delete(client.into(), input)),
        typed(|client, input: Input<endpoint::ConsumerSecretCreate>| create(client.into(), input)),
        typed(|client, input: Input<endpoint::ConsumerSecretList>| list(client.into(), input)),
        typed(|client, input: Input<endpoint::ConsumerSecretDelete>| delete(client.into(), input)),
        typed(|client, input: Input<endpoint::OperatorSecretCreate>| create(client.into(), input)),
        typed(|client, input: Input<endpoint::OperatorSecretList>| list(client.into(), input)),
        typed(|client, input: Input<endpoint::OperatorSecretDelete>| delete(client.into(), input)),
        typed(ticket_create),
        typed(sessions_delete),
    ]
}

async fn create(client: SecretsHandle, _: Input<impl Endpoint>) -> Result<IssuedSecret, Refusal> {
    let new = client.secret_create().await?;
    Ok(IssuedSecret {
        secret_id: new.id,
        client_secret: ClientSecret(new.secret),
        created_at: new.created_at,
    })
}

async fn list(client: SecretsHandle, _: Input<impl Endpoint>) -> Result<Page<Secret>, Refusal> {
    Ok(whole_list(client.secret_list()).map(|secret| Secret {
        secret_id: secret.id,
        created_at: secret.created_at,
    }))
}

async fn delete(client: SecretsHandle, input: Input<impl Endpoint>) -> Result<(), Refusal> {
    client.secret_delete(input.parsed_id()).await
}

async fn ticket_create(
    bus: BusHandle<ViewAccount>,
    input: Input<endpoint::TicketCreate>,
) -> Result<Ticket, Refusal> {
    let ticket = bus.ticket_create(bearer(&input.headers)).await?;
    Ok(Ticket::new(ClientSecret(ticket), TICKET_LIFETIME.as_secs()))
}

async fn sessions_delete(
    bus: BusHandle<ManageBus>,
    _: Input<endpoint::SessionsDelete>,
) -> Result<(), Refusal> {
    bus.sessions_end_all().await
}
