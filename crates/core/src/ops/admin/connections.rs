//! What producers, consumers and operators have in common.

use std::fmt;

use serde_json::{Map, Value};
use storybus_protocol::admin;
use storybus_protocol::id::{ConnectionId, ConnectionKind, SecretId, WorkspaceId};
use storybus_protocol::rights::ViewWorkspace;
use storybus_protocol::rule;

use super::ids::prefix;
use super::{
    Actor, Fixed, MAX_ATTEMPTS, Page, after, members_of, overtaken, previous, refused_connection,
    tenant_not_found,
};
use crate::bus::Bus;
use crate::domain::connection::{Connection, Role};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ops::rights::WorkspaceHandle;
use crate::ports::BusEvent;
use crate::ports::workspaces::RegistryError;

/// A secret that was made now: the only time it is seen.
#[derive(Clone, PartialEq, Eq)]
pub struct NewSecret {
    /// Its id, which is not secret.
    pub id: SecretId,
    /// The secret itself, of `[A-Za-z0-9_-]`.
    pub secret: String,
    /// When it was made.
    pub created_at: Millis,
}

impl fmt::Debug for NewSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // the secret never reaches a log
        f.debug_struct("NewSecret")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// A connection that was made now, with its first secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued {
    /// The connection.
    pub connection: Connection,
    /// Its first secret.
    pub secret: NewSecret,
}

/// A client's settings and state, as the operator API answers them to an admin.
///
/// # Errors
///
/// The stored client is damaged.
pub fn settings_of(client: &Connection) -> Result<Map<String, Value>, Refusal> {
    Ok(match client.kind() {
        ConnectionKind::Producer => members_of(&admin::Producer::try_from(client.clone())?),
        ConnectionKind::Consumer => members_of(&admin::Consumer::try_from(client.clone())?),
        ConnectionKind::Operator => members_of(&admin::Operator::try_from(client.clone())?),
    })
}

/// The noun of a kind, as in actions and rules.
pub(super) fn noun(kind: ConnectionKind) -> &'static str {
    match kind {
        ConnectionKind::Producer => "producer",
        ConnectionKind::Consumer => "consumer",
        ConnectionKind::Operator => "operator",
    }
}

/// `404 <kind>.not_found`.
pub(super) fn not_found(kind: ConnectionKind) -> Refusal {
    let (rule, message) = match kind {
        ConnectionKind::Producer => (
            rule::PRODUCER_NOT_FOUND,
            "there is no such producer in this workspace",
        ),
        ConnectionKind::Consumer => (
            rule::CONSUMER_NOT_FOUND,
            "there is no such consumer in this workspace",
        ),
        ConnectionKind::Operator => (rule::OPERATOR_NOT_FOUND, "there is no such operator"),
    };
    Refusal::policy(RefusalKind::NotFound, rule, message)
}

/// The ids of a connection, outermost first.
pub(super) fn subject(connection: &Connection) -> Vec<String> {
    connection
        .workspace
        .iter()
        .map(WorkspaceId::to_string)
        .chain([connection.id.to_string()])
        .collect()
}

/// `400 request.invalid`, at the member that would have shut it out, if one would.
pub(super) fn last_operator(written: &Connection) -> Refusal {
    let refusal = Refusal::policy(
        RefusalKind::Invalid,
        rule::REQUEST_INVALID,
        "this is the last operator that can log in as admin of all workspaces; create another one first",
    );
    if written.disabled {
        refusal.at("/disabled")
    } else {
        refusal
    }
}

impl Bus {
    /// Adds a connection with its first secret.
    pub(super) async fn connection_create(
        &self,
        actor: &Actor,
        workspace: Option<&WorkspaceId>,
        name: &str,
        role: &Role,
        details: Value,
        fixed: Fixed<'_>,
    ) -> Result<Issued, Refusal> {
        let (secret, new) = self.secret_make(fixed.secret).await?;
        let mut connection = Connection {
            id: self.id_or_fresh(fixed, prefix(kind_of(role)))?,
            workspace: workspace.cloned(),
            name: name.to_owned(),
            disabled: false,
            times_disabled: 0,
            created_at: secret.created_at,
            secrets: vec![secret],
            role: role.clone(),
            version: 1,
        };
        for _ in 0..MAX_ATTEMPTS {
            let action = format!("{}.create", noun(connection.kind()));
            let entry = self.audit_entry(actor, &action, subject(&connection), details.clone());
            let written = self.ports.connections.create(&connection, &entry).await;
            self.notify(BusEvent::ConnectionWritten(&connection.id));
            match written {
                Ok(()) => {
                    return Ok(Issued {
                        connection,
                        secret: new,
                    });
                }
                Err(RegistryError::Changed) => {
                    connection.id = self.id_or_fresh(fixed, prefix(kind_of(role)))?
                }
                // the workspace was deleted since
                Err(RegistryError::NotFound) => return Err(tenant_not_found()),
                Err(error) => return Err(refused_connection("connection_create", &connection, &error)),
            }
        }
        Err(overtaken())
    }

    /// The client of this kind with this id. Operators have no workspace.
    pub(crate) async fn connection_find(
        &self,
        workspace: Option<&WorkspaceId>,
        kind: ConnectionKind,
        id: &str,
    ) -> Result<Connection, Refusal> {
        let id: ConnectionId = id.parse().map_err(|_| not_found(kind))?;
        let found = self.ports.connections.get(&id).await;
        found
            .map_err(|e| refused_by_store("connection_find", &e))?
            .filter(|c| c.kind() == kind && c.workspace.as_ref() == workspace)
            .ok_or_else(|| not_found(kind))
    }

    /// Up to `limit` connections of a kind behind the id `after`.
    pub(crate) async fn connection_list(
        &self,
        kind: ConnectionKind,
        workspace: Option<&WorkspaceId>,
        from: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        let from: Option<ConnectionId> = after(from)?;
        let found = self
            .ports
            .connections
            .list(workspace, kind, from.as_ref(), limit.saturating_add(1))
            .await;
        let found = found.map_err(|e| refused_by_store("connection_list", &e))?;
        Ok(Page::of(found, limit, |c| c.id.to_string()))
    }

    /// Changes and writes a client, again when somebody else was faster. A change that changes nothing writes nothing.
    pub(super) async fn connection_change(
        &self,
        actor: &Actor,
        client: &Connection,
        write: &Write,
        change: impl Fn(&mut Connection) -> Result<(), Refusal>,
    ) -> Result<Connection, Refusal> {
        let mut read = client.clone();
        for _ in 0..MAX_ATTEMPTS {
            actor.check_version(read.version)?;
            let mut changed = read.clone();
            change(&mut changed)?;
            if changed == read {
                return Ok(read);
            }
            if changed.disabled && !read.disabled {
                changed.times_disabled = read.times_disabled.wrapping_add(1);
            }
            changed.version += 1;
            let mut subject = subject(&changed);
            subject.extend(write.part.clone());
            let mut entry = self.audit_entry(actor, &write.action, subject, write.details.clone());
            entry.previous = previous(settings_of(&read)?, &settings_of(&changed)?);
            let written = self.ports.connections.update(&changed, &entry).await;
            self.notify(BusEvent::ConnectionWritten(&changed.id));
            match written {
                Ok(()) => return Ok(changed),
                Err(RegistryError::Changed) => {
                    read = self
                        .connection_find(client.workspace.as_ref(), client.kind(), client.id.as_str())
                        .await?;
                }
                Err(error) => return Err(refused_connection("connection_change", &changed, &error)),
            }
        }
        Err(overtaken())
    }

    /// Deletes one.
    pub(super) async fn connection_delete(
        &self,
        actor: &Actor,
        connection: &Connection,
    ) -> Result<(), Refusal> {
        let action = format!("{}.delete", noun(connection.kind()));
        let mut entry = self.audit_entry(actor, &action, subject(connection), serde_json::json!({}));
        entry.previous = previous(settings_of(connection)?, &Map::new());
        let deleted = self.ports.connections.delete(&connection.id, &entry).await;
        self.notify(BusEvent::ConnectionWritten(&connection.id));
        deleted.map_err(|e| refused_connection("connection_delete", connection, &e))
    }
}

/// A write for the audit.
pub(super) struct Write {
    /// Such as `consumer.update`.
    pub(super) action: String,
    /// The id of a part of the connection, if the write is to one.
    pub(super) part: Option<String>,
    /// What was given.
    pub(super) details: Value,
}

fn kind_of(role: &Role) -> ConnectionKind {
    match role {
        Role::Producer(_) => ConnectionKind::Producer,
        Role::Consumer(_) => ConnectionKind::Consumer,
        Role::Operator(_) => ConnectionKind::Operator,
    }
}

impl WorkspaceHandle<ViewWorkspace> {
    /// Up to `limit` producers after the id `after`.
    pub async fn producer_list(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        self.clients(ConnectionKind::Producer, after, limit).await
    }

    /// Up to `limit` consumers after the id `after`.
    pub async fn consumer_list(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        self.clients(ConnectionKind::Consumer, after, limit).await
    }

    async fn clients(
        &self,
        kind: ConnectionKind,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Connection>, Refusal> {
        let page = self
            .caller
            .bus
            .connection_list(kind, Some(self.id()), after, limit)
            .await?;
        Ok(page.map(|client| self.caller.redacted(client)))
    }
}
