//! The flags of the log. The log itself is [`storybus_host::logging`].

use clap::{Args, ValueEnum};
use tracing_subscriber::filter::{LevelFilter, Targets};

pub use storybus_host::logging::{NonBlockingWriter, finish, tell};

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people.
    Human,
    /// One JSON object a line.
    Json,
}

/// Flags of the log.
#[derive(Debug, Clone, Args)]
pub struct LogArgs {
    /// What is logged: error, warn, info, debug, trace, or by module such as `info,storybus=debug`. At `debug` there is
    /// a line for each request
    #[arg(long, value_name = "LEVEL", env = "STORYBUS_LOG", default_value = "info", value_parser = parse_targets)]
    pub log: Targets,
    /// How log lines look [default: human on a terminal, json otherwise]
    #[arg(long, value_enum, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
}

/// A word alone is a level: else a misspelt one would be taken for a module, and nothing would be logged.
fn parse_targets(text: &str) -> Result<Targets, String> {
    // The same goes for a level with a space or a line end next to it.
    let trimmed = |part: &str| Vec::from_iter(part.split('=').map(str::trim)).join("=");
    let parts: Vec<String> = text
        .split(',')
        .map(trimmed)
        .filter(|part| !part.is_empty())
        .collect();
    let unknown = parts
        .iter()
        .find(|part| !part.contains('=') && part.parse::<LevelFilter>().is_err());
    if let Some(word) = unknown {
        return Err(format!(
            "{word:?} is no level: error, warn, info, debug, trace or off, or by module such as info,storybus=debug"
        ));
    }
    parts.join(",").parse().map_err(|error| format!("{error}"))
}

/// Starts logging.
pub fn start(args: &LogArgs) {
    let format = args.log_format.map(|format| match format {
        LogFormat::Human => storybus_host::logging::LogFormat::Human,
        LogFormat::Json => storybus_host::logging::LogFormat::Json,
    });
    storybus_host::logging::start(&args.log, format);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_level_is_not_taken_for_a_module() {
        assert!(parse_targets("inof").unwrap_err().contains("no level"));
    }

    #[test]
    fn white_space_around_the_parts_does_not_count() {
        let clean = parse_targets("warn,storybus_server=debug");
        for typed in [
            "warn, storybus_server = debug\r\n",
            " storybus_server=debug ,warn\r",
            "warn,storybus_server=debug,\n",
        ] {
            assert_eq!(parse_targets(typed), clean, "{typed:?}");
        }
    }
}
