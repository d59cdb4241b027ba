//! `storybus workspaces`.

use clap::{Args, Subcommand};
use storybus_client::Named as _;
use storybus_protocol::admin::{Tenant, TenantMembers};

use super::api::Api;
use super::flags::{Noun, Paging, either};
use super::names::Resource as _;
use super::notices::{self, NoticeFlags};
use super::resources;
use crate::exit::Failure;
use crate::output::{self, Cell, Fields, Yes};

#[derive(Debug, Subcommand)]
pub enum WorkspacesVerb {
    /// List all workspaces
    #[command(after_help = "Example:\n  storybus workspaces list")]
    List {
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a workspace
    #[command(after_help = "Example:\n  storybus workspaces show \"Harbour News\"")]
    Show {
        /// ID or name
        workspace_name: String,
    },
    /// Create a workspace
    #[command(after_help = "Example:\n  storybus workspaces create \"Harbour News\" --strict")]
    Create {
        /// Name, 1 to 200 characters
        name: String,
        /// Refuse message types that SOM 1.0 does not define
        #[arg(long)]
        strict: bool,
        #[command(flatten)]
        settings: WorkspaceSettings,
    },
    /// Change the given settings of a workspace
    #[command(after_help = "Example:\n  storybus workspaces update \"Harbour News\" --no-strict")]
    Update {
        /// ID or name
        workspace_name: String,
        /// New name
        #[arg(long)]
        name: Option<String>,
        /// Refuse message types that SOM 1.0 does not define
        #[arg(long, conflicts_with = "no_strict")]
        strict: bool,
        /// Accept message types that SOM 1.0 does not define, with a note
        #[arg(long)]
        no_strict: bool,
        #[command(flatten)]
        settings: WorkspaceSettings,
    },
    /// Delete a workspace without clients
    #[command(
        after_help = "This also deletes its messages, stories and archive.\n\nExample:\n  storybus workspaces delete \"Harbour News\" --yes"
    )]
    Delete {
        /// ID or name
        workspace_name: String,
        #[command(flatten)]
        yes: Yes,
    },
}

#[derive(Debug, Args)]
pub struct WorkspaceSettings {
    /// Days to keep a story's last snapshot after its last change, 1 to 3,650; 0 is the archive's time, as initially
    #[arg(long, value_name = "DAYS")]
    snapshot_days: Option<u32>,
    /// Let only a story's owner publish its snapshots
    #[arg(long, conflicts_with = "no_enforce_story_owner")]
    enforce_story_owner: bool,
    /// Let any producer of snapshots change any story, as initially
    #[arg(long)]
    no_enforce_story_owner: bool,
    #[command(flatten)]
    notices: NoticeFlags,
}

impl WorkspaceSettings {
    fn members(&self, name: Option<String>, strict: Option<bool>) -> Result<TenantMembers, Failure> {
        Ok(TenantMembers {
            name,
            strict_message_types: strict.map(Some),
            snapshot_days: self.snapshot_days.map(|days| (days > 0).then_some(days.into())),
            enforce_story_owner: either(self.enforce_story_owner, self.no_enforce_story_owner).map(Some),
            notice_url: self.notices.url()?,
            notice_format: self.notices.format(),
            notice_secret: self.notices.secret()?,
        })
    }
}

pub(super) fn run(noun: &Noun<WorkspacesVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        WorkspacesVerb::List { paging } => {
            let head = ["WORKSPACE", "NAME", "STRICT", "CREATED"];
            resources::list(
                &api,
                paging,
                json,
                &head,
                |workspace: &storybus_client::Document<Tenant>| {
                    vec![
                        Cell::value(&workspace.tenant),
                        Cell::value(&workspace.name),
                        Cell::value(&workspace.strict_message_types),
                        Cell::time(workspace.created_at),
                    ]
                },
            )
        }
        WorkspacesVerb::Show { workspace_name } => resources::show(&api.named(workspace_name)?, json, fields),
        WorkspacesVerb::Create {
            name,
            strict,
            settings,
        } => {
            let members = settings.members(Some(name.clone()), strict.then_some(true))?;
            let created = api.call_once(
                api.operator.create_workspace(&members),
                "storybus workspaces list",
            )?;
            resources::show(&created, json, fields)?;
            resources::note_similar_name(&api, &*created);
            if !json {
                let id = created.id();
                output::next(&[
                    (
                        format!("storybus producers create NAME --system-id ID --type 'story.*' -w {id}"),
                        "who publishes",
                    ),
                    (format!("storybus consumers create NAME -w {id}"), "who reads"),
                ])?;
            }
            Ok(())
        }
        WorkspacesVerb::Update {
            workspace_name,
            name,
            strict,
            no_strict,
            settings,
        } => {
            let members = settings.members(name.clone(), either(*strict, *no_strict))?;
            let found = api.named::<Tenant>(workspace_name)?;
            resources::require_change(&members)?;
            let changed = api.call(api.operator.update_workspace(found.id(), &members))?;
            resources::show(&changed, json, fields)?;
            if changed.name != found.name {
                resources::note_similar_name(&api, &*changed);
            }
            Ok(())
        }
        WorkspacesVerb::Delete { workspace_name, yes } => {
            let found = api.named::<Tenant>(workspace_name)?;
            output::confirm(
                &format!(
                    "Delete the workspace {} with its stories and its archive",
                    found.label()
                ),
                yes.yes,
            )?;
            api.call(api.operator.delete_workspace(found.id()))?;
            resources::deleted(Tenant::NOUN, &found.label(), found.id(), json)
        }
    }
}

fn fields(workspace: &Tenant) -> Fields {
    let Tenant {
        tenant: id,
        name,
        strict_message_types,
        created_at,
        snapshot_days,
        enforce_story_owner,
        notices,
    } = workspace;
    let mut fields = vec![
        ("workspace", Cell::value(id)),
        ("name", Cell::value(name)),
        ("strict", Cell::value(strict_message_types)),
        (
            "snapshots",
            Cell::new(snapshot_days.map_or_else(
                || "kept as long as the archive".to_owned(),
                |days| format!("kept for {}", output::count(days.into(), "day", "days")),
            )),
        ),
        (
            "owners",
            Cell::new(if *enforce_story_owner {
                "enforced"
            } else {
                "not enforced"
            }),
        ),
        ("created", Cell::time(*created_at)),
    ];
    fields.extend(notices::field(notices));
    fields
}
