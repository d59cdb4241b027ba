//! A request of a person who is signed in. Templates know it as `v`.

use std::ops::Deref;

use storybus_core::domain::connection::{Role, Workspace};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::rights::Access;
use storybus_core::ops::rights::{Principal, QueueHandle, WorkspaceHandle};
use storybus_core::ops::session::Session;
use storybus_inspect::Inspector;
use storybus_protocol::rights::{Action, OperatorRole, Right, ViewAccount};

use crate::cookies;
use crate::link::Link;
use crate::request::Request;
use crate::zone::{End, Zone};

/// The rows of a list.
pub(crate) const PAGE: usize = 50;

pub(crate) struct Visit {
    request: Request,
    pub(crate) session: Session,
    /// The operations of the core, with this person's rights.
    pub(crate) principal: Principal,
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
        let principal = request.bus.as_person(&session);
        let mut workspaces = match &session.access {
            Access::Operator(_) => {
                principal
                    .whole_bus(ViewAccount)?
                    .tenant_list(None, MAX_PAGE)
                    .await?
                    .entries
            }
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
            principal,
        })
    }

    /// The id of the workspace in the address, or else of the first one. Empty if there is none.
    pub(crate) fn tenant(&self) -> &str {
        self.query
            .get("w")
            .or(self.workspaces.first().map(|w| w.id.as_str()))
            .unwrap_or_default()
    }

    /// The workspace in the address, if the person has this right there.
    pub(crate) async fn workspace<R: Right>(&self, right: R) -> Result<WorkspaceHandle<R>, Refusal> {
        self.principal.workspace(self.tenant(), right).await
    }

    /// Its health and history.
    pub(crate) async fn views<R: Right>(&self, right: R) -> Result<Inspector<R>, Refusal> {
        self.views_of(self.tenant(), right).await
    }

    pub(crate) async fn views_of<R: Right>(
        &self,
        workspace: &str,
        right: R,
    ) -> Result<Inspector<R>, Refusal> {
        self.principal
            .workspace(workspace, right)
            .await
            .map(Inspector::new)
    }

    /// The consumer in the address, if the person has this right to it.
    pub(crate) async fn queue<R: Right>(&self, right: R) -> Result<QueueHandle<R>, Refusal> {
        self.principal.queue(self.tenant(), self.id(), right).await
    }

    pub(crate) fn workspace_name<'a>(&'a self, id: &'a str) -> &'a str {
        self.workspaces
            .iter()
            .find(|w| w.id.as_str() == id)
            .map_or(id, |w| &w.name)
    }

    /// The same, with its id if another workspace has that name too.
    pub(crate) fn workspace_label(&self, id: &str) -> String {
        let name = self.workspace_name(id);
        match self.workspaces.iter().filter(|w| w.name == name).count() {
            0 | 1 => name.to_owned(),
            _ => format!("{name} ({id})"),
        }
    }

    /// Whether a restore keeps the producers and consumers of this workspace out.
    pub(crate) fn is_held(&self, id: &str) -> bool {
        self.workspaces.iter().any(|w| w.id.as_str() == id && w.is_held())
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

    /// The role that the header shows. Outside the person's workspaces it is `viewer`.
    pub(crate) fn role(&self) -> Option<OperatorRole> {
        let Access::Operator(grants) = &self.session.access else {
            return None;
        };
        Some(grants.role_in(self.tenant()).unwrap_or(OperatorRole::Viewer))
    }

    /// Chooses the links and buttons of a page. The core checks each operation itself.
    fn may(&self, action: Action) -> bool {
        self.principal.may(action, self.tenant())
    }

    pub(crate) fn is_admin_of(&self, workspace: &str) -> bool {
        self.principal.may(Action::ManageWorkspace, workspace)
    }

    pub(crate) fn is_admin_anywhere(&self) -> bool {
        self.may(Action::AuditBus)
    }

    pub(crate) fn may_view(&self) -> bool {
        self.may(Action::ViewAccount)
    }

    pub(crate) fn may_read(&self) -> bool {
        self.may(Action::ReadMessage)
    }

    /// Whether the person may start replays and redrives.
    pub(crate) fn may_redeliver(&self) -> bool {
        let role = self.consumer().map(|caller| &caller.connection.role);
        self.may_operate() || matches!(role, Some(Role::Consumer(consumer)) if consumer.self_service)
    }

    pub(crate) fn may_operate(&self) -> bool {
        self.may(Action::ControlQueue)
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.may(Action::ManageWorkspace)
    }

    pub(crate) fn is_admin_of_all(&self) -> bool {
        self.may(Action::ManageBus)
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
