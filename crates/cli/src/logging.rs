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
    /// What is logged: error, warn, info, debug, trace, or by module such as `info,storybus_server=debug`. At `debug` there is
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
            "{word:?} is no level: error, warn, info, debug, trace or off, or by module such as info,storybus_server=debug"
        ));
    }
    parts
        .join(",")
        .parse()
        .map(with_moved_modules)
        .map_err(|error| format!("{error}"))
}

/// Where code logged in an earlier release, and where it logs now; oldest first.
const MOVED: [(&str, &str); 13] = [
    ("storybus_cli", "storybus_server"),
    ("storybus_server", "storybus_definitions"),
    ("storybus_server", "storybus_host"),
    ("storybus_server", "storybus_relay"),
    ("storybus_server::definitions", "storybus_definitions"),
    ("storybus_server::listener", "storybus_host::listener"),
    ("storybus_server::logging", "storybus_host::logging"),
    ("storybus_server::process", "storybus_host::process"),
    ("storybus_server::signals", "storybus_host::signals"),
    ("storybus_server::systemd", "storybus_host::systemd"),
    (
        "storybus_server::partner_endpoint",
        "storybus_relay::partner_endpoint",
    ),
    ("storybus_server::receive", "storybus_relay::receive"),
    ("storybus_server::relay", "storybus_relay::relay"),
];

/// Modules that log and have moved within their crate: the former parent, today's, and their names.
const REGROUPED: [(&str, &str, &[&str]); 5] = [
    (
        "storybus_server::bus",
        "storybus_server",
        &["definitions_route", "faults", "jobs", "ports", "push"],
    ),
    (
        "storybus_sqlite",
        "storybus_sqlite::disk",
        &["page_faults", "room"],
    ),
    ("storybus_sqlite", "storybus_sqlite::ports", &["archive"]),
    (
        "storybus_sqlite",
        "storybus_sqlite::upkeep",
        &["clock_gap", "sweep"],
    ),
    (
        "storybus_sqlite",
        "storybus_sqlite::write",
        &["applier", "writer"],
    ),
];

/// Applies a level for an old name to the new name, too, unless that has its own.
fn with_moved_modules(given: Targets) -> Targets {
    let mut targets = given.clone();
    for (old, new) in MOVED {
        let moved: Vec<(String, LevelFilter)> = targets
            .iter()
            .filter_map(|(target, level)| Some((format!("{new}{}", target.strip_prefix(old)?), level)))
            .filter(|(target, _)| given.iter().all(|(named, _)| named != target))
            .collect();
        targets = targets.with_targets(moved);
    }
    for (former_parent, parent, modules) in REGROUPED {
        for module in modules {
            let (old, new) = (
                format!("{former_parent}::{module}"),
                format!("{parent}::{module}"),
            );
            // The most specific name comes first, and must win.
            let levels: Vec<_> = given.iter().collect();
            for (target, level) in levels.into_iter().rev() {
                if let Some(inner) = target.strip_prefix(&old) {
                    targets = targets.with_target(format!("{new}{inner}"), level);
                } else if old.starts_with(target) && !new.starts_with(target) {
                    targets = targets.with_target(&new, level);
                }
            }
        }
    }
    targets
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
    use tracing::Level;

    use super::*;

    #[test]
    fn the_former_name_of_the_server_s_module_still_sets_its_level() {
        let shows = |text: &str| {
            let targets = parse_targets(text).unwrap();
            targets.would_enable("storybus_server::http", &Level::DEBUG)
        };
        assert!(shows("info,storybus_cli=debug") && shows("info,storybus_server=debug"));
        assert!(!shows("info") && !shows("storybus_cli=debug,storybus_server=info"));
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

    #[test]
    fn a_level_for_a_module_follows_it_into_its_new_crate() {
        let shows =
            |text: &str, target: &str| parse_targets(text).unwrap().would_enable(target, &Level::DEBUG);
        let spool = "storybus_relay::relay::spool";
        for old in [
            "storybus_cli",
            "storybus_server",
            "storybus_server::relay",
            "storybus_server::relay::spool",
        ] {
            assert!(shows(&format!("info,{old}=debug"), spool), "{old}");
        }
        assert!(shows(
            "storybus_server::listener=debug",
            "storybus_host::listener::wire"
        ));
        assert!(!shows("storybus_server::bus=debug", spool));
        assert!(!shows("storybus_server=debug,storybus_server::relay=warn", spool));
        assert!(!shows("storybus_server=debug,storybus_relay=warn", spool));
    }

    #[test]
    fn a_level_for_a_module_follows_it_into_its_folder() {
        let shows =
            |text: &str, target: &str| parse_targets(text).unwrap().would_enable(target, &Level::DEBUG);
        let (fill, jobs) = ("storybus_sqlite::ports::archive::fill", "storybus_server::jobs");
        assert!(shows("storybus_sqlite::archive=debug", fill));
        assert!(shows(
            "storybus_sqlite=warn,storybus_sqlite::archive::fill=debug",
            fill
        ));
        assert!(shows("storybus_sqlite=warn,storybus_sqlite::ports=debug", fill));
        assert!(!shows(
            "storybus_sqlite=debug,storybus_sqlite::archive=warn",
            fill
        ));
        assert!(shows("storybus_server=warn,storybus_server::bus=debug", jobs));
        assert!(!shows(
            "storybus_server::bus=debug,storybus_server::bus::jobs=warn",
            jobs
        ));
        assert!(shows(
            "storybus_server::bus::definitions=debug",
            "storybus_server::definitions_route"
        ));
    }
}
