//! `storybus operators`.

use clap::{Args, Subcommand};
use storybus_client::{Document, Named as _};
use storybus_protocol::admin::{Operator, OperatorMembers, Tenant};
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::{OperatorRole, Rights};

use super::api::Api;
use super::flags::{Noun, Paging, either};
use super::names::Resource as _;
use super::resources::{self, resettable, state};
use crate::exit::Failure;
use crate::output::secret::SecretFile;
use crate::output::{self, Cell, Fields, Yes};
use crate::setting_flags::ResettableText;

#[derive(Debug, Subcommand)]
pub enum OperatorsVerb {
    /// List all operators
    #[command(after_help = "Example:\n  storybus operators list")]
    List {
        #[command(flatten)]
        paging: Paging,
    },
    /// Show an operator
    #[command(after_help = "Example:\n  storybus operators show night-desk")]
    Show {
        /// ID or name
        operator: String,
    },
    /// Create an operator, and print its secret once
    #[command(
        mut_arg("role", |role| role.required(true)),
        after_help = "The role applies in all workspaces, unless you give --workspace or --only-workspace.

Examples:
  storybus operators create night-desk --role operator --secret-file night-desk.secret
  storybus operators create sports-editor --role reader --workspace Sport"
    )]
    Create {
        /// Name, 1 to 200 characters
        name: String,
        /// AWS role that may log in as this operator, with --aws-identity (a bus on AWS only)
        #[arg(long, value_name = "ARN")]
        role_arn: Option<String>,
        #[command(flatten)]
        rights: RightsArgs,
        #[command(flatten)]
        secret: SecretFile,
    },
    /// Change, disable or enable an operator
    #[command(after_help = "Example:\n  storybus operators update night-desk --disable")]
    Update {
        /// ID or name
        operator: String,
        /// New name
        #[arg(long)]
        name: Option<String>,
        /// AWS role that may log in as this operator, with --aws-identity (a bus on AWS only); an empty value ('') removes it
        #[arg(long, value_name = "ARN")]
        role_arn: Option<ResettableText>,
        #[command(flatten)]
        rights: RightsArgs,
        /// Block its access
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Restore its access
        #[arg(long)]
        enable: bool,
    },
    /// Delete an operator, except the last one that can log in
    #[command(after_help = "Example:\n  storybus operators delete night-desk --yes")]
    Delete {
        /// ID or name
        operator: String,
        #[command(flatten)]
        yes: Yes,
    },
}

#[derive(Debug, Args)]
pub struct RightsArgs {
    /// What it may do: a viewer sees no message bodies, a reader does, an operator also redrives and replays, an admin also manages clients
    #[arg(long, value_parser = OperatorRole::ALL.map(OperatorRole::name))]
    role: Option<String>,
    /// Limit the role to this workspace, by ID or name; repeatable
    #[arg(long = "only-workspace", value_name = "WORKSPACE")]
    tenants: Vec<String>,
    /// Let the role apply in all workspaces
    #[arg(long, conflicts_with = "tenants")]
    all_workspaces: bool,
}

impl RightsArgs {
    fn workspace_ids(&self, api: &Api) -> Result<Option<Vec<String>>, Failure> {
        let found = (self.tenants.iter()).map(|text| Ok(api.named::<Tenant>(text)?.id().to_owned()));
        let ids = found.collect::<Result<Vec<_>, Failure>>()?;
        Ok((self.all_workspaces || !ids.is_empty()).then_some(ids))
    }
}

pub(super) fn run(noun: &Noun<OperatorsVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        OperatorsVerb::List { paging } => resources::list(&api, paging, json, &HEAD, row),
        OperatorsVerb::Show { operator } => show(&api.named(operator)?, json),
        OperatorsVerb::Create {
            name,
            role_arn,
            rights,
            secret,
        } => {
            let mut tenants = rights.workspace_ids(&api)?;
            // A variable is meant for other commands, and must not decide on rights.
            if tenants.is_none() && noun.common.has_workspace_flag() {
                tenants = Some(vec![api.workspace_id()?.to_owned()]);
            }
            let members = OperatorMembers {
                name: Some(name.clone()),
                role: rights.role.clone(),
                tenants,
                role_arn: resettable(role_arn.as_deref()),
                disabled: None,
            };
            let file = secret.secret_file.as_deref();
            resources::create(
                &api,
                api.operator.create_operator(&members),
                file,
                None,
                json,
                |new| fields(new, new.rights.role.name()),
            )
            .map(drop)
        }
        OperatorsVerb::Update {
            operator,
            name,
            role_arn,
            rights,
            disable,
            enable,
        } => {
            let members = OperatorMembers {
                name: name.clone(),
                role: rights.role.clone(),
                tenants: rights.workspace_ids(&api)?,
                role_arn: resettable(role_arn.as_deref()),
                disabled: either(*disable, *enable),
            };
            let found = api.named::<Operator>(operator)?;
            resources::require_change(&members)?;
            let changed = api.call(api.operator.update_operator(found.id(), &members))?;
            show(&changed, json)?;
            if changed.name != found.name {
                resources::note_similar_name(&api, &*changed);
            }
            Ok(())
        }
        OperatorsVerb::Delete { operator, yes } => {
            let found = api.named::<Operator>(operator)?;
            output::confirm(&format!("Delete the operator {}", found.label()), yes.yes)?;
            api.call(api.operator.delete_operator(found.id()))?;
            resources::deleted(Operator::NOUN, &found.label(), found.id(), json)
        }
    }
}

const HEAD: [&str; 7] = [
    "OPERATOR",
    "NAME",
    "STATE",
    "CREATED",
    "AWS ROLE",
    "ROLE",
    "WORKSPACES",
];

fn row(operator: &Document<Operator>) -> Vec<Cell> {
    vec![
        Cell::value(&operator.client_id),
        Cell::value(&operator.name),
        state(operator.disabled, false),
        Cell::time(operator.created_at),
        Cell::value(&operator.role_arn),
        Cell::value(&role(operator)),
        workspaces(&operator.rights.tenants),
    ]
}

fn workspaces(ids: &[WorkspaceId]) -> Cell {
    if ids.is_empty() {
        Cell::new("all")
    } else {
        Cell::value(&ids)
    }
}

/// In the bus's own word, because a newer one may have more roles.
fn role(operator: &Document<Operator>) -> String {
    operator
        .text_at("/role")
        .unwrap_or_else(|| operator.rights.role.name().to_owned())
}

fn show(operator: &Document<Operator>, json: bool) -> Result<(), Failure> {
    resources::show(operator, json, |shown| fields(shown, &role(operator)))
}

fn fields(operator: &Operator, role: &str) -> Fields {
    let Operator {
        client_id,
        name,
        rights: Rights {
            role: _,
            tenants: workspace_ids,
        },
        role_arn,
        disabled,
        created_at,
    } = operator;
    vec![
        ("operator", Cell::value(client_id)),
        ("name", Cell::value(name)),
        ("role", Cell::new(role)),
        ("workspaces", workspaces(workspace_ids)),
        ("AWS role", Cell::value(role_arn)),
        ("state", state(*disabled, false)),
        ("created", Cell::time(*created_at)),
    ]
}
