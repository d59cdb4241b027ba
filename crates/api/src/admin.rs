//! What operators manage: workspaces, clients and their secrets, the consumers' queues.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::connection::Connection;
use storybus_core::domain::grants::Grants;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{
    Actor, ConnectionPath, ConsumerMembers, Members, NewSecret, ProducerMembers, Purpose, without_key,
};
use storybus_core::ops::session::TICKET_LIFETIME;
use storybus_core::ops::{Scope, permit};
use storybus_protocol::admin::{
    ClientSecret, Consumer, Issued, IssuedSecret, Operator, Producer, Purged, Queue, Secret, Tenant,
};
use storybus_protocol::id::ConnectionKind;
use storybus_protocol::rights::OperatorRole;

use crate::answer::{Answer, json, list, no_content};
use crate::extract::{Call, Outcome, bearer, no_members, object, operator, operator_with_rights, page};
use crate::members::refuse_all;

/// Reads the request of a creation or a change.
fn members<M: Members + Default>(call: &Call, purpose: Purpose) -> Result<M, Refusal> {
    let (members, shape) = object(call, |members| members.request::<M>())?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

pub(crate) async fn limits(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    json(StatusCode::OK, &bus.limits())
}

// Workspaces, on the wire `tenants`.

pub(crate) async fn tenant_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let members = members(call, Purpose::Create)?;
    let created = bus.tenant_create(&actor, &members).await?;
    json(StatusCode::CREATED, &Tenant::from(created))
}

pub(crate) async fn tenant_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, grants) = operator_with_rights(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = bus.tenant_list_for(&grants, after.as_deref(), limit).await?;
    list("tenants", found.entries.into_iter().map(Tenant::from), found.next)
}

pub(crate) async fn tenant_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [id] = call.path();
    json(StatusCode::OK, &Tenant::from(bus.tenant_get(id).await?))
}

pub(crate) async fn tenant_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    let members = members(call, Purpose::Change)?;
    let changed = bus.tenant_update(&actor, id, &members).await?;
    json(StatusCode::OK, &Tenant::from(changed))
}

pub(crate) async fn tenant_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    bus.tenant_delete(&actor, id).await?;
    Ok(no_content())
}

// Producers.

pub(crate) async fn producer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members: ProducerMembers = members(call, Purpose::Create)?;
    let created = bus.producer_create(&actor, tenant, &members).await?;
    let mut client = Producer::try_from(created.connection)?;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn producer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = bus.producer_list(tenant, after.as_deref(), limit).await?;
    let producers: Result<Vec<Producer>, Refusal> =
        found.entries.into_iter().map(Producer::try_from).collect();
    list("producers", producers?, found.next)
}

pub(crate) async fn producer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::OK,
        &Producer::try_from(bus.producer_get(tenant, id).await?)?,
    )
}

pub(crate) async fn producer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    let members: ProducerMembers = members(call, Purpose::Change)?;
    let changed = bus.producer_update(&actor, tenant, id, &members).await?;
    let mut client = Producer::try_from(changed)?;
    client.warnings = members.warnings();
    json(StatusCode::OK, &client)
}

pub(crate) async fn producer_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    bus.producer_delete(&actor, tenant, id).await?;
    Ok(no_content())
}

// Consumers and their queues.

/// A consumer as an operator with these roles may see it.
fn consumer(client: Connection, grants: &Grants) -> Result<Consumer, Refusal> {
    let mut consumer = Consumer::try_from(client)?;
    if grants.role_in(consumer.tenant.as_str()) != Some(OperatorRole::Admin) {
        consumer.push_url = consumer.push_url.as_deref().map(without_key);
        consumer.push_header_digests.clear();
    }
    Ok(consumer)
}

pub(crate) async fn consumer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members: ConsumerMembers = members(call, Purpose::Create)?;
    let created = bus.consumer_create(&actor, tenant, &members).await?;
    let mut client = Consumer::try_from(created.written.connection)?;
    client.settled_by = created.settled_by;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.written.secret, client))
}

pub(crate) async fn consumer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, grants) = operator_with_rights(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = bus.consumer_list(tenant, after.as_deref(), limit).await?;
    let consumers: Result<Vec<Consumer>, Refusal> = found
        .entries
        .into_iter()
        .map(|client| consumer(client, &grants))
        .collect();
    list("consumers", consumers?, found.next)
}

pub(crate) async fn consumer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, grants) = operator_with_rights(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(
        StatusCode::OK,
        &consumer(bus.consumer_get(tenant, id).await?, &grants)?,
    )
}

pub(crate) async fn consumer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, grants) = operator_with_rights(bus, call, outcome).await?;
    let actor = Actor::operator(&caller.id);
    let [tenant, id] = call.path();
    let members: ConsumerMembers = members(call, Purpose::Change)?;
    let only_pauses = ConsumerMembers {
        paused: members.paused,
        ..ConsumerMembers::default()
    };
    if members != only_pauses {
        permit(&grants, OperatorRole::Admin, Scope::Workspace(tenant))?;
    }
    let changed = bus.consumer_update(&actor, tenant, id, &members).await?;
    let mut client = consumer(changed.written, &grants)?;
    client.settled_by = changed.settled_by;
    client.warnings = members.warnings();
    json(StatusCode::OK, &client)
}

pub(crate) async fn consumer_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    bus.consumer_delete(&actor, tenant, id).await?;
    Ok(no_content())
}

pub(crate) async fn queue_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    let status = bus.consumer_queue(tenant, id).await?;
    json(StatusCode::OK, &Queue::from(status))
}

pub(crate) async fn queue_purge(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    no_members(call)?;
    let purged = bus.consumer_purge(&actor, tenant, id).await?;
    json(StatusCode::OK, &Purged { purged })
}

// Operators.

pub(crate) async fn operator_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let members = members(call, Purpose::Create)?;
    let created = bus.operator_create(&actor, &members).await?;
    let client = Operator::try_from(created.connection)?;
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn operator_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = bus.operator_list(after.as_deref(), limit).await?;
    let operators: Result<Vec<Operator>, Refusal> =
        found.entries.into_iter().map(Operator::try_from).collect();
    list("operators", operators?, found.next)
}

pub(crate) async fn operator_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [id] = call.path();
    json(StatusCode::OK, &Operator::try_from(bus.operator_get(id).await?)?)
}

pub(crate) async fn operator_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    let members = members(call, Purpose::Change)?;
    let changed = bus.operator_update(&actor, id, &members).await?;
    json(StatusCode::OK, &Operator::try_from(changed)?)
}

pub(crate) async fn operator_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    bus.operator_delete(&actor, id).await?;
    Ok(no_content())
}

pub(crate) async fn me(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, _) = operator_with_rights(bus, call, outcome).await?;
    json(StatusCode::OK, &Operator::try_from(caller)?)
}

pub(crate) async fn ticket_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, _) = operator_with_rights(bus, call, outcome).await?;
    no_members(call)?;
    let credential = bus.operator_credential(bearer(&call.headers)).await?;
    let ticket = bus.ticket_create(&caller, credential, TICKET_LIFETIME).await?;
    json(
        StatusCode::CREATED,
        &serde_json::json!({"ticket": ticket, "expires_in": TICKET_LIFETIME.as_secs()}),
    )
}

pub(crate) async fn sessions_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    bus.sessions_end_all(&actor).await?;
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
    let actor = operator(bus, call, outcome).await?;
    no_members(call)?;
    let new = bus.secret_create(&actor, &named(call, kind).0).await?;
    let secret = IssuedSecret {
        secret_id: new.id,
        client_secret: ClientSecret(new.secret),
        created_at: new.created_at,
    };
    json(StatusCode::CREATED, &secret)
}

async fn secret_list(bus: &Bus, call: &Call, outcome: &mut Outcome, kind: ConnectionKind) -> Answer {
    operator(bus, call, outcome).await?;
    let secrets = bus.secret_list(&named(call, kind).0).await?;
    let secrets = secrets.into_iter().map(|secret| Secret {
        secret_id: secret.id,
        created_at: secret.created_at,
    });
    list("secrets", secrets, None)
}

async fn secret_delete(bus: &Bus, call: &Call, outcome: &mut Outcome, kind: ConnectionKind) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let (path, secret) = named(call, kind);
    bus.secret_delete(&actor, &path, secret).await?;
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
