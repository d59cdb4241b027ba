//! Lists, creates, changes and deletes workspaces.

use askama::Template;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::TenantMembers;
use storybus_protocol::rights::{ManageBus, ManageWorkspace, ViewAccount, ViewWorkspace};

use super::settings::notices;
use crate::form::{Field, Form};
use crate::link::Link;
use crate::reply::{Answer, page, redirect};
use crate::visit::{PAGE, Visit};

#[derive(Template)]
#[template(path = "workspaces.html")]
struct List<'a> {
    v: &'a Visit,
    workspaces: Vec<Workspace>,
    next: Option<String>,
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let mut found = v
        .principal
        .whole_bus(ViewAccount)?
        .tenant_list(v.cursor(), PAGE)
        .await?;
    found
        .entries
        .sort_by_cached_key(|workspace| workspace.name.to_lowercase());
    page(
        "Workspaces",
        &List {
            v,
            workspaces: found.entries,
            next: found.next,
        },
    )
}

fn form(
    v: &Visit,
    title: &str,
    button: &str,
    old: Option<&Workspace>,
) -> (Form, Result<TenantMembers, Refusal>) {
    let mut form = Form::new(v, title, button, v.to("workspaces"));
    form.fields = vec![
        Field::text("name", "Name", old.map(|old| old.name.as_str())),
        Field::checkbox(
            "strict",
            "Message types",
            "Refuse types that have no schema",
            old.is_some_and(|old| old.strict_message_types),
        ),
        Field::number(
            "snapshot_days",
            "Days to keep a story's last snapshot",
            old.and_then(|old| old.snapshot_days),
        )
        .help("1 to 3,650, counted from its last change. Empty: as long as the archive keeps a message, and by default 400 days for a planned story."),
        Field::checkbox(
            "enforce_story_owner",
            "Owners",
            "Only a story's owner may publish its snapshots",
            old.is_some_and(|old| old.enforce_story_owner),
        ),
    ];
    form.fields
        .extend(notices::fields(old.and_then(|old| old.notices.as_deref())));
    if let Some(old) = old {
        (form.is_change, form.action) = (true, v.here().with("w", &old.id));
    }
    let edits = form.edits(v);
    let members = edits.number("snapshot_days").map(|snapshot_days| TenantMembers {
        snapshot_days,
        enforce_story_owner: edits.ticked("enforce_story_owner").map(Some),
        notice_url: edits.optional("notice_url"),
        notice_format: edits.optional("notice_format"),
        notice_secret: edits.optional("notice_secret"),
        name: edits.text("name"),
        strict_message_types: edits.ticked("strict").map(Some),
    });
    (form, members)
}

fn saved(workspace: &Workspace) -> Answer {
    redirect(
        Link::to("workspaces")
            .with("w", &workspace.id)
            .with("done", "saved"),
    )
}

pub(crate) async fn create(v: &Visit) -> Answer {
    let (form, members) = form(v, "New workspace", "Create the workspace", None);
    form.handle(v, async {
        saved(&v.principal.whole_bus(ManageBus)?.tenant_create(&members?).await?)
    })
    .await
}

pub(crate) async fn change(v: &Visit) -> Answer {
    let old = v.workspace(ViewWorkspace).await?.stored().clone();
    let (form, members) = form(v, &format!("Change {}", old.name), "Save", Some(&old));
    form.handle(v, async {
        saved(
            &v.principal
                .based_on(old.version)
                .workspace(v.tenant(), ManageWorkspace)
                .await?
                .tenant_update(&members?)
                .await?,
        )
    })
    .await
}

pub(crate) async fn delete(v: &Visit) -> Answer {
    // Never the default workspace: it may be another one by the time of the confirmation.
    let tenant = v.query.text("w");
    let name = v
        .principal
        .workspace(tenant, ViewWorkspace)
        .await?
        .stored()
        .clone()
        .name;
    let form = Form::new(
        v,
        format!("Delete the workspace {name}?"),
        format!("Delete {name}"),
        v.to("workspaces"),
    );
    let form = form.dangerous().says("Its stories, snapshots and archived messages are deleted for good: no later workspace can open them. Its producers and consumers must be deleted first.");
    let write = async {
        v.principal
            .workspace(tenant, ManageBus)
            .await?
            .tenant_delete()
            .await?;
        redirect(Link::to("workspaces").with("done", "deleted"))
    };
    form.handle(v, write).await
}
