//! `storybus env`: prints the variables of a client for a shell.

use clap::{Args, ValueEnum};
use serde_json::Value;
use storybus_protocol::client_setup;

use crate::exit::{self, Failure};
use crate::output;
use crate::settings::{BusArgs, Variables, Who};

pub(crate) const CA_FILE: &str = "STORYBUS_CA_FILE";

/// `storybus env`.
#[derive(Debug, Args)]
#[command(
    after_help = "It prints STORYBUS_URL, STORYBUS_CLIENT_ID and STORYBUS_CLIENT_SECRET, and STORYBUS_CA_FILE if an authority is given. The
client libraries and the other commands read them. It does not contact the bus.

A credentials file goes before the variables of an earlier storybus env.

Examples:
  eval \"$(storybus env producer)\"
  storybus env consumer --format fish | source
  storybus env consumer --format powershell | Out-String | Invoke-Expression
  storybus env --profile staging --format dotenv > .env"
)]
pub struct EnvArgs {
    /// Which client of the credentials file [default: the only one]
    #[arg(value_name = "CLIENT")]
    client: Option<Who>,
    /// Syntax of the output
    #[arg(long, alias = "shell", value_name = "FORMAT", default_value = "sh")]
    format: Format,
    /// Print a JSON object, as --format json does
    #[arg(long, conflicts_with = "format")]
    json: bool,
    #[command(flatten)]
    bus: BusArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    #[value(aliases = ["bash", "zsh"])]
    Sh,
    Fish,
    #[value(alias = "pwsh")]
    Powershell,
    Dotenv,
    Json,
}

/// Prints all variables or, after a failure, nothing.
pub fn env(args: &EnvArgs) -> Result<u8, Failure> {
    let settings = args.bus.client(args.client, Variables::Replace)?;
    let ca_file = ca_file(&args.bus)?;
    let mut variables = client_setup::variables(&settings.url, &settings.client_id, &settings.client_secret);
    variables.extend(ca_file.as_deref().map(|file| (CA_FILE, file)));

    let format = if args.json { Format::Json } else { args.format };
    if format == Format::Json {
        output::value(&Value::from_iter(variables))?;
    } else {
        let lines = variables
            .iter()
            .map(|(name, value)| assignment(format, name, value));
        output::text(&lines.collect::<Result<String, _>>()?)?;
    }
    Ok(exit::DONE)
}

/// The value for [`CA_FILE`], if an authority is given.
pub(crate) fn ca_file(bus: &BusArgs) -> Result<Option<String>, Failure> {
    let Some(file) = bus.sources()?.ca_file() else {
        return Ok(None);
    };
    // The variable outlives a change of directory.
    let absolute = std::path::absolute(&file).unwrap_or(file);
    let name = absolute.into_os_string().into_string();
    name.map(Some)
        .map_err(|_| Failure::unusable("the path of the CA file is not UTF-8: rename it"))
}

/// One line. An error never repeats the value, which may be a secret.
fn assignment(format: Format, name: &str, value: &str) -> Result<String, Failure> {
    if value.contains(char::is_control) {
        return Err(Failure::unusable(format!(
            "the value for {name} has a control character, such as a line end: correct it where it is stored"
        )));
    }
    Ok(match format {
        Format::Fish => {
            let text = value.replace('\\', r"\\").replace('\'', r"\'");
            format!("set -gx {name} '{text}';\n")
        }
        Format::Powershell => {
            // PowerShell also ends a string at a typographic single quote.
            let quotes = ['\'', '\u{2018}', '\u{2019}', '\u{201a}', '\u{201b}'];
            let doubled = |c: char| std::iter::repeat_n(c, if quotes.contains(&c) { 2 } else { 1 });
            let text: String = value.chars().flat_map(doubled).collect();
            format!("$env:{name} = '{text}';\n")
        }
        // `docker run --env-file` knows no quotes, so they are used only where other readers need them.
        Format::Dotenv if output::quoted(value) == value => format!("{name}={value}\n"),
        Format::Dotenv if value.contains(['\'', '\\']) || value.contains("${") => {
            return Err(Failure::unusable(format!(
                "the value for {name} has ', \\ or ${{, which programs read differently in a dotenv file: use another --format"
            )));
        }
        Format::Dotenv => format!("{name}='{value}'\n"),
        Format::Sh | Format::Json => client_setup::export(name, value),
    })
}
