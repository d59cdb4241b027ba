//! What operators manage: workspaces, clients and their secrets, the consumers' queues.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{
    ConnectionPath, ConsumerMembers, Members, NewSecret, ProducerMembers, Purpose,
};
use storybus_core::ops::session::TICKET_LIFETIME;
use storybus_protocol::admin::{
    ClientSecret, Consumer, Issued, IssuedSecret, Operator, Producer, Purged, Queue, Secret, Tenant, Ticket,
};
use storybus_protocol::id::ConnectionKind;

use crate::answer::{Answer, json, list, no_content};
use crate::extract::{Call, Outcome, authorized, bearer, no_members, object, operator, page};
use crate::members::refuse_all;

/// Reads the request of a creation or a change.
fn members<M: Members + Default>(call: &Call, purpose: Purpose) -> Result<M, Refusal> {
    let (members, shape) = object(call, |members| members.request::<M>())?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

pub(crate) async fn limits(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    authorized(bus, call, outcome).await?;
    json(StatusCode::OK, &bus.limits())
}

// Workspaces, on the wire `tenants`.

pub(crate) async fn tenant_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let members = members(call, Purpose::Create)?;
    let created = principal.tenant_create(&members).await?;
    json(StatusCode::CREATED, &Tenant::from(created))
}

pub(crate) async fn tenant_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = principal.tenant_list(after.as_deref(), limit).await?;
    list("tenants", found.entries.into_iter().map(Tenant::from), found.next)
}

pub(crate) async fn tenant_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    json(StatusCode::OK, &Tenant::from(principal.tenant_get(id).await?))
}

pub(crate) async fn tenant_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    let members = members(call, Purpose::Change)?;
    let changed = principal.tenant_update(id, &members).await?;
    json(StatusCode::OK, &Tenant::from(changed))
}

pub(crate) async fn tenant_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    principal.tenant_delete(id).await?;
    Ok(no_content())
}

// Producers.

pub(crate) async fn producer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members: ProducerMembers = members(call, Purpose::Create)?;
    let created = principal.producer_create(tenant, &members).await?;
    let mut client = Producer::try_from(created.connection)?;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn producer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = principal.producer_list(tenant, after.as_deref(), limit).await?;
    let producers: Result<Vec<Producer>, Refusal> =
        found.entries.into_iter().map(Producer::try_from).collect();
    list("producers", producers?, found.next)
}

pub(crate) async fn producer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::OK,
        &Producer::try_from(principal.producer_get(tenant, id).await?)?,
    )
}

pub(crate) async fn producer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    let members: ProducerMembers = members(call, Purpose::Change)?;
    let changed = principal.producer_update(tenant, id, &members).await?;
    let mut client = Producer::try_from(changed)?;
    client.warnings = members.warnings();
    json(StatusCode::OK, &client)
}

pub(crate) async fn producer_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    principal.producer_delete(tenant, id).await?;
    Ok(no_content())
}

// Consumers and their queues.

pub(crate) async fn consumer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members: ConsumerMembers = members(call, Purpose::Create)?;
    let created = principal.consumer_create(tenant, &members).await?;
    let mut client = Consumer::try_from(created.written.connection)?;
    client.settled_by = created.settled_by;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.written.secret, client))
}

pub(crate) async fn consumer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = principal.consumer_list(tenant, after.as_deref(), limit).await?;
    let consumers: Result<Vec<Consumer>, Refusal> =
        found.entries.into_iter().map(Consumer::try_from).collect();
    list("consumers", consumers?, found.next)
}

pub(crate) async fn consumer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::OK,
        &Consumer::try_from(principal.consumer_get(tenant, id).await?)?,
    )
}

pub(crate) async fn consumer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;

    let [tenant, id] = call.path();
    let members: ConsumerMembers = members(call, Purpose::Change)?;

    let changed = principal.consumer_update(tenant, id, &members).await?;
    let mut client = Consumer::try_from(changed.written)?;
    client.settled_by = changed.settled_by;
    client.warnings = members.warnings();
    json(StatusCode::OK, &client)
}

pub(crate) async fn consumer_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    principal.consumer_delete(tenant, id).await?;
    Ok(no_content())
}

pub(crate) async fn queue_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    let status = principal.consumer_queue(tenant, id).await?;
    json(StatusCode::OK, &Queue::from(status))
}

pub(crate) async fn purge_preview(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(StatusCode::OK, &principal.purge_preview(tenant, id).await?)
}

pub(crate) async fn queue_purge(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    no_members(call)?;
    let purged = principal.consumer_purge(tenant, id).await?;
    json(StatusCode::OK, &Purged { purged })
}

// Operators.

pub(crate) async fn operator_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let members = members(call, Purpose::Create)?;
    let created = principal.operator_create(&members).await?;
    let client = Operator::try_from(created.connection)?;
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn operator_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = principal.operator_list(after.as_deref(), limit).await?;
    let operators: Result<Vec<Operator>, Refusal> =
        found.entries.into_iter().map(Operator::try_from).collect();
    list("operators", operators?, found.next)
}

pub(crate) async fn operator_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    json(
        StatusCode::OK,
        &Operator::try_from(principal.operator_get(id).await?)?,
    )
}

pub(crate) async fn operator_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    let members = members(call, Purpose::Change)?;
    let changed = principal.operator_update(id, &members).await?;
    json(StatusCode::OK, &Operator::try_from(changed)?)
}

pub(crate) async fn operator_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [id] = call.path();
    principal.operator_delete(id).await?;
    Ok(no_content())
}

pub(crate) async fn me(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, caller) = operator(bus, call, outcome).await?;
    json(StatusCode::OK, &Operator::try_from(caller)?)
}

pub(crate) async fn ticket_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, caller) = operator(bus, call, outcome).await?;
    no_members(call)?;
    let credential = bus.operator_credential(bearer(&call.headers)).await?;
    let ticket = bus.ticket_create(&caller, credential, TICKET_LIFETIME).await?;
    json(
        StatusCode::CREATED,
        &Ticket::new(ClientSecret(ticket), TICKET_LIFETIME.as_secs()),
    )
}

pub(crate) async fn sessions_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    principal.sessions_end_all().await?;
    Ok(no_content())
}

// Secrets of all three kinds of client.

/// A new client with its first secret.
fn issued<T>(secret: NewSecret, client: T) -> Issued<T> {
    Issued {
        client_secret: ClientSecret(secret.secret),
        secret_id: secret.id,
        client,
    }
}

/// The client that the path names, and the secret if the path goes on.
fn named(call: &Call, kind: ConnectionKind) -> (ConnectionPath<'_>, &str) {
    let (tenant, id, secret) = match kind {
        ConnectionKind::Operator => {
            let [id, secret] = call.path();
            (None, id, secret)
        }
        ConnectionKind::Producer | ConnectionKind::Consumer => {
            let [tenant, id, secret] = call.path();
            (Some(tenant), id, secret)
        }
    };
    (ConnectionPath { kind, tenant, id }, secret)
}

async fn secret_create(bus: &Bus, call: &Call, outcome: &mut Outcome, kind: ConnectionKind) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    no_members(call)?;
    let new = principal.secret_create(&named(call, kind).0).await?;
    let secret = IssuedSecret {
        secret_id: new.id,
        client_secret: ClientSecret(new.secret),
        created_at: new.created_at,
    };
    json(StatusCode::CREATED, &secret)
}

async fn secret_list(bus: &Bus, call: &Call, outcome: &mut Outcome, kind: ConnectionKind) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let secrets = principal.secret_list(&named(call, kind).0).await?;
    let secrets = secrets.into_iter().map(|secret| Secret {
        secret_id: secret.id,
        created_at: secret.created_at,
    });
    list("secrets", secrets, None)
}

async fn secret_delete(bus: &Bus, call: &Call, outcome: &mut Outcome, kind: ConnectionKind) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let (path, secret) = named(call, kind);
    principal.secret_delete(&path, secret).await?;
    Ok(no_content())
}

macro_rules! handlers {
    ($($handler:ident = $verb:ident $kind:ident;)*) => {
        $(pub(crate) async fn $handler(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
            $verb(bus, call, outcome, ConnectionKind::$kind).await
        })*
    };
}

handlers! {
    producer_secret_create = secret_create Producer;
    producer_secret_list = secret_list Producer;
    producer_secret_delete = secret_delete Producer;
    consumer_secret_create = secret_create Consumer;
    consumer_secret_list = secret_list Consumer;
    consumer_secret_delete = secret_delete Consumer;
    operator_secret_create = secret_create Operator;
    operator_secret_list = secret_list Operator;
    operator_secret_delete = secret_delete Operator;
}
