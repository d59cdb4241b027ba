//! Rights: who may do what, and what each caller sees of a result.
//!
//! Other crates reach the operators' operations only through the handles of a [`Principal`]. The lookup that
//! returns a handle checks a right, and the handle's type offers only the operations which that right allows.
//! The API and the console also check each route's right first, to refuse a request before they parse it.

mod handles;
mod redaction;

use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{Action, ManageBus, OwnData, Rights, RoleScope};
use storybus_protocol::rule;

use super::Caller;
use super::actor::Actor;
use crate::Bus;
use crate::domain::connection::Role;
use crate::domain::grants::Grants;
use crate::domain::refusal::{Refusal, RefusalKind};

pub use handles::{BusHandle, OperatorHandle, ProducerHandle, QueueHandle, SecretsHandle, WorkspaceHandle};

/// What a caller may do.
#[derive(Debug, Clone)]
pub enum Access {
    /// What an operator with these roles may do.
    Operator(Grants),
    /// See and send the messages of this producer.
    Producer(Box<Caller>),
    /// See and repair the queue of this consumer.
    Consumer(Box<Caller>),
}

/// An authenticated caller. Its methods refuse with `403` what it has no right to.
#[derive(Clone)]
pub struct Principal {
    pub(super) bus: Bus,
    pub(super) actor: Actor,
    access: Access,
}

fn forbidden(why: impl Into<String>) -> Refusal {
    Refusal::policy(RefusalKind::Forbidden, rule::OPERATOR_NOT_REGISTERED, why)
}

impl Bus {
    pub(super) fn principal(&self, actor: Actor, access: Access) -> Principal {
        Principal {
            bus: self.clone(),
            actor,
            access,
        }
    }

    /// The process that hosts the bus, which has every right. Never use it for a request.
    #[must_use]
    pub fn as_host(&self) -> Principal {
        self.principal(Actor::bus(), Access::Operator(Rights::default().into()))
    }

    /// The whole bus as its host manages it. Never use it for a request.
    #[must_use]
    pub fn registry(&self) -> BusHandle<ManageBus> {
        BusHandle::unchecked(self.as_host())
    }

    /// The operator of an access token, with its id.
    ///
    /// # Errors
    ///
    /// `401` or `403` unless the token is that of an enabled operator.
    pub async fn as_operator(&self, bearer: Option<&str>) -> Result<(Principal, ConnectionId), Refusal> {
        let operator = self.operator(bearer).await?;
        let rights = operator.rights().cloned().ok_or_else(Refusal::internal)?;
        let principal = self.principal(Actor::client(&operator.id), Access::Operator(rights.into()));
        Ok((principal, operator.id))
    }

    /// An authenticated producer or consumer.
    #[must_use]
    pub fn as_client(&self, caller: Caller) -> Principal {
        let actor = Actor::client(&caller.connection.id);
        match caller.connection.role {
            Role::Consumer(_) => self.principal(actor, Access::Consumer(Box::new(caller))),
            _ => self.principal(actor, Access::Producer(Box::new(caller))),
        }
    }
}

impl Principal {
    /// Checks a right. `workspace` and `consumer` are empty if the request names none.
    ///
    /// # Errors
    ///
    /// `403 operator.not_registered`.
    pub fn authorize(&self, action: Action, workspace: &str, consumer: &str) -> Result<(), Refusal> {
        let (role, scope, own_data) = action.requirement();
        let own = match (&self.access, own_data) {
            (Access::Producer(own), OwnData::Producers | OwnData::AllClients)
            | (Access::Consumer(own), OwnData::Consumers | OwnData::AllClients) => Some(own),
            (Access::Consumer(own), OwnData::NamedConsumer) if own.connection.id.as_str() == consumer => {
                Some(own)
            }
            _ => None,
        };
        if let Some(own) = own.filter(|own| own.workspace.id.as_str() == workspace) {
            // A session of the console has not met this check yet.
            return own.workspace.require_not_held();
        }
        let grants = self.grants()?;
        let held = match scope {
            RoleScope::Workspace => grants.role_in(workspace),
            RoleScope::AnyWorkspace => Some(grants.strongest()),
            RoleScope::AllWorkspaces => grants.role_in_all(),
        };
        let why = match (held, scope) {
            (Some(held), _) if held >= role => return Ok(()),
            (Some(held), _) => format!("this needs the role {role}, and this operator has the role {held}"),
            (None, RoleScope::AllWorkspaces) => format!("this needs the role {role} for all workspaces"),
            (None, _) => "this operator has no role in this workspace".to_owned(),
        };
        Err(forbidden(format!("{why}; ask an admin")))
    }

    /// Whether it has a right in a workspace, at least for its own data.
    #[must_use]
    pub fn may(&self, action: Action, workspace: &str) -> bool {
        let itself = self.consumer().map_or("", |own| own.connection.id.as_str());
        self.authorize(action, workspace, itself).is_ok()
    }

    /// The same caller, whose change of a client or a workspace is refused unless that still has this version.
    #[must_use]
    pub fn based_on(&self, version: u64) -> Self {
        let mut principal = self.clone();
        principal.actor.based_on = Some(version);
        principal
    }

    /// The bus that it calls.
    #[must_use]
    pub fn bus(&self) -> &Bus {
        &self.bus
    }

    pub(super) fn grants(&self) -> Result<&Grants, Refusal> {
        let limit = match &self.access {
            Access::Operator(grants) => return Ok(grants),
            Access::Producer(_) => "a producer sees only its own messages",
            Access::Consumer(_) => "a consumer sees only its own queue",
        };
        Err(forbidden(format!(
            "{limit}. For this page, sign in as an operator"
        )))
    }

    /// Its id, if it is a producer.
    #[must_use]
    pub fn producer_id(&self) -> Option<&ConnectionId> {
        match &self.access {
            Access::Producer(own) => Some(&own.connection.id),
            _ => None,
        }
    }

    /// Itself, if it is a consumer.
    #[must_use]
    pub fn consumer(&self) -> Option<&Caller> {
        match &self.access {
            Access::Consumer(own) => Some(own),
            _ => None,
        }
    }
}
