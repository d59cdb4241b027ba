//! `storybus profiles`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::exit::{self, Failure};
use crate::output::{self, Cell, Table};
use crate::profiles::{Profile, Profiles};

const HELP: &str = "Profiles are in storybus/config.toml in $XDG_CONFIG_HOME or ~/.config, or in the file of --config or STORYBUS_CONFIG:

  [profiles.prod]
  url = \"https://bus.example.org/v1/\"
  client_id = \"o4fq0w9\"
  client_secret_file = \"prod.secret\"     # contains only the secret, mode 600; relative to this file
  workspace = \"Harbour News\"
  ca_file = \"company-ca.pem\"             # if the system does not trust the bus's authority

  [profiles.laptop]
  credentials_file = \"~/bus/storybus-data/credentials.json\"

Secrets are not allowed in the profile file itself.

Examples:
  storybus profiles list
  storybus status --profile prod";

#[derive(Debug, Args)]
#[command(subcommand_required = true, arg_required_else_help = true, after_help = HELP)]
pub struct ProfilesArgs {
    #[command(subcommand)]
    verb: ProfilesVerb,
}

#[derive(Debug, Subcommand)]
pub(super) enum ProfilesVerb {
    /// List the profiles
    #[command(after_help = HELP)]
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Profile file [default: storybus/config.toml in $XDG_CONFIG_HOME or ~/.config]
        #[arg(long, value_name = "FILE", env = "STORYBUS_CONFIG", value_parser = crate::line_ends::file_name())]
        config: Option<std::path::PathBuf>,
    },
}

/// Runs it.
pub(super) fn run(args: &ProfilesArgs) -> Result<(), Failure> {
    let ProfilesVerb::List { json, config } = &args.verb;
    let profiles = Profiles::read(config.as_deref()).map_err(|e| Failure::new(exit::UNUSABLE, e))?;
    let file = profiles.file.display().to_string();
    if *json {
        let all: Vec<Value> = profiles.by_name.iter().map(|(n, p)| document(n, p)).collect();
        return output::value(&json!({ "config": file, "profiles": all }));
    }
    let mut table = Table::new(&["PROFILE", "URL", "CLIENT", "WORKSPACE", "SECRET"]);
    for (name, profile) in &profiles.by_name {
        let secret = match (&profile.client_secret_file, &profile.credentials_file) {
            _ if profile.aws_identity => "AWS identity".to_owned(),
            (Some(file), _) | (None, Some(file)) => format!("in {}", file.display()),
            (None, None) => "STORYBUS_CLIENT_SECRET".to_owned(),
        };
        table.row(vec![
            Cell::new(name),
            Cell::value(&profile.url),
            Cell::value(&profile.client_id),
            Cell::value(&profile.workspace),
            Cell::new(secret),
        ]);
    }
    table.print(&format!(
        "no profiles in {file}; storybus profiles --help shows an example"
    ))
}

fn document(name: &str, profile: &Profile) -> Value {
    let mut document = serde_json::to_value(profile).unwrap_or_default();
    if let Some(members) = document.as_object_mut() {
        members.insert("name".to_owned(), name.into());
    }
    document
}
