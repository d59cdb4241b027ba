//! `storybus producers`.

use clap::{Args, Subcommand};
use storybus_client::{Document, Named as _};
use storybus_protocol::admin::{Producer, ProducerMembers, Rate, RateMembers, Tenant};
use storybus_protocol::client_setup::FirstCommand;

use super::api::Api;
use super::filters;
use super::flags::{Noun, Paging, either};
use super::names::{Names, Resource as _};
use super::notices::{self, NoticeFlags};
use super::resources::{self, entries, resettable, state};
use super::setup_file::LoginFile;
use crate::exit::Failure;
use crate::output::{self, Cell, Fields, Yes};
use crate::setting_flags::ResettableText;

#[derive(Debug, Subcommand)]
pub enum ProducersVerb {
    /// List the producers of the workspace
    #[command(after_help = "Example:\n  storybus producers list")]
    List {
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a producer
    #[command(after_help = "Example:\n  storybus producers show planning")]
    Show {
        /// ID or name
        producer: String,
    },
    /// Create a producer, and print its secret once
    #[command(
        after_help = "Example:\n  storybus producers create planning --system-id ncs-1 --type 'story.*,telling.*' --secret-file planning.secret"
    )]
    Create {
        /// Name, 1 to 200 characters
        name: String,
        /// Systems that it may publish for (system_id); each belongs to one producer of the bus. Repeatable, or a,b
        #[arg(long = "system-id", value_name = "ID", required = true, value_delimiter = ',')]
        system_ids: Vec<String>,
        /// Message types that it may publish: exact types, family.* or *. Repeatable, or a,b
        #[arg(long = "type", value_name = "TYPE", required = true, value_delimiter = ',')]
        message_types: Vec<String>,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        secret: LoginFile,
    },
    /// Change the given settings of a producer
    #[command(
        after_help = "A given list replaces the whole list; an empty value ('') empties it, so that the producer can publish nothing.
A disabled producer is locked out from its next request on.

Examples:
  storybus producers update planning --disable
  storybus producers update planning --type 'story.*,link.*' --rate 50/100"
    )]
    Update {
        /// ID or name
        producer: String,
        /// New name
        #[arg(long)]
        name: Option<String>,
        /// Systems that it may publish for, replacing the current list
        #[arg(long = "system-id", value_name = "ID", value_delimiter = ',')]
        system_ids: Option<Vec<ResettableText>>,
        /// Message types that it may publish, replacing the current list
        #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
        message_types: Option<Vec<ResettableText>>,
        #[command(flatten)]
        settings: Settings,
        /// Remove the rate limit
        #[arg(long, conflicts_with = "rate")]
        no_rate: bool,
        /// Block its access
        #[arg(long, conflicts_with = "enable")]
        disable: bool,
        /// Restore its access
        #[arg(long)]
        enable: bool,
    },
    /// Delete a producer
    #[command(
        after_help = "Its published messages are kept.\n\nExample:\n  storybus producers delete planning --yes"
    )]
    Delete {
        /// ID or name
        producer: String,
        #[command(flatten)]
        yes: Yes,
    },
}

#[derive(Debug, Args)]
pub struct Settings {
    /// Rate limit as messages per second and burst, such as 50/100
    #[arg(long, value_name = "PER_SECOND/BURST", value_parser = parse_rate)]
    rate: Option<RateMembers>,
    /// AWS role that may publish as this producer; in an update an empty value ('') removes it
    #[arg(long, value_name = "ARN")]
    role_arn: Option<ResettableText>,
    #[command(flatten)]
    notices: NoticeFlags,
}

fn parse_rate(text: &str) -> Result<RateMembers, &'static str> {
    let parsed = text
        .split_once('/')
        .and_then(|(per_second, burst)| Some((per_second.parse().ok()?, burst.parse().ok()?)));
    let (per_second, burst): (u32, u32) = parsed.ok_or("give PER_SECOND/BURST, such as 50/100")?;
    Ok(RateMembers::new(per_second.into(), burst.into()))
}

pub(super) fn run(noun: &Noun<ProducersVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    let (operator, ids_only) = (&api.operator, Names::default());
    match &noun.verb {
        ProducersVerb::List { paging } => resources::list(&api, paging, json, &HEAD, row),
        ProducersVerb::Show { producer } => {
            let found = api.named::<Producer>(producer)?;
            resources::show(&found, json, |found| fields(found, &api.names::<Tenant>()))
        }
        ProducersVerb::Create {
            name,
            system_ids,
            message_types,
            settings,
            secret,
        } => {
            let members = ProducerMembers {
                name: Some(name.clone()),
                system_ids: Some(entries(system_ids)),
                message_types: Some(entries(message_types)),
                role_arn: resettable(settings.role_arn.as_deref()),
                rate: settings.rate.map(Some),
                notice_url: settings.notices.url()?,
                notice_format: settings.notices.format(),
                notice_secret: settings.notices.secret()?,
                disabled: None,
            };
            let request = operator.create_producer(api.workspace_id()?, &members);
            let grants: Vec<_> = message_types.iter().filter_map(|it| it.parse().ok()).collect();
            let command = FirstCommand::for_producer(
                members.system_ids.as_deref().unwrap_or_default(),
                &grants,
                crate::example::som_types(),
            );
            let setup = secret.setup(&api, &noun.common.bus, command)?;
            resources::create(&api, request, secret.path(), setup, json, |new| {
                fields(new, &ids_only)
            })?;
            filters::check_types(message_types);
            filters::check_system_ids(&entries(system_ids));
            Ok(())
        }
        ProducersVerb::Update {
            producer,
            name,
            system_ids,
            message_types,
            settings,
            no_rate,
            disable,
            enable,
        } => {
            let members = ProducerMembers {
                name: name.clone(),
                system_ids: system_ids.as_deref().map(entries),
                message_types: message_types.as_deref().map(entries),
                role_arn: resettable(settings.role_arn.as_deref()),
                rate: (settings.rate.is_some() || *no_rate).then_some(settings.rate),
                notice_url: settings.notices.url()?,
                notice_format: settings.notices.format(),
                notice_secret: settings.notices.secret()?,
                disabled: either(*disable, *enable),
            };
            let found = api.named::<Producer>(producer)?;
            resources::require_change(&members)?;
            let changed = api.call(operator.update_producer(found.tenant.as_str(), found.id(), &members))?;
            resources::show(&changed, json, |changed| fields(changed, &ids_only))?;
            if changed.name != found.name {
                resources::note_similar_name(&api, &*changed);
            }
            filters::check_types(&entries(message_types.as_deref().unwrap_or_default()));
            filters::check_system_ids(&entries(system_ids.as_deref().unwrap_or_default()));
            Ok(())
        }
        ProducersVerb::Delete { producer, yes } => {
            let found = api.named::<Producer>(producer)?;
            output::confirm(&format!("Delete the producer {}", found.label()), yes.yes)?;
            api.call(operator.delete_producer(found.tenant.as_str(), found.id()))?;
            resources::deleted(Producer::NOUN, &found.label(), found.id(), json)
        }
    }
}

const HEAD: [&str; 5] = ["PRODUCER", "NAME", "STATE", "SYSTEMS", "TYPES"];

fn row(producer: &Document<Producer>) -> Vec<Cell> {
    vec![
        Cell::value(&producer.client_id),
        Cell::value(&producer.name),
        state(producer.disabled, false),
        Cell::list(&producer.system_ids, "none"),
        Cell::list(&producer.message_types, "none"),
    ]
}

fn fields(producer: &Producer, workspaces: &Names) -> Fields {
    const NONE: &str = "none: it can publish nothing";
    let Producer {
        client_id,
        tenant: workspace,
        name,
        system_ids,
        message_types,
        role_arn,
        rate,
        notices,
        disabled,
        created_at,
        // `filters` prints warnings that name the flags.
        warnings: _,
    } = producer;
    let rate = match rate {
        Some(Rate { per_second, burst }) => format!("{per_second} a second, {burst} at once"),
        None => "no limit".to_owned(),
    };
    let mut fields = vec![
        ("producer", Cell::value(client_id)),
        ("name", Cell::value(name)),
        ("workspace", workspaces.field(workspace.as_str())),
        ("state", state(*disabled, false)),
        ("systems", Cell::list(system_ids, NONE)),
        ("types", Cell::list(message_types, NONE)),
        ("rate", Cell::new(rate)),
        ("role", Cell::value(role_arn)),
        ("created", Cell::time(*created_at)),
    ];
    fields.extend(notices::field(notices));
    fields
}
