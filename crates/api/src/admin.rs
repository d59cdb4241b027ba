//! What operators manage: workspaces, clients and their secrets, the consumers' queues.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::connection::{Connection, Role, Workspace};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{
    Actor, ConnectionPath, ConsumerMembers, NewSecret, OperatorMembers, ProducerMembers, Purpose,
    RateMembers, TenantMembers,
};
use storybus_core::ops::session::TICKET_LIFETIME;
use storybus_core::ops::{Scope, permit};
use storybus_protocol::admin::{
    ClientSecret, Consumer, Issued, IssuedSecret, Operator, Producer, Purged, Queue, Secret, Tenant,
};
use storybus_protocol::id::ConnectionKind;
use storybus_protocol::rights::OperatorRole;

use crate::answer::{Answer, json, list, no_content};
use crate::extract::{Call, Outcome, bearer, object, operator, operator_with_rights, optional_object, page};
use crate::members::{Members, refuse_all};

// Workspaces, on the wire `tenants`.

fn tenant_members(call: &Call, purpose: Purpose) -> Result<TenantMembers, Refusal> {
    let (members, shape) = object(call, |m| TenantMembers {
        name: m.string("name"),
        strict_message_types: m.nullable_boolean("strict_message_types"),
    })?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

fn tenant(workspace: Workspace) -> Tenant {
    Tenant {
        tenant: workspace.id,
        name: workspace.name,
        strict_message_types: workspace.strict_message_types,
        created_at: workspace.created_at,
    }
}

pub(crate) async fn tenant_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let members = tenant_members(call, Purpose::Create)?;
    let created = bus.tenant_create(&actor, &members).await?;
    json(StatusCode::CREATED, &tenant(created))
}

pub(crate) async fn tenant_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (_, rights) = operator_with_rights(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = bus.tenant_list_for(&rights, after.as_deref(), limit).await?;
    list("tenants", found.entries.into_iter().map(tenant), found.next)
}

pub(crate) async fn tenant_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [id] = call.path();
    json(StatusCode::OK, &tenant(bus.tenant_get(id).await?))
}

pub(crate) async fn tenant_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    let members = tenant_members(call, Purpose::Change)?;
    let changed = bus.tenant_update(&actor, id, &members).await?;
    json(StatusCode::OK, &tenant(changed))
}

pub(crate) async fn tenant_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    bus.tenant_delete(&actor, id).await?;
    Ok(no_content())
}

// Producers.

fn producer_members(call: &Call, purpose: Purpose) -> Result<ProducerMembers, Refusal> {
    let change = purpose == Purpose::Change;
    let (members, shape) = object(call, |m| ProducerMembers {
        name: m.string("name"),
        system_ids: m.strings("system_ids"),
        message_types: m.strings("message_types"),
        role_arn: m.nullable_string("role_arn"),
        rate: m.nullable_object("rate", rate),
        disabled: if change { m.boolean("disabled") } else { None },
    })?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

fn rate(m: &mut Members<'_>) -> Option<RateMembers> {
    let (per_second, burst) = (m.integer("per_second"), m.integer("burst"));
    let (per_second, burst) = (m.required("per_second", per_second), m.required("burst", burst));
    // A member that is missing has its fault already; the other one is still checked.
    Some(RateMembers {
        per_second: per_second.unwrap_or(1),
        burst: burst.unwrap_or(1),
    })
}

fn producer(connection: Connection) -> Result<Producer, Refusal> {
    let (Role::Producer(role), Some(tenant)) = (connection.role, connection.workspace) else {
        return Err(Refusal::internal());
    };
    Ok(Producer {
        client_id: connection.id,
        tenant,
        name: connection.name,
        system_ids: role.system_ids,
        message_types: role.message_types.into_iter().map(String::from).collect(),
        role_arn: role.role_arn,
        rate: role.rate,
        disabled: connection.disabled,
        created_at: connection.created_at,
        warnings: Vec::new(),
    })
}

pub(crate) async fn producer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members = producer_members(call, Purpose::Create)?;
    let created = bus.producer_create(&actor, tenant, &members).await?;
    let mut client = producer(created.connection)?;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn producer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = bus.producer_list(tenant, after.as_deref(), limit).await?;
    let producers: Result<Vec<Producer>, Refusal> = found.entries.into_iter().map(producer).collect();
    list("producers", producers?, found.next)
}

pub(crate) async fn producer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(StatusCode::OK, &producer(bus.producer_get(tenant, id).await?)?)
}

pub(crate) async fn producer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    let members = producer_members(call, Purpose::Change)?;
    let changed = bus.producer_update(&actor, tenant, id, &members).await?;
    let mut client = producer(changed)?;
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

fn consumer_members(call: &Call, purpose: Purpose) -> Result<ConsumerMembers, Refusal> {
    let change = purpose == Purpose::Change;
    let (members, shape) = object(call, |m| ConsumerMembers {
        name: m.string("name"),
        message_types: m.strings("message_types"),
        topic_prefixes: m.strings("topic_prefixes"),
        sources: m.strings("sources"),
        max_receives: m.nullable_integer("max_receives"),
        visibility_seconds: m.nullable_integer("visibility_seconds"),
        reader_role_arn: m.nullable_string("reader_role_arn"),
        push_url: m.nullable_string("push_url"),
        disabled: if change { m.boolean("disabled") } else { None },
        paused: if change { m.boolean("paused") } else { None },
    })?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

fn consumer(connection: Connection) -> Result<Consumer, Refusal> {
    let (Role::Consumer(role), Some(tenant)) = (connection.role, connection.workspace) else {
        return Err(Refusal::internal());
    };
    Ok(Consumer {
        client_id: connection.id,
        tenant,
        name: connection.name,
        message_types: role.filter.message_types.into_iter().map(String::from).collect(),
        topic_prefixes: role.filter.topic_prefixes,
        sources: role.filter.sources,
        max_receives: role.max_receives,
        visibility_seconds: role.visibility_seconds,
        reader_role_arn: role.reader_role_arn,
        push_url: role.push.map(|push| push.url),
        paused: role.paused,
        disabled: connection.disabled,
        created_at: connection.created_at,
        settled_by: None,
        warnings: Vec::new(),
    })
}

pub(crate) async fn consumer_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let members = consumer_members(call, Purpose::Create)?;
    let created = bus.consumer_create(&actor, tenant, &members).await?;
    let mut client = consumer(created.written.connection)?;
    client.settled_by = created.settled_by;
    client.warnings = members.warnings();
    json(StatusCode::CREATED, &issued(created.written.secret, client))
}

pub(crate) async fn consumer_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant] = call.path();
    let (after, limit) = page(call)?;
    let found = bus.consumer_list(tenant, after.as_deref(), limit).await?;
    let consumers: Result<Vec<Consumer>, Refusal> = found.entries.into_iter().map(consumer).collect();
    list("consumers", consumers?, found.next)
}

pub(crate) async fn consumer_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [tenant, id] = call.path();
    json(StatusCode::OK, &consumer(bus.consumer_get(tenant, id).await?)?)
}

pub(crate) async fn consumer_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, rights) = operator_with_rights(bus, call, outcome).await?;
    let actor = Actor::operator(&caller.id);
    let [tenant, id] = call.path();
    let members = consumer_members(call, Purpose::Change)?;
    let only_pauses = ConsumerMembers {
        paused: members.paused,
        ..ConsumerMembers::default()
    };
    if members != only_pauses {
        permit(&rights, OperatorRole::Admin, Scope::Workspace(tenant))?;
    }
    let changed = bus.consumer_update(&actor, tenant, id, &members).await?;
    let mut client = consumer(changed.written)?;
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
    let ((), shape) = optional_object(call, |_| ())?;
    refuse_all(shape, Vec::new())?;
    let purged = bus.consumer_purge(&actor, tenant, id).await?;
    json(StatusCode::OK, &Purged { purged })
}

// Operators.

fn operator_members(call: &Call, purpose: Purpose) -> Result<OperatorMembers, Refusal> {
    let change = purpose == Purpose::Change;
    let (members, shape) = object(call, |m| OperatorMembers {
        role: m.string("role"),
        tenants: m.optional_strings("tenants"),
        name: m.string("name"),
        role_arn: m.nullable_string("role_arn"),
        disabled: if change { m.boolean("disabled") } else { None },
    })?;
    refuse_all(shape, members.faults(purpose))?;
    Ok(members)
}

fn operator_shown(connection: Connection) -> Operator {
    Operator {
        rights: connection.rights().cloned().unwrap_or_default(),
        role_arn: connection.operator_role_arn().map(str::to_owned),
        client_id: connection.id,
        name: connection.name,
        disabled: connection.disabled,
        created_at: connection.created_at,
    }
}

pub(crate) async fn operator_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let members = operator_members(call, Purpose::Create)?;
    let created = bus.operator_create(&actor, &members).await?;
    let client = operator_shown(created.connection);
    json(StatusCode::CREATED, &issued(created.secret, client))
}

pub(crate) async fn operator_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let (after, limit) = page(call)?;
    let found = bus.operator_list(after.as_deref(), limit).await?;
    let operators = found.entries.into_iter().map(operator_shown);
    list("operators", operators, found.next)
}

pub(crate) async fn operator_get(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    operator(bus, call, outcome).await?;
    let [id] = call.path();
    json(StatusCode::OK, &operator_shown(bus.operator_get(id).await?))
}

pub(crate) async fn operator_update(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    let members = operator_members(call, Purpose::Change)?;
    let changed = bus.operator_update(&actor, id, &members).await?;
    json(StatusCode::OK, &operator_shown(changed))
}

pub(crate) async fn operator_delete(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let actor = operator(bus, call, outcome).await?;
    let [id] = call.path();
    bus.operator_delete(&actor, id).await?;
    Ok(no_content())
}

pub(crate) async fn me(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, _) = operator_with_rights(bus, call, outcome).await?;
    json(StatusCode::OK, &operator_shown(caller))
}

pub(crate) async fn ticket_create(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let (caller, _) = operator_with_rights(bus, call, outcome).await?;
    let ((), shape) = optional_object(call, |_| ())?;
    refuse_all(shape, Vec::new())?;
    let credential = bus.operator_credential(bearer(&call.headers)).await?;
    let ticket = bus.ticket_create(&caller, credential, TICKET_LIFETIME).await?;
    json(
        StatusCode::CREATED,
        &serde_json::json!({"ticket": ticket, "expires_in": TICKET_LIFETIME.as_secs()}),
    )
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
    // The request has no members, so its body is optional.
    let ((), shape) = optional_object(call, |_| ())?;
    refuse_all(shape, Vec::new())?;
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
