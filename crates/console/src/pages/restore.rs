//! An open restore: what is left to do, on the overview, and the forms that resume the bus and close the restore.

use askama::Template;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::restore::{
    HELD_NOTE, OpenRestore, REORDERED_ADVICE, RESUME_NOTE, STEPS_AFTER_RESTORE, UNCHECKED_EVENTS,
};
use storybus_protocol::rights::{Action, ManageBus, ManageWorkspace, ViewWorkspace};

use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, redirect};
use crate::text;
use crate::visit::Visit;

/// The open restores of the workspaces on one page.
#[derive(Template)]
#[template(path = "restores.html")]
pub(super) struct OpenRestores<'a> {
    v: &'a Visit,
    workspaces: Vec<RestoredWorkspace<'a>>,
}

struct RestoredWorkspace<'a> {
    workspace: &'a Workspace,
    restore: OpenRestore,
    may_close: bool,
}

impl RestoredWorkspace<'_> {
    fn link(&self, page: &str) -> Link {
        Link::to(page).with("w", &self.workspace.id)
    }

    fn has_findings(&self) -> bool {
        let restore = &self.restore;
        let has_any = restore.producers.len() + restore.stories.len() + restore.reordered_stories.len() > 0
            || restore.has_more_stories
            || restore.has_unchecked_events;
        // While the bus is held, no producer can report.
        has_any && !restore.held
    }
}

impl<'a> OpenRestores<'a> {
    pub(super) async fn of(v: &'a Visit, is_shown: impl Fn(&Workspace) -> bool) -> Result<Self, Refusal> {
        let mut workspaces = Vec::new();
        for workspace in &v.workspaces {
            if !is_shown(workspace) {
                continue;
            }
            let tenant = workspace.id.as_str();
            let restore = v
                .views_of(tenant, ViewWorkspace)
                .await?
                .restore_status()
                .await?
                .open;
            workspaces.extend(restore.map(|restore| RestoredWorkspace {
                workspace,
                restore,
                may_close: !workspace.is_held() && v.principal.may(Action::ManageWorkspace, tenant),
            }));
        }
        Ok(Self { v, workspaces })
    }

    fn is_held(&self) -> bool {
        self.workspaces.iter().any(|it| it.restore.held)
    }

    fn may_resume(&self) -> bool {
        self.v.principal.may(Action::ManageBus, "")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.workspaces.is_empty()
    }
}

pub(crate) async fn resume(v: &Visit) -> Answer {
    let form = Form::new(v, "Resume the bus?", "Resume the bus", v.to("overview"));
    let write = async {
        v.principal.whole_bus(ManageBus)?.restore_resume().await?;
        redirect(v.to("overview").with("done", "resumed"))
    };
    form.dangerous().says(RESUME_NOTE).handle(v, write).await
}

pub(crate) async fn close(v: &Visit) -> Answer {
    let title = format!("Close the restore of {}?", v.workspace_name(v.tenant()));
    let mut form = Form::new(v, title, "Close the restore", v.to("overview"))
        .says("The overview then no longer shows it. A relay that comes later still resends its messages.");
    let open = v.views(ViewWorkspace).await?.restore_status().await?.open;
    if let Some(open) = &open
        && open.producers.len() + open.stories.len() > 0
    {
        form = form.dangerous().says(format!(
            "The overview still lists {} and {}.",
            text::count(open.producers.len(), "producer"),
            text::count(open.stories.len(), "refused snapshot")
        ));
    }
    if open.is_some_and(|open| !open.reordered_stories.is_empty() || open.has_unchecked_events) {
        form = form
            .dangerous()
            .says("Some stories may have events out of order. Only the open restore lists them.");
    }
    let write = async {
        v.workspace(ManageWorkspace).await?.restore_close().await?;
        redirect(v.to("overview").with("done", "closed"))
    };
    form.handle(v, write).await
}
