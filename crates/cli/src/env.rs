//! `storybus env`: prints the variables of a client for a shell.

use clap::{Args, ValueEnum};
use serde_json::Value;

use crate::exit::{self, Failure};
use crate::output;
use crate::settings::{BusArgs, Variables, Who};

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
    let mut variables = vec![
        ("STORYBUS_URL", settings.url),
        ("STORYBUS_CLIENT_ID", settings.client_id),
        ("STORYBUS_CLIENT_SECRET", settings.client_secret),
    ];
    if let Some(file) = args.bus.sources()?.ca_file() {
        // The variable outlives a change of directory.
        let absolute = std::path::absolute(&file).unwrap_or(file);
        let name = absolute.into_os_string().into_string();
        let name = name.map_err(|_| Failure::unusable("the path of the CA file is not UTF-8: rename it"))?;
        variables.push(("STORYBUS_CA_FILE", name));
    }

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
        // The semicolon keeps the lines apart in `eval $(…)` without quotes.
        Format::Sh | Format::Json => format!("export {name}='{}';\n", value.replace('\'', r"'\''")),
    })
}
