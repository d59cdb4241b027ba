//! A request of a person who is signed in. Templates know it as `v`.

use std::ops::Deref;

use storybus_core::domain::connection::{Role, Workspace};
use storybus_core::domain::grants::Grants;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::session::{Access, Session};
use storybus_protocol::rights::OperatorRole;

use crate::cookies;
use crate::link::Link;
use crate::request::Request;
use crate::zone::{End, Zone};

/// The rows of a list.
pub(crate) const PAGE: usize = 50;

pub(crate) struct Visit {
    request: Request,
    pub(crate) session: Session,
    /// The workspaces that the person may see, by name.
    pub(crate) workspaces: Vec<Workspace>,
    pub(crate) zone: Zone,
    /// When the request came.
    pub(crate) now: Millis,
}

impl Deref for Visit {
    type Target = Request;

    fn deref(&self) -> &Request {
        &self.request
    }
}

impl Visit {
    pub(crate) async fn begin(request: Request, session: Session) -> Result<Self, Refusal> {
        let mut workspaces = match &session.access {
            Access::Operator(grants) => request.bus.tenant_list_for(grants, None, MAX_PAGE).await?.entries,
            Access::Producer(caller) | Access::Consumer(caller) => vec![caller.workspace.as_ref().clone()],
        };
        workspaces.sort_by_cached_key(|workspace| workspace.name.to_lowercase());
        Ok(Self {
            zone: request
                .cookie(cookies::ZONE)
                .and_then(Zone::named)
                .unwrap_or(Zone::UTC),
            now: request.bus.ports().clock.now(),
            request,
            session,
            workspaces,
        })
    }

    /// The id of the workspace in the address, or else of the first one. Empty if there is none.
    pub(crate) fn tenant(&self) -> &str {
        self.query
            .get("w")
            .or(self.workspaces.first().map(|w| w.id.as_str()))
            .unwrap_or_default()
    }

    pub(crate) fn workspace_name<'a>(&'a self, id: &'a str) -> &'a str {
        self.workspaces
            .iter()
            .find(|w| w.id.as_str() == id)
            .map_or(id, |w| &w.name)
    }

    /// The id of what the page shows.
    pub(crate) fn id(&self) -> &str {
        self.query.text("id")
    }

    /// A page in the same workspace.
    pub(crate) fn to(&self, page: &str) -> Link {
        Link::to(page).with("w", self.tenant())
    }

    /// Another page about the same thing.
    pub(crate) fn about(&self, page: &str) -> Link {
        self.to(page).id(self.id())
    }

    /// Where the list on this page continues.
    pub(crate) fn cursor(&self) -> Option<&str> {
        self.query.get("cursor")
    }

    pub(crate) fn grants(&self) -> Result<&Grants, Refusal> {
        match &self.session.access {
            Access::Operator(grants) => Ok(grants),
            Access::Producer(_) | Access::Consumer(_) => Err(Refusal::internal()),
        }
    }

    /// The producer that is signed in, if it is one.
    pub(crate) fn producer(&self) -> Option<&Caller> {
        match &self.session.access {
            Access::Producer(caller) => Some(caller),
            Access::Operator(_) | Access::Consumer(_) => None,
        }
    }

    /// The consumer that is signed in, if it is one.
    pub(crate) fn consumer(&self) -> Option<&Caller> {
        match &self.session.access {
            Access::Consumer(caller) => Some(caller),
            Access::Operator(_) | Access::Producer(_) => None,
        }
    }

    /// The role in the workspace of the address. Outside the person's workspaces it is `viewer`,
    /// which only chooses the links that a page shows: `routes` refuses the workspace's own pages.
    pub(crate) fn role(&self) -> Option<OperatorRole> {
        Some(
            self.grants()
                .ok()?
                .role_in(self.tenant())
                .unwrap_or(OperatorRole::Viewer),
        )
    }

    fn has(&self, role: OperatorRole) -> bool {
        self.role() >= Some(role)
    }

    pub(crate) fn is_admin_of(&self, workspace: &str) -> bool {
        self.grants()
            .is_ok_and(|grants| grants.role_in(workspace) == Some(OperatorRole::Admin))
    }

    pub(crate) fn is_admin_anywhere(&self) -> bool {
        self.grants()
            .is_ok_and(|grants| grants.strongest() == OperatorRole::Admin)
    }

    pub(crate) fn may_view(&self) -> bool {
        self.has(OperatorRole::Viewer)
    }

    /// Producers read their own messages, and consumers their dead letters.
    pub(crate) fn may_read(&self) -> bool {
        self.has(OperatorRole::Reader) || self.grants().is_err()
    }

    /// Whether the person may start replays and redrives.
    pub(crate) fn may_redeliver(&self) -> bool {
        let role = self.consumer().map(|caller| &caller.connection.role);
        self.may_operate() || matches!(role, Some(Role::Consumer(consumer)) if consumer.self_service)
    }

    pub(crate) fn may_operate(&self) -> bool {
        self.has(OperatorRole::Operator)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.has(OperatorRole::Admin)
    }

    pub(crate) fn is_admin_of_all(&self) -> bool {
        self.grants()
            .is_ok_and(|grants| grants.role_in_all() == Some(OperatorRole::Admin))
    }

    /// `from` and `to` of the address. The address names their zone, so it can be shared.
    pub(crate) fn range(&self) -> Result<[Option<Millis>; 2], Refusal> {
        let zone = self
            .query
            .get("zone")
            .and_then(Zone::named)
            .unwrap_or_else(|| self.zone.clone());
        let read = |name: &str, end| {
            let invalid = || {
                Refusal::request_invalid(
                    format!("/{name}"),
                    "is not a date with a time, such as 2026-12-03T02:14",
                )
            };
            self.query
                .get(name)
                .map(|text| zone.parse(text, end).ok_or_else(invalid))
                .transpose()
        };
        Ok([read("from", End::From)?, read("to", End::To)?])
    }
}
